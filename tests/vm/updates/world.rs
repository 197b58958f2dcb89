//! A node with an installed disk, an operator with two releases, and the updater.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use trilith_lifecycle::release::description;
use trilith_tests::artifact;
use trilith_tests::build::{Build, divided};
use trilith_tests::command::run;
use trilith_tests::loops::{self, Loop};
use trilith_tests::machine::in_tools;
use trilith_tests::server::Server;
use trilith_types::names::sha256_hex;
use trilith_types::status::update::State;

use crate::releases::{Operator, said};

/// The longest wait for a state of the updater.
const LIMIT: Duration = Duration::from_mins(5);

/// The polling interval. Partitions appear without udev here, so no event announces them.
const LOOK: Duration = Duration::from_millis(20);

/// The path of the updater in the image.
const PROGRAM: &str = "/usr/lib/trilith/trilith-update";

/// The two paths of the boot loader on the ESP.
const LOADERS: [&str; 2] = ["EFI/systemd/systemd-bootx64.efi", "EFI/BOOT/BOOTX64.EFI"];

/// The boot loader of the installation.
const OLD_LOADER: &[u8] = b"an old boot loader";

/// The updater's message after staging.
pub(super) const STAGED: &str = "1.0-2 is staged";

/// A node that runs 1.0-1, and an operator who has published 1.0-2.
pub(super) struct World {
    pub(super) operator: Rc<Operator>,
    pub(super) folder: TempDir,
    pub(super) web: Rc<Server>,
    pub(super) disk: Loop,
    first: Rc<Build>,
    pub(super) next: Rc<Build>,
    /// More files or folders that the node sees.
    pub(super) more: Vec<(PathBuf, &'static str)>,
}

impl World {
    pub(super) fn new() -> Result<Self> {
        Self::of_size(300_000)
    }

    /// Creates both releases with this size in bytes for each of the forty files in the root.
    pub(super) fn of_size(size: usize) -> Result<Self> {
        Self::differing(size, 1)
    }

    /// Like [`World::of_size`], with this number of files that differ.
    pub(super) fn differing(size: usize, files: usize) -> Result<Self> {
        Self::built(|folder, names| Build::differing(folder, names, size, files))
    }

    /// Creates both releases with `build`, which gets a folder, the version and a seed word.
    pub(super) fn built(build: impl Fn(&Path, (&str, &str)) -> Result<Build>) -> Result<Self> {
        let operator = Operator::new()?;
        let first = build(&operator.at("first"), ("1.0-1", "one"))?;
        let next = build(&operator.at("second"), ("1.0-2", "two"))?;
        for build in ["first", "second"] {
            let released = operator.releasing(build)?.args(["--level", "3"]).output()?;
            ensure!(released.status.success(), "{}", said(&released));
        }
        let web = Server::start(&operator.at("releases"), Ipv4Addr::LOCALHOST.into())?;
        Self::of(Rc::new(operator), Rc::new(web), [first, next].map(Rc::new))
    }

    /// Another node in the initial state of this one, with the same operator.
    pub(super) fn another(&self) -> Result<Self> {
        let builds = [&self.first, &self.next].map(Rc::clone);
        Self::of(Rc::clone(&self.operator), Rc::clone(&self.web), builds)
    }

    fn of(operator: Rc<Operator>, web: Rc<Server>, builds: [Rc<Build>; 2]) -> Result<Self> {
        let [first, next] = builds;
        let folder = tempfile::Builder::new().prefix("update").tempdir_in(artifact::target())?;
        let disk = divided(&folder, &first, "1.0-1")?;
        let world = Self { operator, folder, web, disk, first, next, more: Vec::new() };
        world.tell(&world.first)?;
        let uki = world.operator.whole(&world.operator.manifest("1.0-1")?.uki)?;
        world.put("esp/EFI/Linux/trilith-6.12.0-0123.efi", &uki)?;
        for place in LOADERS {
            world.put(&format!("esp/{place}"), OLD_LOADER)?;
        }
        world.request(&world.web.url(), "")?;
        Ok(world)
    }

