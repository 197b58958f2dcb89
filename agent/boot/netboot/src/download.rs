//! Downloads the disk image over HTTP from several servers. A broken download continues where it stopped. The data is
//! decompressed as it arrives, so that memory never holds both the compressed and the decompressed image.

use std::fs::File;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use http_body_util::BodyExt as _;
use hyper::StatusCode;
use trilith_lifecycle::netboot::{Manifest, path};
use zstd::stream::raw::{DParameter, Decoder, InBuffer, Operation as _, OutBuffer};

use crate::backoff::Backoff;
use crate::disk::Image;
use crate::http::{Source, in_time};
use crate::say;
use crate::sparse::Sparse;

/// Window size of zstd in `trilith build`, as a power of two: 128 MiB.
const WINDOW: u32 = 27;

const MIB: u64 = 1 << 20;

/// Why a download stopped.
enum Broken {
    /// The connection broke. The data so far is good.
    Off(anyhow::Error),
    /// The data is wrong.
    Bad(anyhow::Error),
}

/// Downloads the disk image, and checks that its root matches the root hash.
///
/// # Errors
/// No server has the right image. A server that does not answer is not an error: it is asked again.
pub(crate) async fn image(sources: &[Source], root_hash: &str, image: &Image) -> Result<()> {
    let mut fitting = fitting(sources, root_hash).await?;
    while let Some((_, manifest)) = fitting.first().cloned() {
        // Equal manifests are taken for the same image; the check below verifies that.
        let same = |(_, other): &(Source, Manifest)| *other == manifest;
        let servers: Vec<Source> =
            fitting.iter().filter(|it| same(it)).map(|(source, _)| source.clone()).collect();
        let fetched = Fetch::new(&servers, &manifest).run(image.file()).await;
        match fetched.and_then(|()| image.check(root_hash)) {
            Ok(()) => return Ok(()),
            Err(error) => {
                let urls: Vec<&str> = servers.iter().map(|source| source.url.as_str()).collect();
                say(&format!("REFUSED the image from {}: {error:#}", urls.join(" and ")));
                fitting.retain(|it| !same(it));
            }
        }
    }
    bail!("no server has the root of this UKI, with the root hash {root_hash}")
}

/// The servers that have the release. Waits until there is one.
async fn fitting(sources: &[Source], root_hash: &str) -> Result<Vec<(Source, Manifest)>> {
    let mut backoff = Backoff::new();
    loop {
        let (mut fitting, mut others) = (Vec::new(), 0);
        for source in sources {
            match manifest(source).await {
                Ok(manifest) if manifest.root_hash == root_hash => {
                    fitting.push((source.clone(), manifest));
                }
                Ok(Manifest { release, .. }) => {
                    others += 1;
                    say(&format!(
                        "{} has {release}, but this UKI is of another release",
                        source.url
                    ));
                }
                Err(error) => say(&format!("{error:#}")),
            }
        }
        if !fitting.is_empty() {
            return Ok(fitting);
        }
        // After a reboot the machine gets the UKI that is served now.
        ensure!(others < sources.len(), "no server has the release of this UKI");
        backoff.wait().await;
    }
}

async fn manifest(source: &Source) -> Result<Manifest> {
    let bytes = source.short(path::MANIFEST).await?;
    serde_json::from_slice(&bytes)
        .with_context(|| format!("{} is not a netboot server", source.url))
}

/// A download in progress.
struct Fetch<'a> {
    servers: &'a [Source],
    manifest: &'a Manifest,
    /// Size of the compressed data that has arrived, in bytes.
    position: u64,
    started: Instant,
    /// The last tenth that was reported.
    told: u64,
}

impl<'a> Fetch<'a> {
    fn new(servers: &'a [Source], manifest: &'a Manifest) -> Self {
        Self { servers, manifest, position: 0, started: Instant::now(), told: 0 }
    }

