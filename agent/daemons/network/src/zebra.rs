//! Asks FRR's zebra which ports it announces, on the socket that `vtysh` uses.

use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};
use trilith_node::vm_networks::announcements::{Announcement, Answer};
use trilith_types::names::MacAddr;

/// zebra's socket, which the group `frrvty` may use.
const SOCKET: &str = "/run/frr/zebra.vty";
/// The longest wait for zebra. No port is set up meanwhile.
const TIMEOUT: Duration = Duration::from_millis(500);

/// A connection to zebra, or the reason why there is none.
pub(crate) struct Zebra(io::Result<UnixStream>);

impl Zebra {
    /// Connects.
    pub(crate) fn open() -> Self {
        let connect = || {
            let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
            socket.set_read_timeout(Some(TIMEOUT))?;
            socket.set_write_timeout(Some(TIMEOUT))?;
            socket.connect(&SockAddr::unix(SOCKET)?)?;
            Ok(std::os::fd::OwnedFd::from(socket).into())
        };
        Self(connect())
    }

    /// Returns the worst answer for the addresses of a port. After an error, all further answers are that error.
    pub(crate) fn ask(&mut self, mac: MacAddr, port: &Announcement) -> Answer {
        let answers = port.questions().map(|question| {
            let output = self.0.as_mut().map_err(|error| error.to_string());
            match output.map(|stream| run(stream, &question)) {
                Ok(Ok(output)) => Answer::read(mac, &output),
                Ok(Err(error)) => {
                    let why = error.to_string();
                    self.0 = Err(error);
                    Answer::Silent(why)
                }
                Err(why) => Answer::Silent(why),
            }
        });
        answers.max().unwrap_or(Answer::Announced)
    }
}

/// Runs a command. It ends with a zero byte, and its output with three of them and a status.
fn run(stream: &mut UnixStream, command: &str) -> io::Result<String> {
    stream.write_all(format!("{command}\0").as_bytes())?;
    let (mut output, mut buffer) = (Vec::new(), [0; 1024]);
    loop {
        match stream.read(&mut buffer)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            length => output.extend(buffer.iter().take(length)),
        }
        if let [text @ .., 0, 0, 0, _] = &output[..] {
            return Ok(String::from_utf8_lossy(text).into_owned());
        }
    }
}