    pub(super) fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn put(&self, name: &str, content: &[u8]) -> Result<()> {
        let path = self.at(name);
        fs::create_dir_all(path.parent().context("no folder")?)?;
        Ok(fs::write(path, content)?)
    }

    /// Writes the files that initrd and udev would leave in /run.
    pub(super) fn tell(&self, first: &Build) -> Result<()> {
        let disk = self.disk.name();
        let boot = format!("disk: {disk}\ndata: {disk}p2\nhash: {disk}p3\n");
        self.put("run/trilith-boot/boot.yaml", boot.as_bytes())?;
        self.put("cmdline", format!("ro roothash={}\n", first.hash).as_bytes())?;
        fs::create_dir_all(self.at("var"))?;
        self.disk.tell(&self.at("run"), "DISK1")
    }

    pub(super) fn trust(&self) -> Result<String> {
        let root = fs::read(self.operator.at("keys/roots/1.root.json"))?;
        Ok(sha256_hex(&root))
    }

    /// Writes an upgrade request for 1.0-2.
    pub(super) fn request(&self, source: &str, more: &str) -> Result<()> {
        let trust = self.trust()?;
        let text = format!("version: 1.0-2\nsource: {source}\ntrust: {trust}\n{more}");
        // A running updater must not read half of it.
        self.put("run/request.new", text.as_bytes())?;
        let folder = self.at("run/trilith/update");
        fs::create_dir_all(&folder)?;
        Ok(fs::rename(self.at("run/request.new"), folder.join("request.yaml"))?)
    }

    /// Starts `trilith-update` with the tools tree as its root.
    pub(super) fn update(&self, arguments: &[&str]) -> Result<Updating<'_>> {
        let _ = fs::remove_file(self.at("run/trilith-update/state.yaml"));
        let mut more = vec![
            (artifact::program("trilith-update")?, PROGRAM),
            (self.first.path("packages.txt"), description::PACKAGES),
            (self.at("esp"), "/esp"),
            (self.at("var"), "/var/lib/trilith-update"),
        ];
        more.extend(self.more.iter().cloned());
        let (run, command_line) = (self.at("run"), self.at("cmdline"));
        let bench = loops::Bench { disks: vec![&self.disk], run, command_line, more };
        let mut command = bench.command(PROGRAM)?;
        command.args(["--esp", "/esp"]).args(arguments).stdin(Stdio::null());
        Ok(Updating { world: self, child: command.spawn().context("cannot start bwrap")? })
    }

    pub(super) fn state(&self) -> State {
        let text = fs::read_to_string(self.at("run/trilith-update/state.yaml"));
        text.ok().and_then(|text| State::parse(&text).ok()).unwrap_or_default()
    }

    pub(super) fn labels(&self) -> Result<Vec<String>> {
        let device = format!("/dev/{}", self.disk.name());
        let table = run(in_tools("sfdisk", &[])?.args(["--json", &device]))?;
        let table: serde_json::Value = serde_json::from_str(&table)?;
        let parts = table["partitiontable"]["partitions"].as_array().context("no partitions")?;
        Ok(parts.iter().filter_map(|part| Some(part["name"].as_str()?.to_owned())).collect())
    }

    /// Checks that slot B contains 1.0-2, that its UKI is staged, and that nothing else has changed.
    pub(super) fn is_staged(&self) -> Result<()> {
        let labels = self.labels()?;
        let expected = ["trilith_1.0-1", "trilith_1.0-1", "trilith_1.0-2", "trilith_1.0-2"];
        ensure!(labels[1..5] == expected, "{labels:?}");
        for (number, ending) in [(4, "root"), (5, "verity")] {
            let there = self.begins_with(number, &fs::read(self.next.path(ending))?)?;
            ensure!(there, "partition {number}");
        }
        let uki = self.operator.whole(&self.operator.manifest("1.0-2")?.uki)?;
        ensure!(fs::read(self.at("esp/trilith/staged/trilith_1.0-2.efi"))? == uki, "the system");
        self.boots(&["trilith-6.12.0-0123.efi"])
    }

