//! Reads and changes the objects of [`trilith_pvc::objects`].

use serde_json::json;
use trilith_endpoints as endpoints;
use trilith_pvc::objects::{Content, Object, Replace, key};

use super::{Answer, Ask, message};
use crate::backend::Records;
use crate::failure::Failure;

/// The kind of an object for people.
fn noun(kind: &str) -> String {
    if ["script", "pool"].contains(&kind) { kind.to_owned() } else { format!("{kind} template") }
}

pub(super) fn find<'a>(
    records: &'a Records,
    kind: &str,
    name: &str,
) -> Result<&'a Object, Failure> {
    records
        .pvc
        .get(&key(kind, name))
        .map(|it| &it.value)
        .ok_or_else(|| Failure::missing(&noun(kind), name))
}

/// Creates an object, and returns the sentence about that.
pub(super) async fn create(ask: &Ask, name: &str, content: Content) -> Result<String, Failure> {
    let new = Object { name: name.to_owned().try_into()?, content };
    let what = format!("{} {name}", noun(new.kind()));
    if ask.records.pvc.contains_key(&new.key()) {
        return Err(Failure::conflict(format!("there is a {what} already")));
    }
    ask.send(endpoints::replace_pvc_object(), json!(Replace { old: None, new: Some(new) })).await?;
    Ok(format!("The {what} is created."))
}

/// Changes an object. Changes by others at the same time are kept.
pub(super) async fn edit(
    ask: &Ask,
    kind: &str,
    name: &str,
    change: impl Fn(&mut Content) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let collision = ask.backend.collision();
    ask.retry(|| async {
        let old = find(&ask.backend.records()?, kind, name)?.clone();
        let mut new = old.clone();
        change(&mut new.content)?;
        let request = json!(Replace { old: Some(old), new: Some(new) });
        match ask.send(endpoints::replace_pvc_object(), request).await {
            Err(failure) if failure == collision => Ok(None),
            done => done.map(|_| Some(())),
        }
    })
    .await
}

/// Deletes the object with the name in the path.
pub(super) async fn delete(ask: Ask, kind: &'static str) -> Answer {
    let old = Some(find(&ask.records, kind, ask.name(0))?.clone());
    ask.send(endpoints::replace_pvc_object(), json!(Replace { old, new: None })).await?;
    Ok(message(format!("The {} {} is deleted.", noun(kind), ask.name(0))))
}
