//! The running VMs, each with the properties that decide on which nodes it can run.

use std::collections::BTreeMap;

use nix::sys::statfs::{
    AFS_SUPER_MAGIC, FsType, NFS_SUPER_MAGIC, OCFS2_SUPER_MAGIC, SMB_SUPER_MAGIC, statfs,
};
use trilith_node::vms::login::Login;
use trilith_types::networks::functions;
use trilith_types::status::hosting::Vm;
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::{Error, ErrorNumber};
use virt::sys;

use super::processor::Processor;

/// All running VMs, by UUID. A VM that is migrating to this node is listed before it has arrived.
pub(super) fn look(
    connect: &Connect,
    processor: &mut Processor,
    login: Option<&Login>,
) -> Result<BTreeMap<String, Vm>, Error> {
    let mut machines = BTreeMap::new();
    for domain in connect.list_all_domains(sys::VIR_CONNECT_LIST_DOMAINS_ACTIVE)? {
        match machine(connect, &domain, processor, login) {
            Ok((uuid, machine)) => _ = machines.insert(uuid, machine),
            // The VM has ended since the list was read.
            Err(error) if error.code() == ErrorNumber::NoDomain => {}
            Err(error) => return Err(error),
        }
    }
    // The subject `vms` reports an error in this file.
    let reserved = crate::system::vms::reservations().unwrap_or_default();
    for (uuid, machine) in &mut machines {
        let own = reserved.values().filter(|it| it.vm.as_str() == uuid);
        machine.functions = functions::count(own.map(|it| &it.trunk));
    }
    Ok(machines)
}

fn machine(
    connect: &Connect,
    domain: &Domain,
    processor: &mut Processor,
    login: Option<&Login>,
) -> Result<(String, Vm), Error> {
    let (uuid, name, xml) =
        (domain.get_uuid_string()?, domain.get_name()?, domain.get_xml_desc(0)?);
    let old_key = login.is_some_and(|login| login.switch(&xml).is_some());
    let machine = trilith_node::vms::read_vm(&xml, is_shared).map(|vm| Vm {
        without: processor.unused(connect, &xml),
        old_key,
        ..vm
    });
    Ok((uuid, machine.unwrap_or_else(|error| trilith_node::vms::unknown_vm(name, &error))))
}

/// Ceph's file system (linux/magic.h).
const CEPH_SUPER_MAGIC: FsType = FsType(0x00c3_6400);
/// GFS2, Red Hat's cluster file system.
const GFS2_MAGIC: FsType = FsType(0x0116_1970);
/// The two newer versions of SMB.
const CIFS_SUPER_MAGIC: FsType = FsType(0xff53_4d42);
const SMB2_SUPER_MAGIC: FsType = FsType(0xfe53_4d42);

/// Whether a file is on a file system that several nodes can mount, by libvirt's list of such file systems. False if
/// the file cannot be read.
fn is_shared(path: &str) -> bool {
    let shared = [
        AFS_SUPER_MAGIC,
        CEPH_SUPER_MAGIC,
        CIFS_SUPER_MAGIC,
        GFS2_MAGIC,
        NFS_SUPER_MAGIC,
        OCFS2_SUPER_MAGIC,
        SMB2_SUPER_MAGIC,
        SMB_SUPER_MAGIC,
    ];
    statfs(path).is_ok_and(|found| shared.contains(&found.filesystem_type()))
}
