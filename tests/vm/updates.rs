//! Tests staging a release in the free slot of an installed disk, with the real updater, real releases, a web server
//! and loop devices. The ESP is a folder, because the host's kernel may lack FAT. The tests in `upgrade` cover the rest
//! in VMs.

use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use trilith_lifecycle::release::{PIECE, REFERENCE};
use trilith_tests::build::Build;
use trilith_tests::command::run;
use trilith_tests::machine::in_tools;

mod coordinators; // the cluster as its own source
mod peers; // downloads from other nodes, before the source
mod world; // the node, the operator and the updater

use crate::releases::done;
use world::{STAGED, World};

/// The largest download that a power cut can waste, in bytes: 4 MiB since the last recorded progress, and 4 MiB that
/// the server has sent but the node has not read yet.
const CUT: u64 = (4 + 4) << 20;
/// The size of the metadata in bytes, which is downloaded at each start.
const METADATA: u64 = 256 << 10;

#[test]
fn every_download_method_survives_repeated_kills() -> Result<()> {
    let world = World::new()?;
    let next = world.operator.manifest("1.0-2")?;
    let delta = next.root.deltas[0].download.size;
    let fetched = world.cut_and_fetched(delta / 2)?;
    eprintln!("by deltas: {fetched} bytes, the root's delta has {delta}");
    ensure!(fetched < 8 * delta + 8 * METADATA, "{fetched}");

    world.reset()?;
    world.lose(&[".from"])?;
    let seed = next.root.chunks.as_ref().context("no chunks")?.seeds[0].fetch;
    let fetched = world.cut_and_fetched(seed / 2)?;
    eprintln!("by chunks: {fetched} bytes, the root lacks {seed}");
    ensure!(fetched < next.root.whole.size, "{fetched}");

    world.reset()?;
    world.lose(&[".cba", "chunks"])?;
    let whole = next.root.whole.size + next.verity.whole.size + next.uki.whole.size;
    let fetched = world.cut_and_fetched(next.root.whole.size / 3)?;
    eprintln!("by whole files: {fetched} bytes of {whole}");
    ensure!(fetched < whole + 4 * CUT + 8 * METADATA, "{fetched}");
    Ok(())
}

#[test]
fn from_a_folder_staging_stays_within_the_memory_limit() -> Result<()> {
    let mut world = World::of_size(4_500_000)?;
    world.more.push((world.operator.at("releases"), "/releases"));
    world.request("/releases", "")?;
    let begin = Instant::now();
    let mut updating = world.update(&[])?;
    let state = updating.until(STAGED)?;
    let peak = updating.peak()?;
    let seconds = begin.elapsed().as_secs_f64();
    eprintln!(
        "a root of 180 MB by deltas: {seconds:.1} s, {} bytes, peak {peak} KiB",
        state.fetched
    );
    drop(updating);
    world.is_staged()?;
    ensure!(peak < 200 << 10, "{peak} KiB");
    Ok(())
}

/// An updater that exceeds its `MemoryMax=200M` is killed at the same piece after every restart. A quarter of the limit is
/// left to the program's pages, the page cache and the kernel.
#[test]
fn a_pair_of_frames_at_the_size_limit_leaves_the_updater_spare_memory() -> Result<()> {
    let mib = usize::try_from((PIECE + REFERENCE) >> 21)? - 1;
    let world = World::built(|folder, (version, word)| {
        Build::make(folder, version, word)?.with_initrd(mib)
    })?;
    let pieces = world.operator.manifest("1.0-2")?.uki.deltas.remove(0).pieces;
    ensure!(pieces.iter().any(|it| it.inside.is_some()), "no piece is a frame: {pieces:?}");
    let mut updating = world.update(&[])?;
    let fetched = updating.until(STAGED)?.fetched;
    let (peak, data) = (updating.peak()?, updating.peak_of_data()?);
    eprintln!("a frame of {mib} MiB: {fetched} bytes, peak {peak} KiB, {data} KiB of it data");
    drop(updating);
    world.is_staged()?;
    ensure!(fetched < 8 << 20, "the updater has not used the delta: {fetched} bytes");
    ensure!(data < 150 << 10, "{data} KiB");
    Ok(())
}

/// The node has seen the metadata of the lost folder.
#[test]
fn outdated_nodes_take_a_release_from_a_new_folder_without_their_own() -> Result<()> {
    let world = World::new()?;
    world.update(&[])?.wait(STAGED)?;
    world.reset_release()?;
    for folder in ["releases/metadata", "releases/targets"] {
        fs::remove_dir_all(world.operator.at(folder))?;
    }
    done(world.operator.releasing("second")?.args(["--level", "3"]))?;
    world.update(&[])?.wait(STAGED)?;
    world.is_staged()
}

