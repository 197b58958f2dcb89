//! `trilith usb`: writes a boot medium with a release and node bundles.

mod iso; // the ISO 9660 and El Torito headers
mod medium; // the content of the medium
mod seal; // seals a bundle to a TPM
mod target; // the file or disk that is written

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use trilith_common::builds::{FOLDER, newest};
use trilith_config::cluster_file::{Config, Match};
use trilith_config::sealed_bundle;
use trilith_config::secrets::Secret;
use trilith_protocol::discover;
use trilith_types::architecture::Architecture;
use trilith_types::names::NodeId;
use trilith_types::yaml;

use super::erase::Erasure;
use crate::cluster::{self, Access, ClusterFile, gitignore, nodes};
use crate::exit::{self, Exit};
use crate::release::download::{Downloads, Publication};
use medium::Medium;
use target::Choice;

/// Write a USB stick or ISO file with a release and the node bundles.
///
/// The same image works on a USB stick, as a virtual CD of a management
/// controller, and as the disk of a VM with UEFI. A server finds its own bundle
/// by `nodes[].match` in the cluster file. If its node has a `system_disk`, it
/// installs the OS there; else it runs from memory, with /var on the `var_disk`
/// if there is one.
///
/// Anyone who has the stick or the file can read the secrets on it. If the
/// `match` of a node names the endorsement key of its TPM, its bundle is
/// encrypted for that TPM.
///
/// For new servers, write a stick or file with --discover first. They wait until
/// `trilith discover` has entered them in the cluster file, and `trilith apply`
/// installs them.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    cluster: ClusterFile,
    /// File or whole disk to write, such as /dev/sdb. A file can only be copied
    /// to disks with sectors of 512 bytes.
    #[arg(long, value_name = "FILE|DEVICE")]
    output: PathBuf,
    /// IDs or names of the nodes whose bundles are written [default: all]
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Write a USB stick or ISO file for `trilith discover`, without node bundles.
    /// The cluster file can be the unchanged one of `trilith cluster init`.
    #[arg(long, conflicts_with_all = ["nodes", "erase_node"])]
    discover: bool,
    #[command(flatten)]
    erase: Erasure,
    /// Disk image of the release, created by `trilith build` [default: the
    /// newest in target/image; if there is none, one is downloaded]
    #[arg(long, value_name = "PATH", conflicts_with_all = ["from", "trust"])]
    image: Option<PathBuf>,
    #[command(flatten)]
    publication: Publication,
    /// Serial number of the disk, to overwrite it without being asked.
    #[arg(long, value_name = "SERIAL")]
    yes_wipe: Option<String>,
    #[command(flatten)]
    access: Access,
}

/// Runs the command.
pub(crate) fn run(options: &Options) -> Result<Exit> {
    let file = options.cluster.path();
    let cluster = match cluster::Cluster::read(file)? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(exit),
    };
    let nodes = if options.discover {
        Vec::new()
    } else {
        match choose(file, cluster.config(), &options.nodes) {
            Ok(nodes) => nodes,
            Err(reason) => return Ok(exit::usage(&reason)),
        }
    };
    let erased = match options.erase.find(&cluster, &nodes) {
        Ok(erased) => erased,
        Err(reason) => return Ok(exit::usage(&reason)),
    };
    let image = Image::choose(options)?;
    options.erase.agree(cluster.config(), &nodes, erased)?;
    let bundles = if options.discover {
        Bundles::none(&cluster.discover_key(&options.access)?)
    } else {
        match cluster.bundles_erasing(&nodes, erased, &options.access)? {
            Ok(bundles) => Bundles::new(cluster.config(), bundles)?,
            Err(exit) => return Ok(exit),
        }
    };
    let Some((choice, medium)) = image.prepare(options, &bundles)? else {
        exit::note("the answer is not the name of the disk: nothing was written");
        return Ok(Exit::Failed);
    };
    choice.write(&medium)?;
    let output = options.output.display();
    if options.discover {
        eprintln!("wrote {output}: servers that boot it wait for `trilith discover` for 30 days");
    } else {
        let names = nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        eprintln!("wrote {output}: it boots nodes {names}");
    }
    gitignore::add(&options.output);
    eprintln!("{}", bundles.warning(options.discover));
    Ok(Exit::Ok)
}

