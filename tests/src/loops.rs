//! Loop devices, and programs of the tools tree that change disks on them. Those programs see no other disk of the
//! host.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::artifact;
use crate::command::{run, sh};
use crate::machine::{in_tools, in_tools_with};

/// A file as a loop device, which is detached on drop.
#[derive(Debug)]
pub struct Loop(String);

impl Loop {
    /// Creates the device with this sector size in bytes.
    pub fn new(file: &Path, sector: u32) -> Result<Self> {
        let sector = format!("--sector-size={sector}");
        let mut command = Command::new("losetup");
        command.args(["--find", "--show", "--partscan", &sector]).arg(file);
        let device = Self(run(&mut command)?.trim().trim_start_matches("/dev/").to_owned());
        device.look(3);
        Ok(device)
    }

    /// The kernel's name of the device, such as `loop0`.
    pub fn name(&self) -> &str {
        &self.0
    }

    /// The path of the device.
    pub fn path(&self) -> PathBuf {
        Path::new("/dev").join(&self.0)
    }

    /// The path of a partition's device.
    pub fn partition(&self, number: u32) -> String {
        format!("/dev/{}p{number}", self.0)
    }

    /// Makes the kernel read the partition table if one of the partitions 1 to `last` is missing: not every kernel
    /// reads a GPT by itself.
    pub fn look(&self, last: u32) {
        if (1..=last)
            .all(|number| Path::new(&format!("/sys/class/block/{}p{number}", self.0)).exists())
        {
            return;
        }
        // `partx` fails while the table is being written, so its result is ignored.
        let _ = sh(&format!("partx --update /dev/{}", self.0));
    }

    /// Writes the disk's entry of the udev database below `run`.
    pub fn tell(&self, run: &Path, serial: &str) -> Result<()> {
        let number = fs::read_to_string(format!("/sys/class/block/{}/dev", self.0))?;
        let folder = run.join("udev/data");
        fs::create_dir_all(&folder)?;
        let text = format!("E:ID_SERIAL_SHORT={serial}\n");
        Ok(fs::write(folder.join(format!("b{}", number.trim())), text)?)
    }

    /// Writes the partitions' entries of the udev database below `run`.
    pub fn tell_partitions(&self, run_folder: &Path) -> Result<()> {
        let device = format!("/dev/{}", self.0);
        let table = run(in_tools("sfdisk", &[])?.args(["--json", &device]))?;
        let table: serde_json::Value = serde_json::from_str(&table)?;
        let parts = table["partitiontable"]["partitions"].as_array().context("no partitions")?;
        let folder = run_folder.join("udev/data");
        fs::create_dir_all(&folder)?;
        for part in parts {
            let word = |key: &str| part[key].as_str().unwrap_or_default();
            let name = word("node").trim_start_matches("/dev/");
            let number = fs::read_to_string(format!("/sys/class/block/{name}/dev"))?;
            let (kind, uuid) = (word("type").to_lowercase(), word("uuid").to_lowercase());
            let text = format!(
                "E:ID_PART_ENTRY_DISK={}\nE:ID_PART_ENTRY_TYPE={kind}\nE:ID_PART_ENTRY_UUID={uuid}\n\
                 E:ID_PART_ENTRY_NAME={}\n",
                self.0,
                word("name")
            );
            fs::write(folder.join(format!("b{}", number.trim())), text)?;
        }
        Ok(())
    }
}

impl Drop for Loop {
    fn drop(&mut self) {
        // An error is ignored here; `losetup` shows a device that is left.
        let _ = sh(&format!("losetup --detach /dev/{}", self.0));
    }
}

/// A simulated host that has only some of the loop devices.
#[derive(Debug)]
pub struct Bench<'a> {
    /// The disks of the simulated host.
    pub disks: Vec<&'a Loop>,
    /// The /run of the simulated host.
    pub run: PathBuf,
    /// The file with the kernel command line of the simulated host.
    pub command_line: PathBuf,
    /// More files or folders of the real host, each with the path where the simulated host has it.
    pub more: Vec<(PathBuf, &'a str)>,
}

impl Bench<'_> {
    /// A program of the tools tree, or of `more`, on the simulated host.
    pub fn command(&self, program: &str) -> Result<Command> {
        let shown = |path: &Path| path.display().to_string();
        let mut more: Vec<String> =
            ["--cap-add", "ALL", "--tmpfs", "/sys", "--dir", "/var/tmp"].map(String::from).into();
        more.extend(libraries()?);
        let mut bind = |from: String, to: &str| more.extend(["--bind".into(), from, to.into()]);
        bind(shown(&self.run), "/run");
        bind(shown(&self.command_line), "/proc/cmdline");
        for (from, to) in &self.more {
            bind(shown(from), to);
        }
        for folder in ["/sys/dev", "/sys/devices", "/sys/block", "/sys/module"] {
            bind(folder.into(), folder);
        }
        for disk in &self.disks {
            let name = disk.name();
            bind(format!("/sys/devices/virtual/block/{name}"), &format!("/sys/disks/{name}"));
        }
        for disk in &self.disks {
            let name = disk.name();
            let (from, to) = (format!("/sys/disks/{name}"), format!("/sys/class/block/{name}"));
            more.extend(["--symlink".into(), from, to]);
        }
        in_tools_with(program, &[], &more)
    }
}

/// Arguments for bwrap(1) that mount /usr/lib of the tools tree, so that entries can be added to the folder.
fn libraries() -> Result<Vec<String>> {
    let mut arguments = vec!["--tmpfs".to_owned(), "/usr/lib".into()];
    for entry in fs::read_dir(artifact::tools()?.join("usr/lib"))? {
        let path = entry?.path();
        let to = Path::new("/usr/lib").join(path.file_name().context("no name")?);
        let (how, from) = match fs::read_link(&path) {
            Ok(target) => ("--symlink", target),
            Err(_) => ("--ro-bind", path),
        };
        arguments.extend([how.into(), from.display().to_string(), to.display().to_string()]);
    }
    Ok(arguments)
}
