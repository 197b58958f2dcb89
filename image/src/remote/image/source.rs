//! The file of a new image: a local one, or one from a web server.

use std::env;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail, ensure};
use clap::Args;
use hyper::body::{Body, Bytes, Frame, SizeHint};
use reqwest::Client;
use sha2::{Digest as _, Sha256, Sha512};
use trilith_core::cluster::vms::image_file::{Format, HEAD};
use url::Url;

use super::ova;
use crate::build::hex;
use crate::output::large::{Large, interruptible};
use crate::progress::{self, Progress};
use crate::release::block_on;

/// Number of bytes that are read and sent at a time.
const PIECE: usize = 256 << 10;
/// Timeout of a connection to a web server, and of each of its packets.
const SILENCE: Duration = Duration::from_secs(30);

/// The expected digest of the file.
#[derive(Debug, Default, Args)]
#[group(multiple = false)]
pub(super) struct Checksum {
    /// Refuse a file with another SHA-256.
    #[arg(long, value_name = "DIGEST", value_parser = digest::<64>)]
    sha256: Option<String>,
    /// Refuse a file with another SHA-512.
    #[arg(long, value_name = "DIGEST", value_parser = digest::<128>)]
    sha512: Option<String>,
}

impl Checksum {
    /// Reads this number of bytes, and compares them with the expected digest. Returns their SHA-256.
    fn verify(&self, file: &mut File, size: u64, progress: Progress) -> Result<[u8; 32]> {
        let (mut sha256, mut sha512) = (Sha256::new(), Sha512::new());
        let (mut read, mut piece) = (progress.bytes("checking", size), vec![0; PIECE]);
        let mut left = size;
        while left > 0 {
            let count = fill(file, &mut piece, left)?;
            sha256.update(&piece[..count]);
            if self.sha512.is_some() {
                sha512.update(&piece[..count]);
            }
            read.add(count);
            left -= count as u64;
        }
        let sha256: [u8; 32] = sha256.finalize().into();
        let found = [(&self.sha256, hex(&sha256)), (&self.sha512, hex(&sha512.finalize()))];
        for (expected, found) in found {
            if expected.as_ref().is_some_and(|expected| *expected != found) {
                bail!("the file is damaged, or another one: its digest is {found}");
            }
        }
        Ok(sha256)
    }
}

/// A disk image that was read once: a whole file, or a part of an OVA.
pub(super) struct Source {
    file: File,
    /// The position of the image in the file, in bytes.
    start: u64,
    size: u64,
    sha256: [u8; 32],
}

impl Source {
    /// Opens a file, or downloads it, and checks it. `disk`: the name of the disk in an OVA.
    pub(super) fn open(
        from: &str,
        disk: Option<&str>,
        checksum: &Checksum,
        progress: Progress,
    ) -> Result<Self> {
        let mut file = if is_url(from) { temporary(from, progress)? } else { File::open(from)? };
        // This also works for disks, whose metadata have no size.
        let whole = file.seek(SeekFrom::End(0))?;
        ensure!(whole > 0, "the file is empty");
        let (start, size) = ova::find(&mut file, disk)?.unwrap_or((0, whole));
        ensure!(start.saturating_add(size) <= whole, "the file is incomplete");
        // Before it is sent for nothing: the API refuses such a file as well.
        let mut head = Vec::new();
        file.seek(SeekFrom::Start(start))?;
        (&file).take(size.min(HEAD as u64)).read_to_end(&mut head)?;
        Format::of(&head, size).map_err(Error::msg)?;
        file.rewind()?;
        let mut sha256 = checksum.verify(&mut file, whole, progress)?;
        if size != whole {
            // The publisher's digest is that of the OVA, and the cluster gets only the disk.
            file.seek(SeekFrom::Start(start))?;
            sha256 = Checksum::default().verify(&mut file, size, progress)?;
        }
        Ok(Self { file, start, size, sha256 })
    }

    /// The SHA-256 of the image.
    pub(super) fn sha256(&self) -> [u8; 32] {
        self.sha256
    }

    /// Returns the image as the body of a request.
    pub(super) fn body(&self, progress: Progress) -> Result<Upload> {
        let mut file = self.file.try_clone()?;
        file.seek(SeekFrom::Start(self.start))?;
        Ok(Upload { file, left: self.size, sent: progress.bytes("sending", self.size), progress })
    }
}

/// A file as the body of a request.
pub(crate) struct Upload {
    file: File,
    left: u64,
    sent: progress::Bytes,
    progress: Progress,
}

