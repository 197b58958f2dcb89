//! Decompresses data, whose format is recognised by its content. All formats but zstd use their usual programs.

use std::fs::File;
use std::io::{self, Cursor, ErrorKind, Read, Seek as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread::{self, JoinHandle};

use anyhow::{Context as _, Result};
use trilith_cluster::vms::image_file::{HEAD, Kind};

/// Removes one layer of compression, and passes other data through. A read fails if the data is damaged or cut short.
pub(crate) fn decompressed(mut input: impl Read + Send + 'static) -> Result<Box<dyn Read + Send>> {
    let mut head = Vec::new();
    input.by_ref().take(HEAD as u64).read_to_end(&mut head)?;
    let (kind, input) = (Kind::of(&head), Cursor::new(head).chain(input));
    match kind {
        Kind::Compressed("zstd") => {
            let mut decoder = zstd::Decoder::new(input)?;
            // For `zstd --long`.
            decoder.window_log_max(31)?;
            Ok(Box::new(decoder))
        }
        Kind::Compressed(program) => Ok(Box::new(Filter::start(program, input)?)),
        _ => Ok(Box::new(input)),
    }
}

/// A program that decompresses its input.
struct Filter {
    program: &'static str,
    child: Child,
    output: ChildStdout,
    errors: File,
    feeder: Option<JoinHandle<io::Result<u64>>>,
}

impl Filter {
    fn start(program: &'static str, mut input: impl Read + Send + 'static) -> Result<Self> {
        let (mut command, errors) = (Command::new(program), tempfile::tempfile()?);
        command.arg("-dc").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors.try_clone()?);
        let missing = || format!("the file is compressed: install the program {program}");
        let mut child = command.spawn().with_context(missing)?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (mut pipe, output) = pipes.context("the program has no pipes")?;
        let feeder = Some(thread::spawn(move || io::copy(&mut input, &mut pipe)));
        Ok(Self { program, child, output, errors, feeder })
    }

    fn end(&mut self) -> io::Result<()> {
        let status = self.child.wait()?;
        if let Some(Ok(Err(error))) = self.feeder.take().map(JoinHandle::join)
            && error.kind() != ErrorKind::BrokenPipe
        {
            return Err(error);
        }
        // gzip warns of bytes after its data, such as the signature of OpenWrt's images.
        if status.success() || (self.program, status.code()) == ("gzip", Some(2)) {
            return Ok(());
        }
        self.errors.rewind()?;
        let said = io::read_to_string(&self.errors)?;
        let said = said.trim().lines().next().unwrap_or_default();
        Err(io::Error::other(format!("{} failed: {said}", self.program)))
    }
}

impl Read for Filter {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.output.read(buffer)? {
            0 if !buffer.is_empty() => self.end().map(|()| 0),
            count => Ok(count),
        }
    }
}

impl Drop for Filter {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}