#[test]
fn changed_targets_are_never_staged() -> Result<()> {
    let world = World::new()?;
    // With one changed bit in a delta, the updater uses another way.
    world.change("1.0-2.root.from_", 1)?;
    world.update(&[])?.wait(STAGED)?;
    world.is_staged()?;
    world.reset()?;
    // With changes in every file of the root, no way is left.
    world.change("1.0-2.root.", 256)?;
    let state = world.update(&[])?.wait("not updated yet")?;
    let words = state.failed.unwrap_or_default();
    ensure!(words.contains("differs from the signed release"), "{words}");
    let labels = world.labels()?;
    ensure!(labels[3..5] == ["_empty", "_empty"], "{labels:?}");
    world.boots(&["trilith-6.12.0-0123.efi"])
}

#[test]
fn outdated_and_foreign_metadata_is_refused() -> Result<()> {
    let world = World::new()?;
    let metadata = world.operator.at("releases/metadata");
    let read = |name: &str| fs::read(metadata.join(name));
    let refresh = |days: &str| -> Result<()> {
        let mut refresh = world.operator.trilith(&["release", "refresh"])?;
        refresh.arg(world.operator.at("releases")).args(["--timestamp-days", days]);
        done(refresh.arg("--identity").arg(world.operator.at("identity")))
    };
    let right = ["--trust-clock"];
    let old = read("timestamp.json")?;
    refresh("30")?;
    let new = read("timestamp.json")?;
    world.update(&right)?.wait(STAGED)?;
    let refused = |words: &str| refuses(&world, words);
    // Older than the last accepted metadata.
    fs::write(metadata.join("timestamp.json"), old)?;
    refused("previously fetched version")?;
    fs::write(metadata.join("timestamp.json"), &new)?;
    // Signed by a replaced key.
    let mut rotate = world.operator.trilith(&["keys", "rotate", "timestamp", "--yes"])?;
    rotate.arg("--root-keys").arg(world.operator.at("safe"));
    done(rotate.arg("--identity").arg(world.operator.at("identity")))?;
    fs::copy(world.operator.at("keys/roots/2.root.json"), metadata.join("2.root.json"))?;
    refused("Failed to verify timestamp metadata")?;
    // Signed by a replaced key, with the new root metadata removed: the node remembers it.
    fs::remove_file(metadata.join("2.root.json"))?;
    refused("Failed to verify timestamp metadata")?;
    // Older than the last accepted metadata, signed by the current key.
    refresh("30")?;
    let old = read("timestamp.json")?;
    refresh("30")?;
    world.reset_release()?;
    world.update(&right)?.wait(STAGED)?;
    let new = read("timestamp.json")?;
    fs::write(metadata.join("timestamp.json"), old)?;
    refused("previously fetched version")?;
    fs::write(metadata.join("timestamp.json"), new)?;
    // Expired. A node without a synchronized clock cannot detect this.
    refresh("0")?;
    refused("timestamp metadata is expired")?;
    let state = world.update(&[])?.wait(STAGED)?;
    ensure!(state.notes.iter().any(|note| note.contains("not synchronised")), "{:?}", state.notes);
    // Signed by another operator.
    world.reset_release()?;
    world.request(&world.web.url(), "again: true\n")?;
    let request = world.at("run/trilith/update/request.yaml");
    let text = fs::read_to_string(&request)?.replace(&world.trust()?, &"a".repeat(64));
    fs::write(request, text)?;
    let state = world.update(&right)?.wait("not updated yet")?;
    let failed = state.failed.unwrap_or_default();
    ensure!(failed.contains("signed with other keys"), "{failed}");
    Ok(())
}

/// Checks that the updater refuses the metadata with this text.
fn refuses(world: &World, words: &str) -> Result<()> {
    world.reset_release()?;
    let state = world.update(&["--trust-clock"])?.wait("not updated yet")?;
    let failed = state.failed.unwrap_or_default();
    ensure!(failed.contains(words), "{failed}");
    Ok(())
}

#[test]
fn a_full_esp_is_reported_before_anything_changes() -> Result<()> {
    let world = World::new()?;
    let (esp, system) = (world.at("esp"), "EFI/Linux/trilith-6.12.0-0123.efi");
    let uki = fs::read(esp.join(system))?;
    let options = format!("size={}", uki.len() + (128 << 10));
    mount(Some("tmpfs"), &esp, Some("tmpfs"), MsFlags::empty(), Some(options.as_str()))?;
    let looked = (|| -> Result<()> {
        world.put(&format!("esp/{system}"), &uki)?;
        let state = world.update(&[])?.wait("refused")?;
        let words = format!("{:?}", state.refused);
        ensure!(words.contains("bytes on the EFI system partition"), "{words}");
        let labels = world.labels()?;
        ensure!(labels[3..5] == ["_empty", "_empty"], "{labels:?}");
        world.boots(&["trilith-6.12.0-0123.efi"])
    })();
    umount2(&esp, MntFlags::MNT_DETACH)?;
    looked
}

/// Creates a firmware variable in efivarfs's format: four bytes of attributes, then the value.
fn variable(world: &World, name: &str, vendor: &str, value: &[u8]) -> Result<()> {
    world.put(&format!("efivars/{name}-{vendor}"), &[&[7, 0, 0, 0], value].concat())
}

