//! The options that describe a new VM, which a template can save.

use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use clap::Args;
use trilith_cluster::vms::templates::TemplateOptions;
use trilith_endpoints as endpoints;
use trilith_types::names::NetName;
use trilith_types::names::{ImageName, NodeName, SshKey, TemplateName};
use trilith_types::vms::{Disk, Nic, Spec, UPSTREAM};

use super::keys::Keys;
use super::settings::{Settings, cards_like, disk, disks_like, image};
use crate::remote::api::{Api, is_missing};
use crate::remote::image::catalog;
use crate::remote::network::{self, card};
use crate::remote::template;

/// The CPUs of a VM without options.
const CPUS: u16 = 2;
/// Its memory in bytes.
const MEMORY: u64 = 2 << 30;
/// The size of its disk if it has no image, in bytes. Only written blocks take space.
const EMPTY_DISK: u64 = 32 << 30;

#[derive(Debug, Args)]
pub(crate) struct Description {
    /// Image that the first disk begins with.
    #[arg(long, value_name = "IMAGE", value_parser = image, required_unless_present_any = ["template", "iso", "boot"])]
    image: Option<ImageName>,
    /// Template with the options that are not given here.
    #[arg(long, value_name = "TEMPLATE", value_parser = template::name)]
    template: Option<TemplateName>,
    /// Size of a disk, and its pool, such as 2TiB@machines-hdd; the second one and
    /// further ones are empty [default: one disk, as large as the image; 32GiB
    /// without an image]
    #[arg(long, value_name = "SIZE[@POOL]", value_parser = disk)]
    disk: Vec<Disk>,
    /// File with public SSH keys that may log in; may be repeated.
    #[arg(long, value_name = "FILE")]
    pub(super) ssh_key: Vec<PathBuf>,
    /// Network of a NIC; may be repeated. It is one from `trilith network list`,
    /// `none`, or `upstream`, where the VMs are neighbours of the nodes. Addresses
    /// after `=` are given to the NIC. NETWORK:macvtap and NETWORK:hostdev use a
    /// virtual function (SR-IOV) [default: upstream]
    #[arg(long, value_name = "NETWORK[=ADDRESS,…]", value_parser = card)]
    network: Vec<Nic>,
    /// Security group of all NICs; may be repeated. Without one, all connections pass.
    #[arg(long, value_name = "GROUP", value_parser = network::name)]
    security_group: Vec<NetName>,
    /// Run the VMs on different nodes as far as possible, also apart from
    /// earlier ones whose names differ only in the number.
    #[arg(long)]
    spread: bool,
    #[command(flatten)]
    pub(crate) settings: Settings,
}

impl Description {
    /// Reads the SSH keys for a template.
    pub(crate) fn keys(&self) -> Result<Vec<SshKey>> {
        let Keys { plain, for_user_data } = Keys::read(&self.ssh_key)?;
        ensure!(
            for_user_data.is_empty(),
            "a template cannot save a key with options: give the key to `trilith vm create`"
        );
        Ok(plain)
    }

    /// Combines the options with their template. `group`: the name for VMs that are spread; `keys`: those that the API takes.
    pub(crate) fn resolve(
        &self,
        api: &mut Api,
        group: &str,
        nodes: &[NodeName],
        keys: Vec<SshKey>,
    ) -> Result<TemplateOptions> {
        let TemplateOptions { mut spec, ssh_keys } = match &self.template {
            Some(name) => api.get(&endpoints::get_template(name))?.options,
            None => TemplateOptions {
                spec: Spec { nics: vec![Nic::new(UPSTREAM)], ..Spec::new(CPUS, MEMORY) },
                ssh_keys: Vec::new(),
            },
        };
        spec.disks = self.disks(api, &spec.disks)?;
        if !self.network.is_empty() {
            spec.nics = cards_like(&spec.nics, &self.network);
            spec.nics.retain(|nic| nic.network != "none");
        }
        for nic in &mut spec.nics {
            nic.groups.extend(self.security_group.iter().cloned());
        }
        if self.spread || spec.placement.spread.is_some() {
            spec.placement.spread = Some(group.to_owned());
        }
        self.settings.preset(&mut spec);
        // The keys are in the seed.
        spec.hardware.no_seed &= self.ssh_key.is_empty();
        self.settings.apply(&mut spec, nodes)?;
        let ssh_keys = if self.ssh_key.is_empty() { ssh_keys } else { keys };
        Ok(TemplateOptions { spec, ssh_keys })
    }

    /// Returns the disks. The first one begins with the image. `saved`: those of the template.
    fn disks(&self, api: &mut Api, saved: &[Disk]) -> Result<Vec<Disk>> {
        let image = self.image.clone().or_else(|| saved.first()?.image.clone());
        let mut disks =
            if self.disk.is_empty() { saved.to_vec() } else { disks_like(saved, &self.disk) };
        // Also with `--disk`, because only this program knows the command that adds a missing image.
        let image_bytes = image.as_ref().map(|name| image_size(api, name)).transpose()?;
        let least = match image_bytes {
            Some(bytes) if self.disk.is_empty() => bytes,
            None if disks.is_empty() => EMPTY_DISK,
            _ => 0,
        };
        match disks.first_mut() {
            Some(first) => (first.size, first.image) = (first.size.max(least), image),
            None => disks.push(Disk { image, ..Disk::new(least) }),
        }
        Ok(disks)
    }
}

/// The size of an image in bytes.
fn image_size(api: &mut Api, name: &ImageName) -> Result<u64> {
    match api.get(&endpoints::get_image(&name)) {
        Err(error) if is_missing(&error) => {
            let command = catalog::command(name, api.cluster_file());
            bail!("there is no image {name}: `{command}` adds it")
        }
        image => Ok(image?.size),
    }
}
