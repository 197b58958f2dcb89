//! Updates (RFC 2136) and transfers (RFC 5936) of DNS zones over TCP. Requests are signed, and answers verified, with TSIG.

use std::io;
use std::time::Duration;

use hickory_proto::op::Message;
use hickory_proto::rr::RecordType;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use trilith_config::cluster_file::dns::{PORT, Server};
use trilith_config::secrets::Secret;
use trilith_host::Boxed;
use trilith_types::dns::{Data, Update, Zone};
use trilith_types::names::SecretName;

use tsig::Signer;
use wire::Answer;

#[cfg(test)]
mod tests;
mod tsig; // signatures
mod wire; // messages

/// The longest wait for a connection or a message.
const LIMIT: Duration = Duration::from_secs(10);
/// The most names that a transfer keeps. Each takes about 500 bytes of memory.
const MOST_NAMES: usize = 100_000;
/// The RCODE for a name that does not exist.
const NXDOMAIN: u16 = 3;

/// The reason why a request has failed. An update may have been carried out nevertheless.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    /// The connection has failed.
    #[error("the server does not answer: {0}")]
    Connection(#[from] io::Error),
    /// The secret cannot be decoded.
    #[error("the key is not in base64: run `trilith cluster secrets set {0}` and `trilith apply`")]
    Secret(SecretName),
    /// BADKEY or BADSIG.
    #[error("the server refuses the key: compare its name, algorithm, secret and permissions")]
    Key,
    /// BADTIME, or an old answer.
    #[error("the clocks of server and cluster differ by more than 5 minutes: set them")]
    Time,
    /// REFUSED or NOTAUTH.
    #[error("the server refuses: it must have the zone, and permit the key transfers and updates")]
    Refused,
    /// A prerequisite does not hold.
    #[error("the name has been changed meanwhile")]
    Changed,
    /// Another RCODE.
    #[error("the server answers with RCODE {0}: see its log")]
    Failed(u16),
    /// The signature of an answer is missing or wrong.
    #[error("the answer is not signed with the key: check the address of the server")]
    Unverified,
    /// An answer cannot be parsed.
    #[error("the answer is malformed: check the address and the port of the server")]
    Malformed,
    /// A request cannot be encoded.
    #[error("a name or a record does not fit into a request")]
    Request,
    /// The zone would take too much memory.
    #[error("the zone has more than {0} names: delegate a smaller one")]
    Large(usize),
}

/// The simulator's DNS server.
pub trait Model: Send + Sync {
    /// See [`Client::transfer`].
    fn transfer(&self, zone: String) -> Boxed<Result<Zone, DnsError>>;
    /// See [`Client::update`].
    fn update(&self, zone: String, update: Update) -> Boxed<Result<(), DnsError>>;
}

/// A client that connects for each request.
#[derive(Debug, Clone)]
pub struct Client {
    /// The server.
    pub server: Server,
    /// The key in base64.
    pub secret: Secret,
}

impl Client {
    /// Reads at least those records of a zone that `keep` selects. The whole zone of a site could exhaust the memory.
    pub async fn transfer(
        &self,
        zone: &str,
        keep: impl Fn(&str, &Data) -> bool,
    ) -> Result<Zone, DnsError> {
        if let Some(model) = trilith_host::model::<dyn Model>() {
            return limited(model.transfer(zone.to_owned())).await;
        }
        let (mut stream, mut signer) = self.send(wire::transfer(id(), zone)).await?;
        let (mut all, mut borders) = (Zone::new(), 0);
        while borders < 2 {
            let mut answer = limited(receive(&mut stream, &mut signer)).await?;
            borders += answer.borders;
            answer.records.retain(|(name, data)| keep(name, data));
            for (name, data) in answer.records {
                all.entry(name).or_default().insert(data);
            }
            if all.len() > MOST_NAMES {
                return Err(DnsError::Large(MOST_NAMES));
            }
        }
        signer.finish().map(|()| all)
    }

    /// Changes a zone. New records get this TTL in seconds.
    pub async fn update(&self, zone: &str, update: &Update, ttl: u32) -> Result<(), DnsError> {
        if let Some(model) = trilith_host::model::<dyn Model>() {
            return limited(model.update(zone.to_owned(), update.clone())).await;
        }
        let (mut stream, mut signer) = self.send(wire::update(id(), zone, update, ttl)).await?;
        limited(receive(&mut stream, &mut signer)).await?;
        signer.finish()
    }

    /// The names in the NS records of a zone.
    pub async fn name_servers(&self, zone: &str) -> Result<Vec<String>, DnsError> {
        let (mut stream, mut signer) = self.send(wire::query(id(), zone, RecordType::NS)).await?;
        let answer = limited(receive(&mut stream, &mut signer)).await?;
        signer.finish().map(|()| answer.servers)
    }

    async fn send(&self, request: Option<Message>) -> Result<(TcpStream, Signer), DnsError> {
        let mut signer = Signer::new(self)?;
        let request = request.and_then(|it| wire::sized(&signer.sign(it, trilith_clock::now())?));
        let request = request.ok_or(DnsError::Request)?;
        let address = (self.server.address.to_string(), self.server.port);
        let mut stream = limited(TcpStream::connect(address)).await?;
        limited(stream.write_all(&request)).await?;
        Ok((stream, signer))
    }
}

/// Whether the name server with this host name has a TXT record. The query is not signed, because secondaries lack the key.
pub async fn has_text(server: &str, name: &str, text: &str) -> Result<bool, DnsError> {
    let request =
        wire::query(id(), name, RecordType::TXT).and_then(|it| wire::sized(&wire::encode(&it)?));
    let request = request.ok_or(DnsError::Request)?;
    let mut stream = limited(TcpStream::connect((server, PORT))).await?;
    limited(stream.write_all(&request)).await?;
    let answer = Answer::parse(&limited(read(&mut stream)).await?).ok_or(DnsError::Malformed)?;
    match answer.code {
        0 | NXDOMAIN => Ok(answer.records.contains(&(name.into(), Data::Text(text.into())))),
        code => Err(DnsError::Failed(code)),
    }
}

async fn receive(stream: &mut TcpStream, signer: &mut Signer) -> Result<Answer, DnsError> {
    signer.read(&read(stream).await?, trilith_clock::now())
}

async fn read(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0_u8; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn limited<T, E: Into<DnsError>>(
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, DnsError> {
    timeout(LIMIT, work).await.map_err(io::Error::from)?.map_err(Into::into)
}

/// A random ID for a request.
fn id() -> u16 {
    trilith_host::uuid().as_fields().1
}
