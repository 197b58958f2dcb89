//! Runs the commands of `docs/tutorial.md` in their order, and compares their output with the page.
//!
//! The lab has the page's cluster file, in its own subnet and with its own disks. Options answer the questions that a
//! reader gets. The test goes on after a difference, so one run prints the real output of all commands.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use tempfile::NamedTempFile;
use trilith_cluster::backups::Backup;
use trilith_tests::api::{prepare, trilith};
use trilith_tests::command::{attempt, run};
use trilith_tests::failover::runs_elsewhere;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, start, within};
use trilith_tests::receivers::{PASSWORD, Receivers};
use trilith_tests::scenarios::Scenarios;
use trilith_tests::{artifact, counter};
use trilith_types::yaml::{self, Value};

use crate::vms::{node, vm};
use page::Page;

mod page; // the commands and outputs on the page

/// The disk of hv1 that replaces the NFS share, which containers cannot mount.
const DISK: &str = "/dev/disk/by-label/backups";
/// The mail server of [`Receivers`].
const MAIL_SERVER: &str = "10.30.0.249:587";
/// The URL of the dead man's switch in the lab.
const HEARTBEAT: &str = "http://10.30.0.249/heartbeat";
/// The option that decrypts the lab's secrets file.
const IDENTITY: &str = "--identity identity";

/// A person who follows the page.
struct Reader<'a> {
    lab: &'a Lab,
    page: Page,
    all: Scenarios,
    /// The folder that replaces `/root`.
    home: &'a Path,
    /// The working directory of the commands.
    folder: PathBuf,
}

#[test]
fn the_commands_print_what_the_page_shows() -> Result<()> {
    let page = Page::read()?;
    let [main_parts, additions] = page.yaml.as_slice() else {
        bail!("the test knows two YAML blocks, not {}", page.yaml.len());
    };
    let file = with_all_nodes(main_parts)?;
    let additions = additions.clone();
    let lab = create_lab(&file)?;
    let home = lab.scratch()?;
    let folder = home.path().to_owned();
    let mut reader = Reader { lab: &lab, page, all: Scenarios::start(), home: home.path(), folder };
    reader.create_the_folder(&file)?;
    reader.install()?;
    reader.start_a_vm()?;
    let receivers = reader.add_backups_and_alerts(&additions)?;
    reader.let_a_node_fail(&receivers)?;
    reader.page.finish()?;
    reader.all.finish()
}

/// The page's cluster file, with hv2 and hv3 in the form of hv1.
fn with_all_nodes(main_parts: &Value) -> Result<Value> {
    let mut nodes = Vec::new();
    for id in 1..=3_u8 {
        let mac = format!("52:54:00:30:0{id}:00");
        let mut node = main_parts["nodes"][0].clone();
        node["id"] = id.into();
        node["name"] = format!("hv{id}").into();
        node["match"] = yaml::from_str(&format!("{{mac: ['{mac}'], serial: S{id}}}"))?;
        node["links"]["lan"]["nic"]["mac"] = mac.into();
        node["system_disk"]["serial"] = format!("S{id}A").into();
        nodes.push(node);
    }
    let mut file = main_parts.clone();
    file["nodes"] = Value::Sequence(nodes);
    Ok(file)
}

/// Creates a lab from the page's cluster file. It has the target for backups already, because it creates disks only now.
fn create_lab(file: &Value) -> Result<Lab> {
    let text = yaml::to_string(file)?.replace("192.168.10.", "10.30.0.");
    let mut file: Value = yaml::from_str(&text)?;
    for node in file["nodes"].as_sequence_mut().context("the file has no nodes")? {
        let keys = node.as_mapping_mut().context("a node has no keys")?;
        keys.remove("match");
        keys.remove("system_disk");
        node["osds"] = yaml::from_str(
            "[{disk: {id: lab-osd0}, class: ssd}, {disk: {id: lab-osd1}, class: ssd}]",
        )?;
    }
    file["backups"]["targets"]["nas"] = target()?;
    let path = NamedTempFile::new()?;
    fs::write(&path, yaml::to_string(&file)?)?;
    Lab::tied(&Spec { cluster: path.path().to_owned(), declines: false, ..Spec::sample()? })
}

fn target() -> Result<Value> {
    Ok(yaml::from_str(&format!("{{disk: {DISK}, node: 1}}"))?)
}

/// Replaces the top-level keys of a cluster file by those of a block on the page.
fn replace_sections(file: &mut Value, block: &Value) {
    for (key, section) in block.as_mapping().into_iter().flatten() {
        file[key] = section.clone();
    }
}

/// Waits until the page's recipient has a mail with this text.
fn wait_for_mail(receivers: &Receivers, text: &str) -> Result<()> {
    within(PATIENCE, || {
        let mails = receivers.lines("ops");
        ensure!(mails.iter().any(|mail| mail.contains(text)), "no mail has {text:?}: {mails:?}");
        Ok(())
    })
}

