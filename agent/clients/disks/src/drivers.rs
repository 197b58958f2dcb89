//! The kernel modules that a disk needs, and whether the initrd has them.

use std::fs;
use std::path::Path;

/// The names of the modules in the initrd, one in a line. `overlays/drivers` writes it into the root.
const IN_INITRD: &str = "/usr/lib/trilith/initrd-modules";

/// The modules that drive a device and its parents, given its folder in sysfs.
pub(crate) fn on_the_way(folder: &Path) -> Vec<String> {
    let module = |device: &Path| {
        let module = fs::canonicalize(device.join("driver/module")).ok()?;
        let name = module.file_name()?.to_str()?;
        // A driver that is built into the kernel may have a folder too, but without this file.
        module.join("initstate").exists().then(|| name.to_owned())
    };
    folder.ancestors().filter_map(module).collect()
}

/// The first of these modules that the initrd lacks. There is none in the initrd itself, which has no list.
pub(crate) fn late(modules: Vec<String>) -> Option<String> {
    not_listed(modules, &fs::read_to_string(IN_INITRD).ok()?)
}

fn not_listed(modules: Vec<String>, list: &str) -> Option<String> {
    modules.into_iter().find(|module| !list.lines().any(|line| line == module.as_str()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn every_loaded_driver_on_the_way_to_a_disk_must_be_listed() {
        let sys = tempfile::tempdir().unwrap();
        for (device, module, loaded) in [
            ("port", "pcieportdrv", false),
            ("port/host", "sdhci_pci", true),
            ("port/host/mmc0/card", "mmc_block", true),
        ] {
            let (driver, module) =
                (sys.path().join(device).join("driver"), sys.path().join(module));
            fs::create_dir_all(&driver).unwrap();
            fs::create_dir(&module).unwrap();
            symlink(&module, driver.join("module")).unwrap();
            if loaded {
                fs::write(module.join("initstate"), "live\n").unwrap();
            }
        }
        let modules = on_the_way(&sys.path().join("port/host/mmc0/card/block/mmcblk0"));
        assert_eq!(modules, ["mmc_block", "sdhci_pci"]);
        assert_eq!(not_listed(modules.clone(), "mmc_block\nsdhci\n").as_deref(), Some("sdhci_pci"));
        assert_eq!(not_listed(modules, "mmc_block\nsdhci_pci\n"), None);
    }
}