    /// Checks that the boot loader sees exactly these UKIs.
    pub(super) fn boots(&self, names: &[&str]) -> Result<()> {
        let found = fs::read_dir(self.at("esp/EFI/Linux"))?;
        let mut found: Vec<String> =
            found.filter_map(|it| it.ok()?.file_name().into_string().ok()).collect();
        found.sort();
        ensure!(found == names, "{found:?}");
        Ok(())
    }

    /// Whether each path has the boot loader of 1.0-2 (`true`) or the old one.
    pub(super) fn loaders(&self) -> Result<[bool; 2]> {
        let next = self.operator.manifest("1.0-2")?.loader.target;
        let next = fs::read(self.operator.target(&next)?)?;
        let [first, second] = LOADERS.map(|place| fs::read(self.at("esp").join(place)));
        let is_next = |found: Vec<u8>| {
            ensure!(found == next || found == OLD_LOADER, "another boot loader");
            Ok(found == next)
        };
        Ok([is_next(first?)?, is_next(second?)?])
    }

    pub(super) fn begins_with(&self, number: u32, content: &[u8]) -> Result<bool> {
        let mut bytes = vec![0; content.len()];
        fs::File::open(self.disk.partition(number))?.read_exact_at(&mut bytes, 0)?;
        Ok(bytes == content)
    }

    /// Frees slot B, fills it with other data, and removes the staged UKI and all recorded progress.
    pub(super) fn reset(&self) -> Result<()> {
        let device = format!("/dev/{}", self.disk.name());
        for number in ["4", "5"] {
            let uuid = uuid::Uuid::new_v4().to_string();
            for (what, value) in [("--part-label", "_empty"), ("--part-uuid", &uuid)] {
                let mut sfdisk = in_tools("sfdisk", &[])?;
                sfdisk.args(["--no-reread", "--no-tell-kernel", what, &device, number, value]);
                run(&mut sfdisk)?;
            }
        }
        for number in [4, 5] {
            let file = fs::OpenOptions::new().write(true).open(self.disk.partition(number))?;
            file.write_all_at(&vec![0x55; 32 << 20], 0)?;
        }
        fs::remove_dir_all(self.at("var"))?;
        fs::create_dir_all(self.at("var"))?;
        let _ = fs::remove_dir_all(self.at("esp/trilith"));
        Ok(())
    }

    /// Overwrites the middle of the root in slot A.
    pub(super) fn damage_running_root(&self) -> Result<()> {
        let file = fs::OpenOptions::new().write(true).open(self.disk.partition(2))?;
        Ok(file.write_all_at(&vec![0x55; 4 << 20], 4 << 20)?)
    }

    /// Frees slot B, but keeps the record of the accepted metadata.
    pub(super) fn reset_release(&self) -> Result<()> {
        let kept = self.at("kept");
        let _ = fs::remove_dir_all(&kept);
        fs::rename(self.at("var"), &kept)?;
        fs::create_dir_all(self.at("var"))?;
        self.reset()?;
        fs::remove_dir_all(self.at("var"))?;
        Ok(fs::rename(kept, self.at("var"))?)
    }

    /// Removes the targets of 1.0-2 whose names contain one of these texts, so the updater must use another way.
    pub(super) fn lose(&self, words: &[&str]) -> Result<()> {
        let is_one =
            |name: &str| name.contains("1.0-2") && words.iter().any(|it| name.contains(it));
        self.targets(is_one)?.iter().try_for_each(|path| Ok(fs::remove_file(path)?))
    }

    /// Flips a bit at this number of places in each target whose name contains this text.
    pub(super) fn change(&self, word: &str, places: usize) -> Result<()> {
        for path in self.targets(|name| name.contains(word))? {
            let mut content = fs::read(&path)?;
            for place in 1..=places {
                let at = content.len() * place / (places + 1);
                content[at] ^= 1;
            }
            fs::write(path, content)?;
        }
        Ok(())
    }

