//! PVC's tags and its other state of a VM, as labels.

use trilith_types::names::{BadValue, VmName};
use trilith_types::vms::Spec;

use crate::names;

/// The name in PVC, if the VM has another one here.
const NAME: &str = "pvc.name";
/// The node to which `pvc vm unmigrate` returns the VM.
pub const LAST_NODE: &str = "pvc.last-node";
/// Marks a VM that is off on purpose.
pub const DISABLED: &str = "pvc.disabled";
/// Marks a VM that `pvc node ready` starts once.
pub const AUTOSTART: &str = "pvc.autostart";
/// `live`: the VM never restarts in order to move.
pub const METHOD: &str = "pvc.migration";
/// The profile that the VM was made from.
pub const PROFILE: &str = "pvc.profile";

/// The beginning of the keys above, which are no tags.
const OWN: &str = "pvc.";
/// The values of the labels for tags without a colon.
const TAG: &str = "tag";
const PROTECTED: &str = "protected";

/// The value of a label.
pub fn get<'a>(spec: &'a Spec, key: &str) -> Option<&'a str> {
    spec.labels.iter().find(|(it, _)| it.as_str() == key).map(|(_, value)| value.as_str())
}

/// Sets or removes a label.
pub fn set(spec: &mut Spec, key: &str, value: Option<&str>) -> Result<(), BadValue> {
    let key = key.to_owned().try_into()?;
    match value {
        Some(value) => spec.labels.insert(key, value.to_owned().try_into()?),
        None => spec.labels.remove(&key),
    };
    Ok(())
}

/// Returns the name for a VM of PVC, and stores PVC's name if it differs.
pub fn set_name(spec: &mut Spec, name: &str) -> Result<VmName, BadValue> {
    let own = names::vm(name)?;
    set(spec, NAME, Some(name).filter(|name| *name != own.as_str())).map(|()| own)
}

/// PVC's name for a VM. The label does not count for a clone, or after a new name.
pub fn name<'a>(spec: &'a Spec, own: &'a VmName) -> &'a str {
    get(spec, NAME).filter(|name| names::vm(name).as_ref() == Ok(own)).unwrap_or(own.as_str())
}

/// All tags, each with whether it is protected. The label `rack=a` is the tag `rack:a`.
pub fn tags(spec: &Spec) -> Vec<(String, bool)> {
    let labels = spec.labels.iter().filter(|(key, _)| !key.as_str().starts_with(OWN));
    let tags = labels.map(|(key, value)| match value.as_str() {
        value @ (TAG | PROTECTED) => (key.to_string(), value == PROTECTED),
        value => (format!("{key}:{value}"), false),
    });
    tags.collect()
}

/// Adds a tag.
pub fn add_tag(spec: &mut Spec, tag: &str, protected: bool) -> Result<(), BadValue> {
    let bad = |why: &str| BadValue(format!("the tag {tag:?} cannot become a label: {why}"));
    let (key, value) = match tag.split_once(':') {
        _ if tag.starts_with(OWN) => return Err(bad("names with `pvc.` are reserved")),
        Some(_) if protected => return Err(bad("a protected tag has no colon")),
        Some(parts) => parts,
        None => (tag, if protected { PROTECTED } else { TAG }),
    };
    if let Some(other) = get(spec, key).filter(|other| *other != value) {
        return Err(bad(&format!("the VM has the label {key}={other}; remove that first")));
    }
    set(spec, key, Some(value)).map_err(|why| bad(&why.0))
}

/// Removes a tag that is not protected.
pub fn remove_tag(spec: &mut Spec, tag: &str) -> Result<(), BadValue> {
    match tags(spec).iter().find(|(name, _)| name == tag) {
        None => Err(BadValue(format!("the VM has no tag {tag:?}"))),
        Some((_, true)) => Err(BadValue(format!(
            "the tag {tag} is protected: remove its label with `trilith vm set`"
        ))),
        Some(_) => set(spec, tag.split_once(':').map_or(tag, |(key, _)| key), None),
    }
}