    async fn run(mut self, file: &File) -> Result<()> {
        let Manifest { release, compressed, .. } = self.manifest;
        say(&format!("fetching {release}, {} MiB", compressed.div_ceil(MIB)));
        let mut unpack = Unpack::new(file)?;
        let mut backoff = Backoff::new();
        for source in self.servers.iter().cycle() {
            let before = self.position;
            match self.stream(source, &mut unpack).await {
                Ok(()) => break,
                Err(Broken::Bad(error)) => return Err(error),
                Err(Broken::Off(error)) => say(&format!(
                    "{} broke off at {} MiB, going on: {error:#}",
                    source.url,
                    self.position / MIB
                )),
            }
            if self.position > before {
                backoff.progress();
            }
            backoff.wait().await;
        }
        unpack.finish(self.manifest.disk)?;
        say(&format!("fetched in {} s", self.started.elapsed().as_secs()));
        Ok(())
    }

    /// Downloads over one connection.
    async fn stream(&mut self, source: &Source, unpack: &mut Unpack<'_>) -> Result<(), Broken> {
        let response = source.get(path::DISK, self.position).await.map_err(Broken::Off)?;
        let status = response.status();
        let expected =
            if self.position == 0 { StatusCode::OK } else { StatusCode::PARTIAL_CONTENT };
        if status != expected {
            return Err(Broken::Off(anyhow::anyhow!("unexpected status {status}")));
        }
        let mut body = response.into_body();
        while self.position < self.manifest.compressed {
            let frame = in_time(async { Ok(body.frame().await) }).await.map_err(Broken::Off)?;
            let frame = match frame {
                Some(Ok(frame)) => frame,
                Some(Err(error)) => return Err(Broken::Off(error.into())),
                None => return Err(Broken::Off(anyhow::anyhow!("the connection was closed"))),
            };
            if let Ok(bytes) = frame.into_data() {
                self.position += bytes.len() as u64;
                unpack.add(&bytes).map_err(Broken::Bad)?;
                self.tell();
            }
        }
        Ok(())
    }

    /// Reports each tenth in a line of its own, because a serial console shows no other progress.
    fn tell(&mut self) {
        let all = self.manifest.compressed.max(1);
        let tenth = self.position * 10 / all;
        if tenth > self.told {
            self.told = tenth;
            let seconds = self.started.elapsed().as_secs().max(1);
            let (done, pace) = (self.position / MIB, self.position / MIB / seconds);
            say(&format!("{} % ({done} of {} MiB, {pace} MiB/s)", tenth * 10, all.div_ceil(MIB)));
        }
    }
}

/// The image during decompression.
struct Unpack<'a> {
    decoder: Decoder<'static>,
    sparse: Sparse<'a>,
    buffer: Vec<u8>,
}

impl<'a> Unpack<'a> {
    fn new(file: &'a File) -> Result<Self> {
        let mut decoder = Decoder::new().context("cannot start the decompression")?;
        decoder.set_parameter(DParameter::WindowLogMax(WINDOW))?;
        let sparse = Sparse::new(file).context("the disk in memory cannot be emptied")?;
        Ok(Self { decoder, sparse, buffer: vec![0; 256 << 10] })
    }

    fn add(&mut self, bytes: &[u8]) -> Result<()> {
        let mut input = InBuffer::around(bytes);
        loop {
            let mut output = OutBuffer::around(self.buffer.as_mut_slice());
            self.decoder.run(&mut input, &mut output).context("it cannot be decompressed")?;
            let (written, full) = (output.pos(), output.pos() == output.capacity());
            let bytes = &self.buffer[..written];
            self.sparse.write(bytes).context("the disk in memory cannot be written")?;
            if !full && input.pos() == input.src.len() {
                return Ok(());
            }
        }
    }

    fn finish(self, size: u64) -> Result<()> {
        let written = self.sparse.written();
        ensure!(written == size, "the image has {written} bytes instead of {size}");
        self.sparse.finish().context("cannot set the size of the disk in memory")
    }
}
