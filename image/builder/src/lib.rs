//! `trilith build`: builds the image from the sources in this repository. Every step keeps its result below
//! `target/build`, under a key of all its inputs, so that a second build repeats only the steps whose inputs
//! have changed.

mod agent; // compiles the agent against Debian 13's libraries
mod artifacts; // the files beside the image, and their size budgets
mod check; // checks libraries, firmware, users and byte code
mod cross; // additions for arm64
mod disk; // root, hash tree, UKI, disk
mod embedded; // the sources inside this program
mod firmware; // checks that shipped kernel modules have their firmware
mod initrd; // the initrd
mod key; // digests of inputs
mod libraries; // finds missing shared libraries
mod mkosi; // the common mkosi command line
mod modes; // file modes that do not depend on the umask
mod other_ceph; // Ceph of the other release of Debian
mod packages; // the package layer
mod place; // folders and the lock
mod release; // version, times, seed
mod sbom; // package list and SPDX
mod site; // the operator's own additions
mod sizes; // the largest packages in the root
mod space; // checks the free disk space
mod tools; // creates the tools tree
mod uki; // checks the kernel modules in the finished UKI
mod web; // the web page and its libraries

use std::fs;
use std::path::PathBuf;
use std::thread;

use anyhow::{Context, Result, anyhow, bail};
use trilith_common::builds::{Successor, Variant};
use trilith_common::debian::{self, Debian};
use trilith_common::exec;
use trilith_common::exit::{self, Exit};
use trilith_common::kernel::{self, Kernel};
use trilith_common::progress::{self, Progress};
use trilith_common::sources;
use trilith_types::architecture::Architecture;
use trilith_types::version::Version;

use self::artifacts::Artifacts;
use self::disk::Parts;
use self::packages::Packages;
use self::place::Place;
use self::release::Release;
use self::site::Site;
use self::tools::Tools;

pub use self::uki::{CheckUki, check_uki};

/// Build the image of a release: disk image, UKI, package list, SBOM.
///
/// Run it as root. It needs mmdebstrap, bubblewrap, Node.js 26 and a Rust toolchain; the Debian package needs Rust only in the
/// repository. Everything else comes from a tools tree that it creates below target/. A second build repeats only the
/// steps whose inputs have changed.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Version of the image, such as 2026.11.21-1 [default: date of the last commit, number 0]
    #[arg(long, value_name = "VERSION")]
    version: Option<Version>,
    /// Release of Debian to build the image from (see docs/guides/major-versions.md)
    #[arg(long, value_name = "NUMBER", default_value = "13")]
    debian: Debian,
    /// Archive of the kernel and its firmware (see docs/guides/customize.md)
    #[arg(long, value_name = "NAME", default_value = "stable")]
    kernel: Kernel,
    /// Processors of the servers: amd64 or arm64 (see docs/guides/customize.md)
    #[arg(long, value_name = "NAME", default_value_t)]
    architecture: Architecture,
    /// Debian archive to download from; the security archive must be at URL-security [default: Debian's
    /// own]
    #[arg(long, value_name = "URL")]
    mirror: Option<String>,
    /// Folder for the image and the files beside it [default: target/image]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Folder with your own additions: DIR/mkosi.conf with packages and kernel arguments, DIR/rootfs/ with
    /// files and units (see docs/guides/customize.md)
    #[arg(long, value_name = "DIR")]
    site: Option<PathBuf>,
    /// Folder with the programs of the nodes, compiled already on Debian 12 or 13, such as target/debug
    /// [default: compile them]
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Leave out Debian's updates since its last point release, to measure what they change in an image
    #[arg(long)]
    point_release: bool,
    /// Create tools tree and package layer again, with the newest packages of the archive
    #[arg(long)]
    refresh: bool,
    /// Stop after this step [default: build the whole image]
    #[arg(long, value_name = "STEP")]
    until: Option<Step>,
    /// The oldest date that the sources may have, in seconds since 1970-01-01 UTC.
    #[arg(skip)]
    not_before: u64,
}

impl From<Successor> for Options {
    fn from(build: Successor) -> Self {
        let Variant { debian, kernel, architecture } = build.variant;
        Self {
            version: Some(build.version),
            debian,
            kernel,
            architecture,
            mirror: build.mirror,
            output: Some(build.output),
            site: build.site,
            programs: build.programs,
            point_release: false,
            refresh: build.refresh,
            until: None,
            not_before: build.not_before,
        }
    }
}

