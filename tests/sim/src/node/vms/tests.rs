use anyhow::{Error, Result, bail, ensure};
use serde_json::{Value, json};
use tokio::time::sleep;
use trilith_types::vms::{RunState, volumes};

use super::*;
use crate::world::simulate;
use crate::{api, ceph, cluster};

fn id(number: u16) -> NodeId {
    number.try_into().unwrap()
}

async fn post(path: &str, body: Value) -> Result<()> {
    let answer = api::request(id(1), "POST", path, Some(body), None).await.map_err(Error::msg)?;
    ensure!(answer.0 < 300, "{path}: {answer:?}");
    Ok(())
}

/// Waits until the only QEMU can write and meets a condition, and then until the records have followed.
async fn settled(is_right: impl Fn(&Qemu) -> bool) -> Result<Qemu> {
    for _ in 0..300 {
        sleep(Duration::from_secs(1)).await;
        if matches!(&qemus()[..], [only] if only.can_write && is_right(only)) {
            sleep(Duration::from_secs(30)).await;
            return Ok(qemus().remove(0));
        }
    }
    bail!("{:?} after {:#?}", qemus(), world().story.with(|story| story.clone()))
}

async fn first_vm() -> Result<Qemu> {
    cluster::start().await?;
    post("/v1/vms", api::small_vm("one", 1 << 30)).await?;
    settled(|_| true).await
}

fn reasons() -> Vec<Why> {
    ends().iter().map(|end| end.why).collect()
}

#[test]
fn a_vm_outlives_agent_and_libvirt_and_starts_again_after_a_crash() -> Result<()> {
    simulate(cluster::config(3), 1, async || {
        let first = first_vm().await?;
        for unit in ["agent", "libvirt"] {
            world().server(first.node).process(unit).unwrap().kill();
            assert_eq!(settled(|_| true).await?, first);
        }
        kill_qemu(first.node, &first.vm);
        settled(|it| it.start > first.start).await?;
        assert_eq!(reasons(), [Why::Killed]);
        anyhow::Ok(())
    })?
}

#[test]
fn a_vm_moves_with_and_without_a_relay_and_leaves_a_node_that_shuts_down() -> Result<()> {
    simulate(cluster::config(5), 2, async || {
        let mut now = first_vm().await?;
        for to in [1, 4, 5] {
            if now.node != id(to) {
                post("/v1/vms/one/move", json!({"to": format!("n{to}")})).await?;
                now = settled(|it| it.node == id(to)).await?;
            }
        }
        shut_down(id(5)).await;
        settled(|it| it.node != id(5)).await?;
        assert_eq!(ends(), []);
        anyhow::Ok(())
    })?
}

#[test]
fn a_suspended_vm_keeps_one_qemu_if_the_client_of_its_move_ends_after_the_arrival() -> Result<()> {
    simulate(cluster::config(3), 5, async || {
        let first = first_vm().await?;
        let to = if first.node == id(1) { 2 } else { 1 };
        post("/v1/vms/one/suspend", json!({})).await?;
        sleep(Duration::from_secs(10)).await;
        post("/v1/vms/one/move", json!({"to": format!("n{to}")})).await?;
        let end = world().elapsed() + Duration::from_mins(1);
        while !has_just_arrived() {
            ensure!(world().elapsed() < end, "no arrival");
            sleep(Duration::from_millis(1)).await;
        }
        world().server(first.node).process("controller").unwrap().kill();
        sleep(Duration::from_millis(100)).await;
        assert_eq!(qemus().len(), 2);
        assert_eq!(rivals(), qemus());
        post("/v1/vms/one/resume", json!({})).await?;
        settled(|_| true).await?;
        if settled(|_| true).await?.node != id(to) {
            post("/v1/vms/one/move", json!({"to": format!("n{to}")})).await?;
        }
        assert_eq!(settled(|it| it.node == id(to)).await?.start, first.start);
        assert_eq!(ends(), []);
        anyhow::Ok(())
    })?
}

#[test]
fn only_a_vm_that_is_off_gets_certificates_and_it_starts_afterwards() -> Result<()> {
    simulate(cluster::config(1), 6, async || {
        cluster::start().await?;
        let mut new = api::small_vm("one", 1 << 30);
        new["power"] = json!("off");
        new["spec"]["firmware"] = json!("uefi");
        new["spec"]["secure_boot"] = json!(true);
        post("/v1/vms", new).await?;
        // The controller creates the volumes meanwhile.
        sleep(Duration::from_secs(30)).await;
        post("/v1/vms/one/enroll", json!({})).await?;
        let start = Some(json!({"power": "on"}));
        api::request(id(1), "PATCH", "/v1/vms/one", start, None).await.map_err(Error::msg)?;
        settled(|_| true).await?;
        let refusal = post("/v1/vms/one/enroll", json!({})).await.unwrap_err().to_string();
        assert!(refusal.contains("is not off"), "{refusal}");
        anyhow::Ok(())
    })?
}

fn has_just_arrived() -> bool {
    world().story.with(|all| all.iter().rev().take(20).any(|(_, it)| it.ends_with("has arrived")))
}

#[test]
fn a_guest_that_needs_too_long_for_its_shutdown_is_switched_off() -> Result<()> {
    for (time, why) in [(60_000, Why::Shutdown), (600_000, Why::Destroyed)] {
        simulate(cluster::config(1), 3, async || {
            set_guests(time..=time, 0..=0);
            shut_down(first_vm().await?.node).await;
            assert_eq!(reasons(), [why]);
            anyhow::Ok(())
        })??;
    }
    Ok(())
}

#[test]
fn a_start_that_hangs_in_ceph_holds_up_no_other_vm() -> Result<()> {
    simulate(cluster::config(1), 4, async || {
        let first = first_vm().await?;
        let disk = volumes::disk(&first.vm, 0);
        kill_qemu(first.node, &first.vm);
        while qemus().is_empty() {
            ensure!(world().elapsed() < Duration::from_hours(1), "no second start");
            sleep(Duration::from_millis(100)).await;
        }
        ceph::stall(&disk, true);
        let hanging = qemus().remove(0);
        post("/v1/vms", api::small_vm("two", 1 << 30)).await?;
        sleep(Duration::from_mins(2)).await;
        assert!(qemus().contains(&hanging) && !hanging.executes);
        assert!(qemus().iter().any(|it| it.vm != first.vm && it.can_write));
        let values = status(first.node).borrow()["vms"].details.values.clone();
        assert_eq!(values.unwrap().vms.unwrap()[&first.vm].state, RunState::Paused);
        ceph::stall(&disk, false);
        sleep(Duration::from_secs(30)).await;
        assert!(
            qemus()
                .iter()
                .any(|it| (&it.vm, it.start, it.can_write) == (&first.vm, hanging.start, true))
        );
        anyhow::Ok(())
    })?
}
