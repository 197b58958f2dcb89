//! The settings for which a description has no field. A few have a counterpart, and the others are dropped.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::Fate::{self, Changed, Dropped, Kept};
use super::Plan;
use crate::remote::vm::import::model::{STATE, Setting, Vm, has_any, is_on};

/// Parts of the names and values of dropped settings that the guest can depend on, with a warning for each kind.
const MISSED: [(&str, &str); 7] = [
    (
        "hostpci hostdev pcipassthru pcipassthrough vgpu =host=",
        "devices of its host are dropped: name them in `vm_devices` of the cluster file",
    ),
    ("vmstate= lock=suspended", "it is suspended, and its memory is lost: shut it down first"),
    (
        "cloudinit productsection.property guestinfo.userdata",
        "it gets no OVF properties and no settings for cloud-init: it must have a login already",
    ),
    ("firewall=1 filterref", "the rules of its firewall are dropped: use security groups"),
    (".trunk", "a card with several VLANs needs `trilith vm set --unfiltered`"),
    (
        "hvm_boot_",
        "Xen's disks have other names here: a guest must mount by UUID or label, not /dev/xvda",
    ),
    (
        "pv_bootloader= pv_kernel= os.kernel=",
        "its host has loaded its kernel: it needs a boot loader on its disk",
    ),
];

/// The settings by which VMware gives a VM nesting.
pub(super) const NESTING: [&str; 2] = ["vhv.enable", "nestedHVEnabled"];

/// The advice for notes. They are not taken over, because they often contain passwords.
const NOTES: &str = "`trilith vm set --notes` adds notes, which every role can read";

impl Plan {
    pub(super) fn rest(&mut self, vm: &Vm) {
        let is_encoded = vm.setting("smbios1.base64").is_some_and(is_on);
        for Setting { name, value } in
            vm.other.iter().filter(|it| !STATE.contains(&it.name.as_str()))
        {
            let (result, note) = self.apply(name, value, is_encoded).unwrap_or((Dropped, ""));
            self.add(name, value, result, note);
            let both = format!("{name}={value}");
            // Notes and the settings of snapshots have no effect on the guest.
            let has_effect = !value.is_empty() && note != NOTES && !name.starts_with('[');
            if let Some((_, warning)) = MISSED.iter().find(|it| has_effect && has_any(&both, it.0))
            {
                self.warn(warning);
            }
        }
    }

    /// Applies a setting that has a counterpart. `is_encoded`: whether the values of SMBIOS are in base64.
    fn apply(&mut self, name: &str, value: &str, is_encoded: bool) -> Option<(Fate, &'static str)> {
        match name.rsplit_once('.').unwrap_or(("", name)) {
            ("", "protection") => self.spec.protect = is_on(value),
            ("", "localtime") | ("smbios1", "base64") => {}
            ("domain.clock", "offset") if matches!(value, "utc" | "localtime") => {}
            _ if NESTING.contains(&name) && is_on(value) => {}
            ("", "deployment option") => return Some((Changed, "only this default option")),
            ("", "scsihw" | "agent") => return Some((Changed, "as for every VM")),
            ("", "notes" | "annotation" | "description" | "Comment")
            | ("domain", "description" | "title")
            | ("AnnotationSection", "Annotation") => return Some((Dropped, NOTES)),
            ("", "vmgenid") | ("vm" | "domain", "genid") => return Some((Changed, "a new one")),
            ("", "cpu") | ("domain.cpu", "mode") => {
                return Some((Changed, "the features that all nodes have"));
            }
            ("smbios1", key) => {
                let bytes =
                    if is_encoded { BASE64_STANDARD.decode(value).ok()? } else { value.into() };
                let text = String::from_utf8(bytes)
                    .ok()
                    .filter(|it| is_plain(it, 255, |it| !it.is_control()))?;
                *self.smbios(key)? = Some(text);
            }
            (id, "serial") if is_plain(value, 20, |it| "_.+- ".contains(it)) => {
                let index = self.disks.iter().position(|it| it.drive.id == id)?;
                self.spec.disks[index].serial = Some(value.to_owned());
            }
            _ => return None,
        }
        Some((Kept, ""))
    }

    fn smbios(&mut self, key: &str) -> Option<&mut Option<String>> {
        let all = &mut self.spec.hardware.smbios;
        match key {
            "manufacturer" => Some(&mut all.manufacturer),
            "product" => Some(&mut all.product),
            "version" => Some(&mut all.version),
            "serial" => Some(&mut all.serial),
            "sku" => Some(&mut all.sku),
            "family" => Some(&mut all.family),
            _ => None,
        }
    }
}

/// Whether a text has at most so many letters, digits and permitted signs.
fn is_plain(text: &str, longest: usize, is_sign: fn(char) -> bool) -> bool {
    (1..=longest).contains(&text.len())
        && text.trim() == text
        && text.chars().all(|it| it.is_ascii_alphanumeric() || is_sign(it))
}