/// A step after which a build can stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Step {
    /// Debian's packages for the root are installed; this needs no programs of the nodes
    Packages,
    /// The root file system exists, which is enough for nodes in containers
    Root,
}

/// Creates the tools tree without a build, for programs that use it.
///
/// # Errors
/// It cannot be created, or another build runs here.
pub fn make_tools(mirror: Option<&str>) -> Result<()> {
    let place = Place::find(Architecture::default())?;
    let _umask = modes::Umask::set();
    tools::make(&place, &Progress::start(), mirror, false).map(drop)
}

/// Builds the image, unless nothing has changed.
pub fn run(options: Options) -> Result<Exit> {
    let kernel = options.kernel;
    kernel.check(options.debian, options.point_release)?;
    let progress = Progress::start();
    let place = Place::find(options.architecture)?;
    let Options { version, debian, mirror, output, site, point_release, refresh, until, .. } =
        options;
    if place.is_cross() {
        cross::check(&place, debian)?;
    }
    let release = Release::of(&place.top, version, options.not_before)?;
    let site = site.as_deref().map(Site::open).transpose()?;
    let site = site.as_ref();
    let folder = output.unwrap_or_else(|| place.target.join("image"));
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let artifacts = Artifacts { folder: folder.canonicalize()?, version: release.version.clone() };
    let _umask = modes::Umask::set();

    progress.step(&format!("building {} from {}", release.name(), place.top.display()));
    space::check(&place, &artifacts)?;
    if until == Some(Step::Root) && artifacts.has_disk() {
        bail!("a root alone would replace that of the image in {}: use --output", folder.display());
    }
    let mut tools = tools::make(&place, &progress, mirror.as_deref(), refresh)?;
    tools.bind(&artifacts.folder, true);
    if let Some(site) = site {
        tools.bind(site.folder(), false);
    }
    let wanted = packages::Wanted { debian, kernel, site, point_release, refresh };
    let from_debian = || from_debian(&place, &progress, &tools, &wanted, until.is_none());
    if until == Some(Step::Packages) {
        from_debian()?;
        progress.step("done");
        return Ok(Exit::Ok);
    }
    // Both run at the same time, because the work on Debian's packages uses one core at most.
    let programs = options.programs.or_else(|| place.programs());
    let (agent, base) = thread::scope(|scope| {
        let base = scope.spawn(from_debian);
        (agent::build(&place, &progress, &mut tools.clone(), programs.as_deref()), base.join())
    });
    let base = base.map_err(|_| anyhow!("a panic while the package layer was created"))?;
    let (agent, (packages, drivers, initrd)) = (&agent?, &base?);
    check::run(&place, &progress, &tools, packages, &agent.tree)?;
    let initrd = initrd.as_deref();
    let parts = Parts { release: &release, packages, drivers, initrd, agent, site };
    assemble(&place, &progress, &tools, &parts, &artifacts)
}

/// Creates everything that needs no programs of the nodes: the package layer, the archives of its kernel modules, and for
/// an image that `boots`, the initrd.
fn from_debian(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    wanted: &packages::Wanted<'_>,
    boots: bool,
) -> Result<(Packages, PathBuf, Option<PathBuf>)> {
    let packages = packages::make(place, progress, tools, wanted)?;
    let drivers = initrd::drivers(place, tools, &packages, wanted.site)?;
    let initrd = boots.then(|| initrd::make(place, progress, tools, &packages)).transpose()?;
    Ok((packages, drivers, initrd))
}

/// Creates the image and the files beside it, unless they are up to date, and reports them.
fn assemble(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    parts: &Parts<'_>,
    artifacts: &Artifacts,
) -> Result<Exit> {
    let (key, boots) = (parts.key(place)?, parts.initrd.is_some());
    if artifacts.are_made_with(&key, boots) {
        progress.kept("image");
    } else {
        artifacts.forget_key()?;
        let made = disk::make(place, progress, tools, parts)?;
        disk::publish(&made, parts, &artifacts.folder)?;
        if boots {
            artifacts::complete(place, progress, tools, parts, artifacts)?;
        }
        artifacts.note_key(&key)?;
    }
    progress.step("done");
    if !boots {
        eprintln!("{}", artifacts.path("root").display());
        return Ok(Exit::Ok);
    }
    let report = artifacts::report(artifacts, parts.packages)?;
    eprintln!("{}", report.text);
    Ok(if report.within { Exit::Ok } else { Exit::OverBudget })
}
