//! The machine's vendor, product and serial number from SMBIOS, through the kernel's `/sys/class/dmi`.

use std::path::Path;

use trilith_node::hardware_report::Firmware;

/// Reads the data. It is empty, without an error, if the machine has no SMBIOS or the agent may not read it.
pub(crate) fn read() -> Firmware {
    let folder = Path::new("/sys/class/dmi/id");
    let word =
        |name| std::fs::read_to_string(folder.join(name)).ok().map(|text| text.trim().to_owned());
    Firmware {
        vendor: word("sys_vendor"),
        product: word("product_name"),
        serial: word("product_serial"),
        uuid: word("product_uuid"),
    }
}
