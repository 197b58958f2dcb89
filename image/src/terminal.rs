//! The operator's terminal: control-C, questions, input that is not shown, and keys for a console.

use std::io::{self, BufRead as _, ErrorKind, IsTerminal as _};

use anyhow::{Result, ensure};
use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};

/// The signals that end a program at the operator's request.
const END: [Signal; 3] = [Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM];

/// Delays signals to this thread. They take effect when it is dropped.
pub(crate) struct Postponed {
    /// The signals that were blocked before.
    before: Option<SigSet>,
}

impl Postponed {
    /// Delays control-C and requests to terminate, for work that must not be left half done.
    pub(crate) fn end() -> Self {
        Self::these(&END)
    }

    /// Waits for one of the signals that [`Self::end`] delays, which then has no other effect.
    #[cfg(target_os = "linux")]
    pub(crate) fn wait() -> nix::Result<()> {
        SigSet::from_iter(END).wait().map(drop)
    }

    fn these(signals: &[Signal]) -> Self {
        let signals: SigSet = signals.iter().copied().collect();
        Self { before: signals.thread_swap_mask(SigmaskHow::SIG_BLOCK).ok() }
    }
}

impl Drop for Postponed {
    fn drop(&mut self) {
        if let Some(before) = &self.before {
            let _restored = before.thread_set_mask();
        }
    }
}

/// Asks for a text that the terminal does not show. Control-D gives an empty text.
pub(crate) fn hidden(prompt: &str) -> io::Result<String> {
    // On control-C, rpassword sends SIGINT to this thread before it restores the terminal. Delayed, the signal ends the
    // program when the terminal shows typed text again.
    let _restoring = Postponed::these(&[Signal::SIGINT]);
    match rpassword::prompt_password(prompt) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(String::new()),
        typed => typed,
    }
}

/// Asks a question, and returns whether the answer is `yes`. Fails if standard input is not a terminal.
pub(crate) fn confirmed(question: &str) -> Result<bool> {
    let stdin = io::stdin();
    ensure!(stdin.is_terminal(), "{question}\ncannot ask without a terminal: add --yes");
    eprint!("{question} Type yes to continue: ");
    let mut line = String::new();
    stdin.lock().read_line(&mut line)?;
    Ok(line.trim() == "yes")
}

/// Asks before a loss, unless `--yes` is given. Fails without the answer `yes`.
pub(crate) fn agree(yes: bool, loss: &str) -> Result<()> {
    ensure!(yes || confirmed(loss)?, "nothing is changed");
    Ok(())
}

/// The terminal passes on each key at once, also control-C, and does not show it. Dropping this value restores the
/// terminal.
pub(crate) struct RawKeys {
    before: Termios,
}

impl RawKeys {
    /// Changes the terminal. Returns `None` if standard input is not a terminal.
    pub(crate) fn begin() -> io::Result<Option<Self>> {
        let stdin = io::stdin();
        if !stdin.is_terminal() {
            return Ok(None);
        }
        let before = tcgetattr(&stdin)?;
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        tcsetattr(&stdin, SetArg::TCSADRAIN, &raw)?;
        Ok(Some(Self { before }))
    }
}

impl Drop for RawKeys {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _restored = tcsetattr(io::stdin(), SetArg::TCSADRAIN, &self.before);
    }
}