/// A signature list with one certificate (UEFI 2.10, 32.4.1).
fn list(world: &World, certificate: &str) -> Result<Vec<u8>> {
    let pem = world.operator.at("keys").join(certificate);
    let der = world.at("certificate.der");
    let mut openssl =
        in_tools("openssl", &[world.operator.at("keys").as_path(), world.folder.path()])?;
    openssl.args(["x509", "-outform", "DER", "-in"]).arg(pem).arg("-out").arg(&der);
    run(&mut openssl)?;
    let der = fs::read(der)?;
    let guid: [u8; 16] = [
        0xa1, 0x59, 0xc0, 0xa5, 0xe4, 0x94, 0xa7, 0x4a, 0x87, 0xb5, 0xab, 0x15, 0x5c, 0x2b, 0xf0,
        0x72,
    ];
    let size = u32::try_from(der.len() + 16)?;
    let numbers = [28 + size, 0, size].map(u32::to_le_bytes).concat();
    Ok([&guid[..], &numbers, &[0; 16], &der].concat())
}

#[test]
fn a_system_is_staged_only_if_the_firmware_would_start_it() -> Result<()> {
    const GLOBAL: &str = "8be4df61-93ca-11d2-aa0d-00e098032b8c";
    const IMAGES: &str = "d719b2cb-3d3a-4596-a3bc-dad00e67656f";
    let mut world = World::new()?;
    fs::create_dir_all(world.at("efivars"))?;
    world.more.push((world.at("efivars"), "/sys/firmware/efi/efivars"));
    variable(&world, "SecureBoot", GLOBAL, &[1])?;
    let (own, other) = (list(&world, "db.pem")?, list(&world, "KEK.pem")?);
    for (db, dbx, words) in [
        (&other, None, "which is not in the firmware's db"),
        (&own, Some(&own), "which is in the firmware's dbx"),
    ] {
        variable(&world, "db", IMAGES, db)?;
        if let Some(dbx) = dbx {
            variable(&world, "dbx", IMAGES, dbx)?;
        }
        let state = world.update(&[])?.wait("not updated yet")?;
        let failed = state.failed.unwrap_or_default();
        ensure!(failed.contains(words), "{failed}");
        ensure!(!world.at("esp/trilith/staged/trilith_1.0-2.efi").exists(), "it is staged");
        ensure!(world.loaders()? == [false, false], "a boot loader that would not start");
    }
    variable(&world, "dbx", IMAGES, &other)?;
    let state = world.update(&[])?.wait(STAGED)?;
    world.is_staged()?;
    // The firmware also refuses the old boot loader, which is unsigned, so the updater need not keep it.
    let notes = state.notes.join("; ");
    ensure!(notes.contains("would not start the boot loader on this disk"), "{notes}");
    ensure!(world.loaders()? == [true, false]);
    Ok(())
}

#[test]
fn a_server_without_ranges_sends_whole_files() -> Result<()> {
    let world = World::new()?;
    world.lose(&[".from", ".cba", "chunks"])?;
    // Downloads enough that the updater records its progress.
    world.cut(world.operator.manifest("1.0-2")?.root.whole.size * 3 / 4)?;
    world.web.know_no_ranges();
    world.update(&[])?.wait(STAGED)?;
    world.is_staged()
}

/// The updater only activates a release after the health check has recorded the node's state. A script replaces the
/// health check here. The last step would reboot the node.
#[test]
fn activation_needs_the_health_check() -> Result<()> {
    let mut world = World::new()?;
    world.request(&world.web.url(), "activate: true\ntrial: 300\n")?;
    let state = world.update(&[])?.wait("not updated yet")?;
    let failed = state.failed.unwrap_or_default();
    ensure!(
        failed.contains("cannot record the state before the upgrade for the health check"),
        "{failed}"
    );
    world.is_staged()?;
    ensure!(world.loaders()? == [false, false], "a boot loader is replaced without its release");
    world.put("health-check", b"#!/bin/sh\necho \"$@\" >/var/lib/trilith-update/asked\n")?;
    run(std::process::Command::new("chmod").arg("755").arg(world.at("health-check")))?;
    world.more.push((world.at("health-check"), "/usr/lib/trilith/trilith-health-check"));
    // Staging alone does not need the health check.
    world.request(&world.web.url(), "")?;
    let mut updating = world.update(&[])?;
    updating.until(STAGED)?;
    world.web.serve(&world.at("nothing"));
    world.request(&world.web.url(), "activate: true\ntrial: 300\n")?;
    updating.until("reboot")?;
    drop(updating);
    world.boots(&["trilith-6.12.0-0123.efi", "trilith_1.0-2+3.efi"])?;
    ensure!(world.loaders()? == [true, false], "the trial is one of its boot loader as well");
    world.web.serve(&world.operator.at("releases"));
    // An activated release stays activated, even if the reboot fails repeatedly.
    let state = world.update(&[])?.wait("not updated yet")?;
    let failed = state.failed.unwrap_or_default();
    ensure!(failed.contains("reboot"), "{failed}");
    let asked = fs::read_to_string(world.at("var/asked"))?;
    ensure!(asked == "remember --version 1.0-2 --limit 300\n", "{asked}");
    world.boots(&["trilith-6.12.0-0123.efi", "trilith_1.0-2+3.efi"])
}
