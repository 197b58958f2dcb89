//! A network namespace with a mount namespace, in which `/run` is empty.

use std::fs::File;
use std::io::Write as _;
use std::process::{Child, Command, Stdio};
use std::thread;

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use trilith_tests::command::run;

/// The namespaces, which last as long as this value and the programs in them.
pub(crate) struct Namespace {
    net: File,
    mounts: File,
}

/// A program that ends with this value.
pub(crate) struct Running(Child);

impl Namespace {
    pub(crate) fn new() -> Result<Self> {
        let make = || -> Result<Self> {
            unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_FS)?;
            mount(
                None::<&str>,
                "/",
                None::<&str>,
                MsFlags::MS_REC | MsFlags::MS_PRIVATE,
                None::<&str>,
            )?;
            for folder in ["/run", "/var/tmp", "/var/lib/frr"] {
                std::fs::create_dir_all(folder)?;
                mount(Some("tmpfs"), folder, Some("tmpfs"), MsFlags::empty(), None::<&str>)?;
            }
            std::fs::write("/proc/sys/net/ipv6/conf/default/accept_dad", "0")?;
            Ok(Self {
                net: File::open("/proc/thread-self/ns/net")?,
                mounts: File::open("/proc/thread-self/ns/mnt")?,
            })
        };
        thread::spawn(make).join().map_err(|_| anyhow!("a thread has panicked"))?
    }

    /// Calls a function inside. Its sockets, threads and programs stay there.
    pub(crate) fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let enter = || {
            let folder = std::env::current_dir()?;
            unshare(CloneFlags::CLONE_FS)?;
            setns(&self.net, CloneFlags::CLONE_NEWNET)?;
            setns(&self.mounts, CloneFlags::CLONE_NEWNS)?;
            std::env::set_current_dir(folder)?;
            work()
        };
        thread::scope(|scope| scope.spawn(enter).join())
            .map_err(|_| anyhow!("a thread has panicked"))?
    }

    /// The path by which `ip` names the network namespace.
    pub(crate) fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), std::os::fd::AsRawFd::as_raw_fd(&self.net))
    }

    /// Runs a shell command, and returns its output.
    pub(crate) fn sh(&self, command: &str) -> Result<String> {
        self.enter(|| run(Command::new("sh").args(["-ec", command])))
    }

    /// Runs commands of `ip`, one in each line.
    pub(crate) fn ip(&self, commands: &str) -> Result<()> {
        self.enter(|| {
            let mut ip = Command::new("ip").args(["-batch", "-"]).stdin(Stdio::piped()).spawn()?;
            ip.stdin.take().context("no input")?.write_all(commands.as_bytes())?;
            ensure!(ip.wait()?.success(), "ip has failed in: {commands}");
            Ok(())
        })
    }

    /// Writes a file by renaming.
    pub(crate) fn write(&self, path: &str, text: &str) -> Result<()> {
        self.enter(|| {
            std::fs::create_dir_all(std::path::Path::new(path).parent().context("no folder")?)?;
            std::fs::write(format!("{path}.new"), text)?;
            Ok(std::fs::rename(format!("{path}.new"), path)?)
        })
    }

    /// Sets a kernel parameter, by its path below `/proc/sys`.
    pub(crate) fn write_sysctl(&self, path: &str, value: &str) -> Result<()> {
        self.enter(|| Ok(std::fs::write(format!("/proc/sys/{path}"), value)?))
    }

    /// Reads a file.
    pub(crate) fn read(&self, path: &str) -> Result<String> {
        self.enter(|| std::fs::read_to_string(path).with_context(|| format!("cannot read {path}")))
    }

    /// Starts a program, whose messages are appended to a file.
    pub(crate) fn start(&self, line: &str, log: &str) -> Result<Running> {
        self.enter(|| {
            let (mut words, log) =
                (line.split(' '), File::options().create(true).append(true).open(log)?);
            let mut command = Command::new(words.next().unwrap_or_default());
            Ok(Running(command.args(words).stdout(log.try_clone()?).stderr(log).spawn()?))
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}
