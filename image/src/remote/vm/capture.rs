//! `trilith vm to-image`: makes an image from a disk of a VM.

use anyhow::{Context as _, Result, bail};
use clap::{Args, value_parser};
use hyper::body::Incoming;
use trilith_cluster::vms::Image;
use trilith_cluster::vms::api::{CaptureImage, CaptureNews};
use trilith_endpoints as endpoints;
use trilith_types::names::{BadValue, ImageName, SnapshotName, VmName};

use super::{export, one, snapshots};
use crate::cluster::config;
use crate::exit::Exit;
use crate::progress::Progress;
use crate::remote::api::Reach;
use crate::remote::pool;

/// Make an image from a disk of a VM, also while it runs.
///
/// The cluster copies the data, so the image does not depend on the VM. The copy
/// continues if this command is interrupted.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Name of the VM.
    #[arg(value_parser = one)]
    name: VmName,
    /// Name of the new image.
    #[arg(value_name = "IMAGE", value_parser = image_name)]
    new: ImageName,
    /// Number of the disk.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = value_parser!(u8).range(1..))]
    disk: u8,
    /// Snapshot to copy [default: the present content]
    #[arg(long, value_parser = snapshots::name)]
    snapshot: Option<SnapshotName>,
    /// Print the image in JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reach: Reach,
}

fn image_name(text: &str) -> Result<ImageName, BadValue> {
    ImageName::try_from(text.to_owned())
}

/// Runs the command.
pub(super) fn run(Options { name, new, disk, snapshot, json, reach }: &Options) -> Result<Exit> {
    reach.with(|api| {
        pool::warn(api);
        let progress = Progress::start();
        let request = CaptureImage { name: new.clone(), snapshot: snapshot.clone() };
        let body = api.begin(&endpoints::capture_image(name, &disk), &request)?;
        let image = api.block_on(follow(body, progress))?;
        progress.step(&format!("the image {new} is complete"));
        if *json {
            config::print(&(serde_json::to_string_pretty(&image)? + "\n"))?;
        }
        Ok(Exit::Ok)
    })
}

/// Prints the progress until the result arrives.
async fn follow(mut body: Incoming, progress: Progress) -> Result<Image> {
    let (mut text, mut shown) = (Vec::<u8>::new(), None);
    loop {
        let Some(end) = text.iter().position(|byte| *byte == b'\n') else {
            let data = export::next(&mut body).await.ok().flatten();
            text.extend_from_slice(&data.context(
                "the connection broke, and the copy may continue: see `trilith image list`",
            )?);
            continue;
        };
        let line: Vec<u8> = text.drain(..=end).collect();
        match serde_json::from_slice::<CaptureNews>(&line)? {
            CaptureNews::Percent(percent) if shown == Some(percent) => {}
            CaptureNews::Percent(percent) => {
                shown = Some(percent);
                progress.step(&format!("copying: {percent} %"));
            }
            CaptureNews::Image(image) => return Ok(image),
            CaptureNews::Error(reason) => bail!("cannot make the image: {reason}"),
        }
    }
}
