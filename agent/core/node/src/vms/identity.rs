//! The values by which an OS identifies its machine: SMBIOS, and the generation ID.

use aws_lc_rs::digest::{SHA256, digest};
use trilith_types::names::{VmId, hex};
use trilith_types::vms::hardware::Smbios;

use super::definition::escaped;

/// The beginning of the value of QEMU's option `-smbios` that sets the UUID.
pub(super) const UUID_OPTION: &str = "type=1,uuid=";

/// The generation ID. A new one shows an OS that it is a copy, or has returned to an earlier state.
pub(super) fn generation(vm: &VmId, number: u64) -> String {
    let hash = digest(&SHA256, format!("{vm} generation {number}").as_bytes());
    format!("\n  <genid>{:.32}</genid>", hex(hash.as_ref()))
}

/// The values of SMBIOS other than the UUID; empty: none is given.
pub(super) fn sysinfo(smbios: &Smbios) -> String {
    let Smbios { uuid: _, manufacturer, product, version, serial, sku, family } = smbios;
    let names = ["manufacturer", "product", "version", "serial", "sku", "family"];
    let values = names.into_iter().zip([manufacturer, product, version, serial, sku, family]);
    let entries: String = values
        .filter_map(|(name, value)| {
            Some(format!("\n    <entry name='{name}'>{}</entry>", escaped(value.as_ref()?)))
        })
        .collect();
    if entries.is_empty() {
        return entries;
    }
    format!("\n  <sysinfo type='smbios'><system>{entries}\n  </system></sysinfo>")
}

/// The arguments of QEMU for a given UUID. In `<sysinfo>`, libvirt accepts only the UUID of the domain.
pub(super) fn arguments(smbios: &Smbios) -> Result<String, String> {
    match &smbios.uuid {
        None => Ok(String::new()),
        Some(uuid) if is_uuid(uuid) => {
            Ok(format!("<qemu:arg value='-smbios'/><qemu:arg value='{UUID_OPTION}{uuid}'/>"))
        }
        Some(other) => Err(format!("{other:?} is no UUID: correct it with --smbios uuid=UUID")),
    }
}

/// Whether a text is a UUID, and so cannot add further options to an argument of QEMU.
pub(super) fn is_uuid(text: &str) -> bool {
    VmId::try_from(text.to_owned()).is_ok()
}
