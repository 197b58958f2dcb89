//! `trilith volume create`, `clone` and `import`: create volumes.

use anyhow::{Context as _, Result};
use clap::Args;
use trilith_cluster::usage::Usage;
use trilith_cluster::vms::volume::{CreateVolume, VolumeState};
use trilith_endpoints as endpoints;
use trilith_types::names::{ByteSize, ImageName, VolumeName};

use super::{One, list, name};
use crate::exit::{self, Exit};
use crate::progress::Progress;
use crate::remote::image::{Digest, DiskFile};
use crate::remote::pool;
use crate::remote::show::{Output, print};
use crate::remote::vm::{names, settings};
use crate::words::disk_bytes;

/// Create volumes that are empty, or begin with an image.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    new: New,
    /// Image that the volumes begin with.
    #[arg(long, value_name = "IMAGE", value_parser = settings::image, required_unless_present = "size")]
    image: Option<ImageName>,
}

/// Create volumes with the present content of another one.
///
/// A clone shares the unchanged blocks, so it needs neither time nor space for a
/// copy. If a running VM has the other volume, the clone is like its disk after a
/// power failure.
#[derive(Debug, Args)]
pub(crate) struct CloneOptions {
    /// Name of the volume to clone.
    #[arg(value_parser = name)]
    from: VolumeName,
    #[command(flatten)]
    new: New,
}

/// Create a volume from a file or a web server.
///
/// It takes the same files as `trilith image add`. After an interruption, the
/// same command continues the upload.
#[derive(Debug, Args)]
pub(crate) struct ImportOptions {
    #[command(flatten)]
    one: One,
    #[command(flatten)]
    file: DiskFile,
    /// Pool of the data [default: machines]
    #[arg(long, value_name = "POOL")]
    pool: Option<String>,
}

#[derive(Debug, Args)]
struct New {
    /// Names of the new volumes; `data{1..3}` and `data{a,b}` stand for several.
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Size, such as 100GiB [default: that of the image or of the other volume]
    #[arg(long, value_name = "SIZE", value_parser = disk_bytes)]
    size: Option<ByteSize>,
    /// Pool of the data [default: that of the other volume, or machines]
    #[arg(long, value_name = "POOL")]
    pool: Option<String>,
    #[command(flatten)]
    output: Output,
}

/// Runs `trilith volume create`.
pub(super) fn run(Options { new, image }: &Options) -> Result<Exit> {
    new.create(None, image.as_ref())
}

/// Runs `trilith volume clone`.
pub(super) fn clone(CloneOptions { from, new }: &CloneOptions) -> Result<Exit> {
    new.create(Some(from), None)
}

/// Runs `trilith volume import`.
pub(super) fn import(ImportOptions { one, file, pool }: &ImportOptions) -> Result<Exit> {
    one.show_after(|api| {
        // Before a file is downloaded and sent for nothing.
        let (name, size) = (one.name.clone(), Some(1 << 20));
        let request =
            CreateVolume { name, size, pool: pool.clone(), from: None, image: None, file: None };
        let earlier = api.get(&endpoints::get_volume(&one.name));
        if !earlier.is_ok_and(|it| it.state == VolumeState::Incomplete) {
            api.call(&endpoints::create_volume().plan(), &request)?;
        }
        let headers = pool.iter().map(|pool| ("trilith-pool", pool.clone())).collect();
        let call = endpoints::import_volume(&one.name);
        file.send(api, (&call, headers), Digest::Extents, Progress::start()).map(drop)
    })
}

impl New {
    /// Creates the volumes, unless the API would refuse one of them.
    fn create(&self, from: Option<&VolumeName>, image: Option<&ImageName>) -> Result<Exit> {
        let (size, pool) = (self.size.map(ByteSize::bytes), &self.pool);
        let request = |name| CreateVolume {
            name,
            size,
            pool: pool.clone(),
            from: from.cloned(),
            image: image.cloned(),
            file: None,
        };
        let requests: Vec<CreateVolume> = match names::expand(&self.names) {
            Ok(names) => names.into_iter().map(request).collect(),
            Err(reason) => return Ok(exit::usage(&reason)),
        };
        self.output.reach.with(|api| {
            pool::warn(api);
            for request in &requests {
                api.call(&endpoints::create_volume().plan(), request)?;
            }
            let (progress, mut created) = (Progress::start(), Vec::new());
            for request @ CreateVolume { name, .. } in &requests {
                let answer = api.call(&endpoints::create_volume(), request);
                created.push(answer.with_context(|| format!("cannot create {name}"))?);
                progress.step(&format!("{name} is ready"));
            }
            print(created.as_slice(), self.output.json, |all| list(all, &Usage::default()))
        })
    }
}