impl Reader<'_> {
    fn create_the_folder(&mut self, file: &Value) -> Result<()> {
        fs::create_dir(self.home.join(".ssh"))?;
        let key = self.lab.cluster().key().with_extension("pub");
        fs::copy(key, self.home.join(".ssh/id_ed25519.pub"))?;
        fs::write(self.home.join("passphrase"), "a long passphrase for the attic\n")?;
        self.enter("trilith cluster init", "--passphrase-file passphrase")?;
        self.folder = self.home.join("attic");
        let path = self.folder.join("cluster.yaml");
        let mut edited: Value = yaml::from_str(&fs::read_to_string(&path)?)?;
        replace_sections(&mut edited, file);
        fs::write(path, yaml::to_string(&edited)?)?;
        self.enter("trilith config check", "")
    }

    /// Boots the containers instead of the first `trilith apply`, because they cannot be installed.
    fn install(&mut self) -> Result<()> {
        self.page.take("trilith apply")?;
        start(self.lab, &self.lab.names())?;
        self.all.require("the cluster forms", prepare(self.lab))?;
        fs::remove_file(self.lab.cluster().operator())?;
        self.folder = self.lab.cluster().file().with_file_name("");
        self.enter("trilith cluster operator", IDENTITY)
    }

    /// Starts a small VM with the counting boot sector, and brings it to the node that the page shows.
    fn start_a_vm(&mut self) -> Result<()> {
        fs::write(self.folder.join("counter.raw"), counter::disk())?;
        let convert = "convert -f raw -O qcow2 counter.raw counter.qcow2";
        run(Command::new("qemu-img").args(convert.split(' ')).current_dir(&self.folder))?;
        // The lab has no access to the Internet, so the image comes from a file.
        self.enter("trilith image add", "counter.qcow2")?;
        self.enter("trilith vm create", "--cpus 1 --memory 16MiB --disk 16MiB --firmware bios")?;
        if node(self.lab, &vm(self.lab, "web1")?)?.name() != "hv3" {
            trilith(self.lab, "vm move web1 --to hv3")?;
        }
        Ok(())
    }

    fn add_backups_and_alerts(&mut self, additions: &Value) -> Result<Receivers> {
        self.lab.node("hv1")?.shell(&format!("mkfs.ext4 -q -L backups {DISK} 3G"))?;
        let receivers = Receivers::start(self.lab, "1m")?;
        receivers.be_trusted(self.lab)?;
        let mut additions = additions.clone();
        additions["backups"]["targets"]["nas"] = target()?;
        additions["alerts"]["receivers"]["ops"]["mail"]["server"] = MAIL_SERVER.into();
        self.lab.cluster().edit(|file| replace_sections(file, &additions))?;
        fs::write(self.folder.join("account"), format!("cloud:{PASSWORD}"))?;
        self.enter("trilith cluster secrets set", &format!("{IDENTITY} <account"))?;
        fs::write(self.folder.join("url"), HEARTBEAT)?;
        self.enter("trilith cluster secrets set heartbeat-url", &format!("{IDENTITY} <url"))?;
        self.enter("trilith apply", &format!("{IDENTITY} --yes"))?;
        self.enter("trilith alert test", "")?;
        self.all.check("a mail arrives", wait_for_mail(&receivers, "attic"));
        let lab = self.lab;
        let backed_up = within(PATIENCE, || {
            let list = trilith(lab, "backup list web1 --json")?;
            ensure!(!serde_json::from_str::<Vec<Backup>>(&list)?.is_empty(), "web1 has no backup");
            Ok(())
        });
        self.all.check("the new schedule runs at once", backed_up);
        self.enter("trilith backup jobs", "")?;
        self.enter("trilith backup restore", "")?;
        self.enter("trilith vm delete", "--yes")?;
        self.repeat_status()?;
        Ok(receivers)
    }

    fn let_a_node_fail(&mut self, receivers: &Receivers) -> Result<()> {
        let web1 = vm(self.lab, "web1")?;
        let since = Instant::now();
        self.lab.kill("hv3")?;
        self.all.check("the VM starts elsewhere", runs_elsewhere(self.lab, &web1, "hv3", since));
        self.all.check("an alert arrives", wait_for_mail(receivers, "hv3 does not answer"));
        self.repeat_status()
    }

    /// Runs the next command of the page with further options. It must succeed, and print what the page shows.
    fn enter(&mut self, start: &str, options: &str) -> Result<()> {
        let example = self.page.take(start)?;
        let result = self.shell(&format!("{} {options}", example.line));
        let result = result.and_then(|(has_succeeded, printed)| {
            println!("$ {}\n{printed}", example.line);
            ensure!(has_succeeded, "the command has failed: {printed}");
            example.compare(&printed)
        });
        self.all.check(&example.line, result);
        Ok(())
    }

    /// Repeats the next command, `trilith status`, until it prints what the page shows. A problem is no failure here.
    fn repeat_status(&mut self) -> Result<()> {
        let example = self.page.take("trilith status")?;
        let result = within(PATIENCE / 2, || example.compare(&self.shell(&example.line)?.1));
        self.all.check(&example.line, result);
        Ok(())
    }

    /// Runs a command line in the lab's network. Returns whether it has succeeded, and its output as a terminal shows it.
    fn shell(&self, line: &str) -> Result<(bool, String)> {
        let home = self.home.display().to_string();
        let words = line.strip_prefix("trilith ").context("the test runs only `trilith`")?;
        let script = format!("exec \"$0\" {} 2>&1", words.replace("/root", &home));
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).arg(artifact::program("trilith")?).current_dir(&self.folder);
        shell.env("HOME", self.home).env("XDG_CONFIG_HOME", self.home);
        shell.env_remove("SUDO_USER").env_remove("TRILITH_LOGIN");
        let (has_succeeded, printed) = self.lab.inside(|| attempt(&mut shell))?;
        Ok((has_succeeded, printed.replace(&home, "/root")))
    }
}
