//! Saves and deletes templates.

use super::Cluster;
use crate::records::{Key, Refusal, Snapshot, Transaction, format};
use crate::vms::api::check;
use crate::vms::templates::Template;

/// The template with this name.
pub fn find<'a>(records: &'a Snapshot, name: &str) -> Result<&'a Template, Refusal> {
    let found = records.templates.get(name).map(|it| &it.value);
    found.ok_or_else(|| Refusal::missing("template", name))
}

/// Creates or replaces a template.
pub fn save(cluster: Cluster<'_>, template: &Template) -> Result<Transaction, Refusal> {
    let spec = &template.options.spec;
    cluster.check(|known| check::new(spec, known))?;
    // An older node would answer with the template, but without the settings that it does not know.
    cluster.require(format::of_spec(spec))?;
    Ok(cluster.records.put(template))
}

/// Deletes a template, also one that cannot be parsed.
pub fn delete(records: &Snapshot, name: &str) -> Result<Transaction, Refusal> {
    let key = Key::<Template>::named(name);
    Ok(key.delete(records.version(&key).ok_or_else(|| Refusal::missing("template", name))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_template_can_be_deleted() {
        let mut records = Snapshot::default();
        records.set_unreadable(&Key::<Template>::named("web"));
        let after = records.after(&delete(&records, "web").unwrap()).unwrap();
        assert_eq!(delete(&after, "web"), Err(Refusal::missing("template", "web")));
    }
}