impl Upload {
    /// Opens a file to send all of it.
    pub(crate) fn open(path: &Path, progress: Progress) -> Result<Self> {
        let file = File::open(path)?;
        let left = file.metadata()?.len();
        Ok(Self { file, left, sent: progress.bytes("sending", left), progress })
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    /// Reads the next piece. Only the connection that needs it waits for the disk.
    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        if this.left == 0 {
            return Poll::Ready(None);
        }
        let mut piece = vec![0; PIECE];
        let count = match fill(&mut this.file, &mut piece, this.left) {
            Ok(count) => count,
            Err(error) => return Poll::Ready(Some(Err(error))),
        };
        piece.truncate(count);
        this.left -= count as u64;
        this.sent.add(count);
        if this.left == 0 {
            this.progress.step("the cluster converts the image");
        }
        Poll::Ready(Some(Ok(Frame::data(piece.into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

/// Reads the next bytes, at most `left`.
fn fill(file: &mut File, piece: &mut [u8], left: u64) -> io::Result<usize> {
    let most = usize::try_from(left).map_or(piece.len(), |left| left.min(piece.len()));
    match file.read(&mut piece[..most])? {
        0 => Err(io::Error::new(ErrorKind::UnexpectedEof, "the file has become shorter")),
        count => Ok(count),
    }
}

fn is_url(from: &str) -> bool {
    from.starts_with("https://") || from.starts_with("http://")
}

/// Downloads a file, checks it, and gives it this name. Returns its SHA-256.
pub(super) fn fetch(from: &str, checksum: &Checksum, to: &Path) -> Result<[u8; 32]> {
    ensure!(is_url(from), "this is no address on a web server: it must begin with https://");
    let progress = Progress::start();
    block_on(interruptible(async {
        let mut file = Large::begin(to)?;
        download(from, progress, |piece| file.append(piece)).await?;
        let mut stored = File::open(file.temporary())?;
        let size = stored.metadata()?.len();
        let sha256 = checksum.verify(&mut stored, size, progress)?;
        file.keep().map(|()| sha256)
    }))
}

/// Downloads a file to a temporary one, which has no name and so never remains.
fn temporary(from: &str, progress: Progress) -> Result<File> {
    let mut file = tempfile::tempfile_in(large()).context("cannot create a temporary file")?;
    block_on(download(from, progress, |piece| {
        file.write_all(piece).context("cannot write a temporary file; TMPDIR names its folder")
    }))?;
    Ok(file)
}

/// Downloads a file, and passes each piece to `store`.
async fn download(
    from: &str,
    progress: Progress,
    mut store: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let url: Url = from.parse()?;
    // Without a default provider, reqwest would panic. An error means that there is one already.
    let _present = rustls::crypto::ring::default_provider().install_default();
    let client = Client::builder().connect_timeout(SILENCE).read_timeout(SILENCE);
    // A redirect must not lose the encryption.
    let client = client.https_only(url.scheme() == "https").user_agent("trilith").build()?;
    let mut response = client.get(url).send().await?;
    let status = response.status();
    ensure!(status.is_success(), "the server answered {status}");
    let mut read = response.content_length().map(|size| progress.bytes("downloading", size));
    while let Some(piece) = response.chunk().await? {
        store(&piece)?;
        if let Some(read) = &mut read {
            read.add(piece.len());
        }
    }
    Ok(())
}

/// Returns the folder for large temporary files (file-hierarchy(7)). /tmp is often in memory.
fn large() -> PathBuf {
    let usual = Path::new("/var/tmp");
    if env::var_os("TMPDIR").is_none() && usual.is_dir() { usual.into() } else { env::temp_dir() }
}

/// Parses a digest with this number of hexadecimal digits.
fn digest<const DIGITS: usize>(text: &str) -> Result<String, String> {
    let is_valid = text.len() == DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid
        .then(|| text.to_ascii_lowercase())
        .ok_or_else(|| format!("it has {DIGITS} digits of 0-9 and a-f"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use http_body_util::BodyExt as _;

    use super::*;

    fn open(content: &[u8], checksum: &Checksum) -> Result<Source> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("image");
        fs::write(&path, content)?;
        Source::open(path.to_str().context("no text")?, None, checksum, Progress::start())
    }

    #[test]
    fn a_file_is_sent_whole_with_its_length() {
        let content = vec![7; PIECE + 512];
        let none = Checksum { sha256: None, sha512: None };
        let source = open(&content, &none).unwrap();
        let body = source.body(Progress::start()).unwrap();
        assert_eq!(body.size_hint().exact(), Some(content.len() as u64));
        let sent = block_on(async { Ok(body.collect().await?.to_bytes()) });
        assert_eq!(sent.unwrap(), content);
    }

    #[test]
    fn only_the_disk_of_an_ova_is_sent_and_the_digest_is_that_of_the_whole_file() {
        let disk = [b"KDMV".as_slice(), &[1; 1020]].concat();
        let ova = ova::tests::archive(&[("a.ovf", b"<Envelope/>"), ("a.vmdk", &disk)]);
        let checksum = Checksum { sha256: Some(hex(&Sha256::digest(&ova))), sha512: None };
        let source = open(&ova, &checksum).unwrap();
        assert_eq!(source.sha256(), <[u8; 32]>::from(Sha256::digest(&disk)));
        let body = source.body(Progress::start()).unwrap();
        assert_eq!(block_on(async { Ok(body.collect().await?.to_bytes()) }).unwrap(), disk);
        assert!(open(&ova[..2000], &Checksum::default()).is_err(), "the download was cut off");
    }

    #[test]
    fn a_wrong_file_is_refused_before_it_is_sent() {
        let refusal = |content: &[u8], sha256: Option<String>| {
            let checksum = Checksum { sha256, sha512: None };
            open(content, &checksum).err().unwrap().to_string()
        };
        assert_eq!(refusal(b"", None), "the file is empty");
        assert!(refusal(b"\xfd7zXZ\0", None).contains("compressed"));
        assert!(refusal(&[0; 512], Some("0".repeat(64))).contains("its digest is "));
    }
}