    fn targets(&self, is_one: impl Fn(&str) -> bool) -> Result<Vec<PathBuf>> {
        let entries = fs::read_dir(self.operator.at("releases/targets"))?;
        let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
        let named = |path: &PathBuf| path.file_name()?.to_str().map(&is_one);
        Ok(paths.filter(|path| named(path).unwrap_or_default()).collect())
    }

    /// Downloads from a server that stalls after this number of bytes, and then kills the updater.
    pub(super) fn cut(&self, bytes: u64) -> Result<()> {
        self.web.allow(Some(bytes));
        let killed = self.update(&[])?;
        self.web.wait_silent(LIMIT)?;
        drop(killed);
        self.web.allow(None);
        Ok(())
    }

    /// Downloads from a server that stalls repeatedly, and kills the updater each time. Returns the number of bytes
    /// sent.
    pub(super) fn cut_and_fetched(&self, steps: u64) -> Result<u64> {
        self.web.take_sent();
        for _ in 0..4 {
            self.cut(steps)?;
        }
        self.update(&[])?.wait(STAGED)?;
        self.is_staged()?;
        Ok(self.web.take_sent())
    }
}

/// The running updater, which is killed on drop.
pub(super) struct Updating<'a> {
    world: &'a World,
    child: Child,
}

impl Updating<'_> {
    /// Waits until the updater's state contains this text.
    pub(super) fn wait(mut self, words: &str) -> Result<State> {
        self.until(words)
    }

    pub(super) fn until(&mut self, words: &str) -> Result<State> {
        // An updater reports a staged release already before it has queried the source.
        let is_final = |state: &State| words != STAGED || state.fetched > 0;
        self.until_so(words, |state| {
            is_final(state) && state.lines().iter().any(|line| line.contains(words))
        })
    }

    /// Waits until the updater's state, formatted for people, contains this text.
    pub(super) fn until_so(
        &mut self,
        words: &str,
        is_so: impl Fn(&State) -> bool,
    ) -> Result<State> {
        let begin = Instant::now();
        loop {
            let state = self.world.state();
            if is_so(&state) {
                return Ok(state);
            }
            if let Some(status) = self.child.try_wait()? {
                bail!("trilith-update: {status}");
            }
            ensure!(begin.elapsed() < LIMIT, "{words:?} is not said, but: {:?}", state.lines());
            self.world.disk.look(6);
            // Pauses between polls, because the updater needs both CPU cores.
            std::thread::sleep(LOOK);
        }
    }

    /// Sends a signal to the updater itself, and not to bwrap(1).
    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        let id = *self.inside().first().context("it does not run")?;
        Ok(kill(Pid::from_raw(id), signal)?)
    }

    /// The updater's peak memory in KiB.
    pub(super) fn peak(&self) -> Result<u64> {
        self.memory("VmHWM:")
    }

    /// The peak without the pages of the updater's program, which the kernel can reclaim.
    pub(super) fn peak_of_data(&self) -> Result<u64> {
        Ok(self.peak()? - self.memory("RssFile:")?)
    }

    fn memory(&self, key: &str) -> Result<u64> {
        let id = *self.inside().first().context("it does not run")?;
        let status = fs::read_to_string(format!("/proc/{id}/status"))?;
        let line = status.lines().find_map(|line| line.strip_prefix(key));
        let number = line.and_then(|line| line.split_whitespace().next());
        Ok(number.with_context(|| format!("no {key}"))?.parse()?)
    }

    /// The process IDs of the updater and of its children. Below bwrap(1), each process is the child of the previous
    /// one.
    fn inside(&self) -> Vec<i32> {
        let child = |id: &i32| {
            let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).ok()?;
            children.split_whitespace().next()?.parse().ok()
        };
        let bwrap = i32::try_from(self.child.id()).unwrap_or_default();
        std::iter::successors(Some(bwrap), child).skip(1).collect()
    }
}

impl Drop for Updating<'_> {
    fn drop(&mut self) {
        // bwrap does not always kill the program in it.
        for id in self.inside() {
            let _gone = kill(Pid::from_raw(id), Signal::SIGKILL);
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
