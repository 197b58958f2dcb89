//! The connection to a NUT server, or to the driver on this node ([`trilith_cluster::shutdown::nut`]).

use std::io;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, Take};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use trilith_cluster::shutdown::nut::{Dump, password, refusal};
use trilith_host::net::{self, Stream};
use trilith_node::render::rollout::settings::{UpsEntry, UpsSource};

use crate::tls::Endpoints;

/// The time limit of one exchange. A driver does not answer while it reads its device.
const LIMIT: Duration = Duration::from_secs(10);
/// The pause between two questions for the result of a command.
const AGAIN: Duration = Duration::from_millis(250);
/// The most bytes in the answers of one exchange.
const LARGEST: u64 = 1 << 20;

/// A client that connects when it is needed.
pub(super) struct Client {
    source: UpsSource,
    connection: Option<Connection>,
}

struct Connection(Take<BufReader<Stream>>);

impl Client {
    pub(super) fn new(entry: &UpsEntry) -> Self {
        Self { source: entry.source.clone(), connection: None }
    }

    /// Reads the variables and the commands of the UPS. Only the connection to a driver stays: some servers take no more
    /// than three.
    pub(super) async fn dump(&mut self) -> Result<Dump, String> {
        let (known, source, mut dump) = (self.connection.take(), &self.source, Dump::default());
        let exchange = async {
            let mut connection = Connection::reuse(known, source).await?;
            let request = match source {
                UpsSource::Server { name, .. } => format!("LIST VAR {name}"),
                UpsSource::Driver { .. } => "DUMPALL".to_owned(),
            };
            connection.list(&request, &mut dump).await?;
            connection.rest(source).await.map(|()| connection)
        };
        let mut connection = limited(exchange).await?;
        if let UpsSource::Server { name, .. } = source {
            // Some servers refuse this list. The command is then tried when it is due.
            let _ = limited(connection.list(&format!("LIST CMD {name}"), &mut dump)).await;
        } else {
            self.connection = Some(connection);
        }
        Ok(dump)
    }

    /// Sends a command, and waits for the driver's result. A server before NUT 2.8 confirms only that it has passed it on.
    pub(super) async fn command(&mut self, command: &str) -> Result<(), String> {
        let (known, source) = (self.connection.take(), &self.source);
        let exchange = async {
            // A server accepts only one login on a connection, so none is kept.
            let mut connection = Connection::reuse(known, source).await?;
            let result = connection.command(source, command).await;
            connection.rest(source).await.and(result)
        };
        limited(exchange).await
    }
}

async fn limited<T>(exchange: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let late = |_| format!("there is no answer within {} s", LIMIT.as_secs());
    timeout(LIMIT, exchange).await.map_err(late)?
}

async fn connect(source: &UpsSource) -> io::Result<Stream> {
    match (source, trilith_host::model::<dyn Endpoints>()) {
        (UpsSource::Driver { socket }, _) => net::connect_unix(socket).await,
        (UpsSource::Server { .. }, Some(endpoints)) => endpoints.ups().await,
        (UpsSource::Server { address, port, .. }, None) => {
            Ok(Box::new(TcpStream::connect((address.to_string(), *port)).await?))
        }
    }
}

impl Connection {
    async fn reuse(known: Option<Self>, source: &UpsSource) -> Result<Self, String> {
        if let Some(mut known) = known {
            known.0.set_limit(LARGEST);
            return Ok(known);
        }
        let stream = connect(source).await.map_err(|error| match source {
            UpsSource::Server { address, .. } => format!("cannot connect to {address}: {error}"),
            UpsSource::Driver { .. } => {
                "its driver does not run: see trilith-ups.service".to_owned()
            }
        })?;
        Ok(Self(BufReader::new(stream).take(LARGEST)))
    }

    async fn send(&mut self, line: &str) -> Result<(), String> {
        let sent = self.0.get_mut().write_all(format!("{line}\n").as_bytes()).await;
        sent.map_err(|error| error.to_string())
    }

    async fn line(&mut self) -> Result<String, String> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line).await.map_err(|error| error.to_string())?;
        // The names of some devices are no UTF-8.
        let text = line.ends_with(b"\n").then(|| String::from_utf8_lossy_owned(line));
        text.ok_or_else(|| "the answer is incomplete".to_owned())
    }

    /// Leaves an unread answer in the connection to a driver, so that its end is a reset. The drivers of NUT 2.8.1 miss an
    /// orderly end, and then use a whole CPU.
    async fn rest(&mut self, source: &UpsSource) -> Result<(), String> {
        match source {
            UpsSource::Driver { .. } => self.send("PING").await,
            UpsSource::Server { .. } => Ok(()),
        }
    }

    async fn list(&mut self, request: &str, dump: &mut Dump) -> Result<(), String> {
        self.send(request).await?;
        while !dump.add(&self.line().await?)? {}
        Ok(())
    }

    async fn ask(&mut self, request: &str) -> Result<String, String> {
        self.send(request).await?;
        Ok(self.line().await?.trim_end().to_owned())
    }

    async fn command(&mut self, source: &UpsSource, command: &str) -> Result<(), String> {
        let UpsSource::Server { name, login, .. } = source else {
            let mut answer = self.ask(&format!("INSTCMD {command} TRACKING 1")).await?;
            while !answer.starts_with("TRACKING 1 ") {
                answer = self.line().await?;
            }
            let is_done = answer.trim_end() == "TRACKING 1 0";
            return is_done.then_some(()).ok_or_else(|| "the driver cannot carry it out".into());
        };
        let (user, secret) = login.as_ref().ok_or("the cluster file has no `ups.server.user`")?;
        let secret = password(secret.reveal()).ok_or("the password has a control character")?;
        // The answer to the command shows whether these have worked.
        for line in [&format!("USERNAME {user}"), &secret, "SET TRACKING ON"] {
            self.ask(line).await?;
        }
        let mut answer = self.ask(&format!("INSTCMD {name} {command}")).await?;
        if let Some(id) = answer.strip_prefix("OK TRACKING ") {
            let request = format!("GET TRACKING {id}");
            answer = self.ask(&request).await?;
            while answer == "PENDING" {
                sleep(AGAIN).await;
                answer = self.ask(&request).await?;
            }
        }
        if answer == "OK" || answer == "SUCCESS" { Ok(()) } else { Err(refusal(&answer)) }
    }
}
