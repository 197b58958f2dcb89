//! Exchanges the epochs with a peer every few seconds, and before each start of a replicated VM.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::warn;
use trilith_cluster::records::Transaction;
use trilith_cluster::replicas::changes::peers::{asked, find, is_own, put};
use trilith_cluster::replicas::protocol::{Answer, Claims, Question};
use trilith_cluster::replicas::steps::{awaits_permission, starts_alone};
use trilith_cluster::vms::Vm;
use trilith_host::fs;
use trilith_types::names::{ClusterName, VmId};

use super::PERIOD;
use crate::api::now;
use crate::records::{Records, Writer};
use crate::replicas::edit;
use crate::work::WorkError;

/// The time between two exchanges.
const AGAIN: Duration = Duration::from_secs(5);
/// The longest wait for the end of VMs that the peer has taken over.
pub(crate) const ENDS: Duration = Duration::from_secs(3);
/// The kernel's ID of this boot. The node's own report can be from before a power cut.
const BOOT: &str = "/proc/sys/kernel/random/boot_id";

/// Runs as long as this node works for the peer. A change that ZooKeeper does not take is made in the next turn.
pub(super) async fn keep(writer: &Writer, name: &ClusterName) {
    // The beginning of the first question without an answer.
    let (api, silent) = (&writer.api, watch::Sender::new(None));
    let boot = fs::read_to_string(BOOT).unwrap_or_default().trim().to_owned();
    let together = async {
        loop {
            silent.send_modify(|it| _ = it.get_or_insert_with(Instant::now));
            let problem = exchange(writer, name).await.err().map(|it| it.to_string());
            if problem.is_none() {
                silent.send_replace(None);
            }
            let _ = note(writer, name, &boot, problem.as_ref()).await;
            let is_due = |it: &Records| problem.is_none() && !waiting(it, name).is_empty();
            api.records
                .wait(if problem.is_none() { AGAIN } else { PERIOD }, |it| {
                    it.as_deref().is_ok_and(is_due)
                })
                .await;
        }
    };
    let alone = async {
        loop {
            // The rule depends on the time.
            sleep(PERIOD).await;
            let (silence, Ok(records)) =
                (silent.borrow().map(|it| it.elapsed()).unwrap_or_default(), api.records.state())
            else {
                continue;
            };
            let Ok(peer) = find(&records, name.as_str()) else { continue };
            let time = trilith_clock::time();
            let mut starts = waiting(&records, name);
            starts.retain(|(id, _)| {
                let replica = records.replicas.get(id.as_str());
                replica.is_some_and(|it| starts_alone(&it.value, peer, silence, &boot, time))
            });
            let _ = permit(writer, &starts).await;
        }
    };
    tokio::join!(together, alone);
}

async fn note(
    writer: &Writer,
    name: &ClusterName,
    boot: &str,
    problem: Option<&String>,
) -> Result<(), WorkError> {
    let api = &writer.api;
    writer
        .write(|records| {
            let old = find(records, name.as_str())?;
            let peer = asked(api.cluster(records), old, boot, problem.cloned());
            Ok(if is_own(api.cluster(records), name) {
                put(records, &peer)
            } else {
                Transaction::default()
            })
        })
        .await
}

/// Exchanges the claims once, and permits the starts that have waited for that.
pub(crate) async fn exchange(writer: &Writer, name: &ClusterName) -> Result<(), WorkError> {
    let records = writer.records()?;
    let (answer, _) = writer
        .api
        .peers
        .ask(find(&records, name.as_str())?, &Question::Claims(claims(&records, name)))
        .await?;
    let Answer::Claims(theirs) = answer else {
        return Err(WorkError::failed("it has not sent its epochs"));
    };
    obey(writer, name, &theirs).await?;
    permit(writer, &waiting(&records, name)).await
}

/// Answers the claims of a peer with those of this cluster.
pub(super) async fn answer(
    writer: &Writer,
    name: &ClusterName,
    theirs: &Claims,
) -> Result<Answer, WorkError> {
    obey(writer, name, theirs).await?;
    let runs = |records: &Records| {
        theirs
            .keys()
            .filter_map(|id| records.vms.get(id))
            .any(|it| it.value.is_locked() && !it.value.is_off())
    };
    writer.api.records.wait(ENDS, |it| !it.as_deref().is_ok_and(runs)).await;
    Ok(Answer::Claims(claims(&*writer.records()?, name)))
}

fn claims(records: &Records, peer: &ClusterName) -> Claims {
    let all = records.replicas.values().map(|it| &it.value).filter(|it| it.peer == *peer);
    all.filter_map(|it| Some((it.terms.id.clone(), it.claim()?))).collect()
}

/// Switches off the VMs for which the peer has a higher epoch.
async fn obey(writer: &Writer, peer: &ClusterName, theirs: &Claims) -> Result<(), WorkError> {
    let records = writer.records()?;
    for (id, claim) in theirs {
        let Some(old) = records
            .replicas
            .get(id.as_str())
            .filter(|it| it.value.peer == *peer && it.value.loses_to(*claim))
        else {
            continue;
        };
        warn!("{} is switched off, because {peer} has promoted its replica", old.value.terms.name);
        edit(writer, id, |_, it| {
            if let Some(vm) =
                it.vm.as_mut().filter(|vm| !vm.is_in_trash() && it.replica.loses_to(*claim))
            {
                it.replica.supersede(vm, *claim, now());
            }
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// The VMs that wait for this peer, each with the number of its next start.
fn waiting(records: &Records, peer: &ClusterName) -> Vec<(VmId, u64)> {
    let vms = records
        .vms
        .values()
        .map(|it| &it.value)
        .filter(|vm| awaits_permission(vm) && vm.awaited_peer() == Some(peer));
    vms.map(|vm| (vm.id.clone(), vm.place.starts + 1)).collect()
}

async fn permit(writer: &Writer, starts: &[(VmId, u64)]) -> Result<(), WorkError> {
    for (id, number) in starts {
        let permitted = |records: &Records| -> Option<Vm> {
            let mut vm =
                records.vms.get(id).filter(|it| awaits_permission(&it.value))?.value.clone();
            vm.replicated.as_mut()?.permitted = *number;
            Some(vm)
        };
        writer
            .write(|records| writer.api.cluster(records).replace(permitted(records).as_mut_slice()))
            .await?;
    }
    Ok(())
}
