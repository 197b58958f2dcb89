//! Tests `trilith vm apply` and `trilith vm dump` on one node.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_tests::command::run;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;
use trilith_tests::{alone, counter};

use super::{SOON, count, process, refused, trilith, vm, vms};

const FILE: &str = "version: 1
name: shop
images: {counter: {from: images/counter}, large: {from: images/large}}
networks:
  front: {subnets: [{net: 10.77.0.0/24}], exit: none, reserved: [{address: 10.77.0.9}]}
groups: {web: {inbound: ['tcp:80@web']}}
volumes: {data: {size: 1MiB}}
x-tiny: &tiny
  firmware: bios
  shutdown_timeout: 2s
  disks: [{size: 1MiB, image: counter}]
vms:
  db: {<<: *tiny, memory: 32MiB, volumes: [data], user_data: script}
  web{1,2}: {<<: *tiny, memory: 16MiB, power: off, nics: [{network: front, groups: [web]}]}
";

#[test]
fn file_is_applied_despite_kills_and_its_dump_fills_an_empty_cluster() -> Result<()> {
    let lab = &alone::cluster()?;
    let folder = lab.scratch()?;
    let write = |name: &str, data: &[u8]| fs::write(folder.path().join(name), data);
    let apply = format!("vm apply {}/vms.yaml", folder.path().display());
    fs::create_dir(folder.path().join("images"))?;
    write("images/counter", &counter::disk())?;
    write("images/large", &counter::disk()[..512].repeat(3 << 18))?;
    write("script", b"#!/bin/sh\ntrue\n")?;
    write("vms.yaml", FILE.replace("32MiB", "100TiB").as_bytes())?;
    refused(lab, &apply, "vms.yaml:13:")?;
    ensure!(trilith(lab, "image list")?.contains("no images"), "a refused file has added images");

    write("vms.yaml", FILE.as_bytes())?;
    kill_in_upload(lab, &apply)?;
    kill_at(lab, &apply, &["continuing at", "create volume data"])?;
    kill_at(lab, &apply, &["change vm db"])?;
    completes(lab, &apply)?;
    write("vms.yaml", FILE.replace("images/large", "images/counter").as_bytes())?;
    refused(lab, &apply, "another source")?;

    write("vms.yaml", FILE.replace(", groups: [web]", "").as_bytes())?;
    refused(lab, &apply, "The vm web1 will lose the security group web")?;
    ensure!(!vm(lab, "web1")?.spec.nics[0].groups.is_empty(), "it has changed without --yes");

    let qemu = process(lab, &vm(lab, "db")?)?;
    write("vms.yaml", FILE.replace("32MiB", "24MiB").replace("1MiB}}", "2MiB}}").as_bytes())?;
    write("script", b"#!/bin/sh\nfalse\n")?;
    refused(lab, &apply, "add --restart")?;
    ensure!(process(lab, &vm(lab, "db")?)? == qemu, "the VM has restarted without --restart");
    refused(lab, &format!("{apply} --restart"), "will run its user data again")?;
    kill_at(lab, &format!("{apply} --restart --yes"), &["change vm db"])?;
    completes(lab, &format!("{apply} --yes"))?;
    ensure!(process(lab, &vm(lab, "db")?)? != qemu, "the VM has not restarted");

    let first = trilith(lab, "vm dump shop")?;
    write("vms.yaml", b"{version: 1, name: shop}")?;
    empty(lab, &format!("{apply} --prune"))?;
    write("vms.yaml", first.as_bytes())?;
    completes(lab, &apply)?;
    let second = trilith(lab, "vm dump shop")?;
    ensure!(first == second, "{first}\n{second}");
    Ok(())
}

fn completes(lab: &Lab, apply: &str) -> Result<()> {
    println!("{}", trilith(lab, apply)?);
    let (db, again) = (vm(lab, "db")?, trilith(lab, apply)?);
    ensure!(db.state == ViewState::Running && db.volumes.len() == 1, "{db:?}");
    ensure!(again.trim() == "no changes", "{again}");
    count(lab, "db").map(drop)
}

/// Kills a command when it has announced these steps.
fn kill_at(lab: &Lab, line: &str, steps: &[&str]) -> Result<()> {
    let mut command = lab.cluster().operate(&line.split(' ').collect::<Vec<_>>())?;
    let mut child = lab.inside(|| Ok(command.stderr(Stdio::piped()).spawn()?))?;
    let output = BufReader::new(child.stderr.take().context("it has no output")?);
    let mut lines = output.lines().map_while(Result::ok).inspect(|it| println!("{it}"));
    let is_reached = steps.iter().all(|step| lines.any(|it| it.contains(*step)));
    child.kill()?;
    child.wait()?;
    ensure!(is_reached, "`trilith {line}` has ended before: {steps:?}");
    Ok(())
}

/// Kills a command when the node has received 10 MB of an image.
fn kill_in_upload(lab: &Lab, line: &str) -> Result<()> {
    let mut command = lab.cluster().operate(&line.split(' ').collect::<Vec<_>>())?;
    let (node, mut child) = (lab.node("n1")?, lab.inside(|| Ok(command.spawn()?))?);
    let watch = "until grep -qsE '^rchar: [0-9]{8}' /proc/$(pgrep -f 'libvirt [r]eceive')/io; do sleep 0.05; done";
    let seconds = SOON.as_secs().to_string();
    let begun = run(node.command("timeout")?.args([seconds.as_str(), "sh", "-c", watch]));
    child.kill()?;
    child.wait()?;
    begun.map(drop)
}

/// Prunes all objects of the file, which spares a clone, and then removes the rest.
fn empty(lab: &Lab, prune: &str) -> Result<()> {
    trilith(lab, "vm clone web1 own --stopped")?;
    refused(lab, prune, "The vm db will stop")?;
    ensure!(vm(lab, "db")?.state == ViewState::Running, "it has pruned without --yes");
    trilith(lab, &format!("{prune} --yes"))?;
    let (left, trash) = (vms(lab)?, trilith(lab, "vm trash")?);
    ensure!(left.len() == 1 && trash.contains("web2"), "{left:?}\n{trash}");
    trilith(lab, "vm delete --yes --purge own")?;
    trilith(lab, "vm purge --yes --all")?;
    trilith(lab, "volume delete --yes --purge data")?;
    trilith(lab, "image delete --yes counter")?;
    trilith(lab, "image delete --yes large")?;
    lab.node("n1")?.until("the cluster is empty", PATIENCE, || {
        let notes = trilith(lab, &format!("{prune} --yes"))?;
        let rest = trilith(lab, "vm dump shop")?;
        ensure!(rest.trim() == "version: 1\nname: shop", "{notes}\n{rest}");
        Ok(())
    })
}