/// The source of the disk image.
enum Image {
    File(PathBuf),
    Download(Box<Downloads>),
}

impl Image {
    fn choose(options: &Options) -> Result<Self> {
        if let Some(image) = &options.image {
            return Ok(Self::File(image.clone()));
        }
        match options.publication.open_unless_built("raw")? {
            Some(downloads) => Ok(Self::Download(Box::new(downloads))),
            None => newest_image().map(Self::File),
        }
    }

    /// Checks the output and asks for its disk, and only then downloads the image. Returns `None` if the operator does
    /// not confirm the disk.
    fn prepare(&self, options: &Options, bundles: &Bundles) -> Result<Option<(Choice, Medium)>> {
        let ask = |image: &Path, size: u64| {
            Choice::ask(&options.output, options.yes_wipe.as_deref(), image, size)
        };
        match self {
            Self::File(image) => {
                let medium = Medium::new(image, &bundles.files)?;
                Ok(ask(image, medium.size())?.map(|choice| (choice, medium)))
            }
            Self::Download(downloads) => {
                let (offer, folder) = (downloads.offer()?, Path::new(FOLDER));
                offer.ensure_for(Architecture::default())?;
                let Some(choice) = ask(&offer.image_in(folder), offer.disk_size()?)? else {
                    return Ok(None);
                };
                Ok(Some((choice, Medium::new(&offer.store(folder)?, &bundles.files)?)))
            }
        }
    }
}

/// The bundles on a medium.
#[derive(Default)]
struct Bundles {
    /// File name and content of each bundle.
    files: Vec<(String, String)>,
    /// The names of the nodes whose bundles are not encrypted: anyone who has the medium can read their secrets.
    readable: Vec<String>,
}

impl Bundles {
    /// Only the key for servers that wait for `trilith discover`.
    fn none(key: &Secret) -> Self {
        let files = vec![(discover::FILE.to_owned(), key.reveal().to_owned())];
        Self { files, readable: Vec::new() }
    }

    /// The warning about the secrets on the medium.
    fn warning(&self, discover: bool) -> String {
        if discover {
            return "with the key on it, others can pretend to be such a server: keep it in a safe \
                    place, or erase it after use"
                .to_owned();
        }
        if self.readable.is_empty() {
            return "the bundle of each node is encrypted for its TPM".to_owned();
        }
        format!(
            "it contains readable secrets of {}: keep it in a safe place, or erase it after use",
            self.readable.join(", ")
        )
    }

    /// Encrypts each bundle whose node names a TPM.
    fn new(config: &Config, bundles: Vec<(NodeId, String)>) -> Result<Self> {
        let mut all = Self::default();
        for (id, text) in bundles {
            let node =
                config.node(id).context("a bundle belongs to no node of the cluster file")?;
            if let Some(tpm) = &node.matches.tpm {
                let sealed = yaml::to_string(&seal::seal(node, tpm, &text)?)?;
                all.files.push((format!("{id}{}", sealed_bundle::ENDING), sealed));
            } else {
                all.readable.push(node.name.to_string());
                all.files.push((format!("{id}.yaml"), text));
            }
        }
        Ok(all)
    }
}

/// Returns the nodes to write bundles for, or the reason why it is not possible.
fn choose(file: &Path, config: &Config, asked: &[String]) -> Result<Vec<NodeId>, String> {
    let chosen = nodes::find_all(config, file, asked)?;
    let nodes = chosen.iter().filter_map(|id| config.node(*id));
    let unknown = nodes.filter(|node| node.matches == Match::default());
    let unknown: Vec<&str> = unknown.map(|node| node.name.as_str()).collect();
    if unknown.is_empty() {
        return Ok(chosen);
    }
    let file = file.display();
    Err(format!(
        "{file}: no server can be recognised as {}: add `match` with mac, serial, uuid or tpm to each; a server that boots a \
         medium without a matching node shows these values",
        unknown.join(", ")
    ))
}

/// Returns the newest disk image in the default folder.
fn newest_image() -> Result<PathBuf> {
    let image = newest(Path::new(FOLDER), "raw")?;
    let image = image.with_context(|| format!("there is no image in {FOLDER}"))?;
    ensure!(image.is_file(), "{} is not a file", image.display());
    Ok(image)
}
