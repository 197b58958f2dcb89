//! Calls of libvirt that wait for the OS of a VM, which can take minutes. Each has its own thread and connection, so it
//! delays no other VM.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::warn;
use trilith_types::names::VmId;
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::Error;

use super::has_ended;
use crate::system::libvirt::CallError;

/// Maximum of calls of one kind. `TasksMax` of the agent and `max_workers` of libvirt leave room for two kinds.
const MOST: usize = 200;

/// The calls of one kind, at most one for each VM.
pub(super) struct Calls {
    uri: String,
    /// Notified at the end of each call.
    news: Arc<Notify>,
    /// The beginning of each call, and after its end whether it has succeeded.
    open: BTreeMap<VmId, (Instant, Arc<OnceLock<bool>>)>,
}

impl Calls {
    pub(super) fn new(uri: String, news: &Arc<Notify>) -> Self {
        Self { uri, news: Arc::clone(news), open: BTreeMap::new() }
    }

    /// Begins a call, unless the VM has one or there are too many: then a later plan repeats the step. A failure is logged
    /// as "cannot `what`", and is no error of the node.
    pub(super) fn begin(
        &mut self,
        vm: &VmId,
        what: String,
        call: impl FnOnce(&Domain) -> Result<(), Error> + Send + 'static,
    ) -> Result<(), CallError> {
        if self.open.contains_key(vm) || self.open.len() >= MOST {
            return Ok(());
        }
        let result = Arc::new(OnceLock::new());
        let (uri, id) = (self.uri.clone(), vm.clone());
        let (news, end) = (Arc::clone(&self.news), Arc::clone(&result));
        let work = move || {
            let done = Connect::open(Some(&uri)).and_then(|mut connect| {
                let done =
                    Domain::lookup_by_uuid_string(&connect, id.as_str()).and_then(|it| call(&it));
                let _references = connect.close();
                done
            });
            if let Some(error) = done.as_ref().err().filter(|error| !has_ended(error)) {
                warn!(vm = %id, "cannot {what}: {:?}", error.message());
            }
            end.get_or_init(|| done.is_ok());
            news.notify_one();
        };
        thread::Builder::new().name("guest".into()).spawn(work).map_err(CallError::Thread)?;
        self.open.insert(vm.clone(), (Instant::now(), result));
        Ok(())
    }

    /// Removes the calls that have ended, and returns whether each has succeeded.
    pub(super) fn collect(&mut self) -> BTreeMap<VmId, bool> {
        let results = self.open.iter().filter_map(|(vm, (_, end))| Some((vm.clone(), *end.get()?)));
        let ended: BTreeMap<VmId, bool> = results.collect();
        self.open.retain(|vm, _| !ended.contains_key(vm));
        ended
    }

    /// The number of calls that are not collected.
    pub(super) fn count(&self) -> usize {
        self.open.len()
    }

    /// The time since the beginning of a VM's call; `None`: it has none that is not collected.
    pub(super) fn age(&self, vm: &VmId) -> Option<Duration> {
        self.open.get(vm).map(|(since, _)| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// With libvirt's test driver, which always has the VM `test`.
    #[tokio::test]
    async fn a_call_that_waits_delays_no_other_vm_and_is_not_repeated() {
        let (uri, news) = ("test:///default", Arc::new(Notify::new()));
        let connect = Connect::open(Some(uri)).unwrap();
        let slow = Domain::lookup_by_name(&connect, "test").unwrap().get_uuid_string().unwrap();
        let missing = "00000000-0000-4000-8000-000000000009".to_owned();
        let [slow, missing] = [slow, missing].map(|id| VmId::try_from(id).unwrap());
        let (mut calls, (release, released)) = (Calls::new(uri.into(), &news), mpsc::channel());
        calls.begin(&slow, "wait".into(), move |_| released.recv().unwrap()).unwrap();
        calls.begin(&slow, "repeat".into(), |_| Ok(())).unwrap();
        calls.begin(&missing, "fail".into(), |_| Ok(())).unwrap();
        news.notified().await;
        assert_eq!(calls.collect(), [(missing, false)].into());
        release.send(Ok(())).unwrap();
        news.notified().await;
        assert_eq!(calls.collect(), [(slow, true)].into());
    }
}
