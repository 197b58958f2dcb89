//! Tests the recovery code with the commands of an owner, and a folder as the target of backups.
#![expect(
    clippy::unwrap_used,
    reason = "a test ends by a panic; the exemption covers only #[test] functions"
)]

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use age::secrecy::ExposeSecret as _;
use tempfile::TempDir;
use trilith_config::bundle::Bundle;
use trilith_config::recovery::Kit;
use trilith_repository::{Folder, Meter, Repository};
use trilith_types::yaml::{self, Value};

/// A folder with two identities of age, `old` and `new`, and their recipients in `old.pub` and `new.pub`.
struct Owner(TempDir);

impl Owner {
    fn new() -> Self {
        let owner = Self(TempDir::new().unwrap());
        for name in ["old", "new"] {
            #[expect(deprecated, reason = "operators have X25519 keys")]
            let identity = age::x25519::Identity::generate();
            fs::write(owner.at(name), identity.to_string().expose_secret()).unwrap();
            fs::write(owner.at(&format!("{name}.pub")), identity.to_public().to_string()).unwrap();
        }
        owner
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs `trilith` with this input. Returns its output, or its messages if it fails.
    fn run(&self, line: &str, input: &str) -> Result<String, String> {
        fs::write(self.at("input"), input).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_trilith"));
        command.args(line.split(' ')).current_dir(&self.0).env("HOME", self.0.path());
        command.env_remove("SUDO_USER").stdin(File::open(self.at("input")).unwrap());
        let output = command.output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// The kit in the bundle of node 1.
    fn kit(&self, options: &str) -> Kit {
        let bundle = self.run(&format!("cluster bundle --node 1 {options}"), "").unwrap();
        Bundle::parse(&bundle).unwrap().secrets.recovery.unwrap()
    }

    /// Stores a kit in the folder `target`, like a coordinator.
    fn back_up(&self, kit: &Kit) {
        let store = Box::new(Folder(self.at("target")));
        Repository::open(store, "key", Meter::default()).unwrap().keep_kit(kit).unwrap();
    }

    /// The content of an encrypted file, without its recipients.
    fn decrypted(&self, path: &str, identity: &str) -> Value {
        let key = fs::read_to_string(self.at(identity)).unwrap();
        let identity: age::x25519::Identity = key.parse().unwrap();
        let text = age::decrypt(&identity, &fs::read(self.at(path)).unwrap()).unwrap();
        let mut content: Value = yaml::from_slice(&text).unwrap();
        assert_eq!(content["recipients"][0].as_str(), Some(&*identity.to_public().to_string()));
        content["recipients"] = Value::Null;
        content
    }
}

const OLD: &str = "--cluster attic/cluster.yaml --identity old";
const RECOVER: &str = "cluster recover --target target --output again";

#[test]
fn the_code_and_a_target_rebuild_the_whole_folder() {
    let owner = Owner::new();
    let code =
        owner.run("cluster init attic --output attic --recipients-file old.pub", "").unwrap();
    // The kit follows a new key, and keeps the offline keys after they have left the folder.
    owner.run("keys rotate root --yes --keys attic/signing --identity old", "").unwrap();
    fs::rename(owner.at("attic/signing/offline.age"), owner.at("offline.age")).unwrap();
    let kit = owner.kit(OLD);
    assert!(!kit.label.confirmed && owner.kit(OLD).label == kit.label);
    owner.back_up(&kit);

    let recover = format!("{RECOVER} --keep-lost-access --recipients-file new.pub");
    let other =
        owner.run("cluster init other --output other --recipients-file old.pub", "").unwrap();
    assert!(owner.run(&recover, &other).unwrap_err().contains("the code does not open this kit"));
    assert!(owner.run(&recover, &code[1..]).unwrap_err().contains("this one has 31"));
    assert!(!owner.at("again").exists());
    owner.run(&recover, &code.to_lowercase().replace('-', " ")).unwrap();
    assert!(owner.run(&recover, &code).unwrap_err().contains("is not overwritten"));

    for name in ["cluster.yaml", ".gitignore", "signing/db.pem", "signing/roots/2.root.json"] {
        let read = |folder: &str| fs::read(owner.at(folder).join(Path::new(name))).unwrap();
        assert_eq!(read("again"), read("attic"), "{name}");
    }
    for (old, new) in [("attic/signing/online.age", "online.age"), ("offline.age", "offline.age")] {
        let new = owner.decrypted(&format!("again/signing/{new}"), "new");
        assert_eq!(new, owner.decrypted(old, "old"));
    }
    let [old, new] = [("attic", "old"), ("again", "new")].map(|(folder, identity)| {
        let mut secrets = owner.decrypted(&format!("{folder}/secrets.age"), identity);
        secrets["named"]["trilith-recovery"] = Value::Null;
        secrets["named"]["trilith-edition"] = Value::Null;
        secrets["named"]["trilith-editions"] = Value::Null;
        secrets
    });
    assert!(old == new, "the secrets differ");
    assert!(owner.kit("--cluster again/cluster.yaml --identity new").label.confirmed);
}

#[test]
fn a_forgotten_passphrase_is_not_needed_for_any_file() {
    let owner = Owner::new();
    fs::write(owner.at("forgotten"), "correct horse").unwrap();
    let code =
        owner.run("cluster init attic --output attic --passphrase-file forgotten", "").unwrap();
    // The keys are in the kit from the first command on.
    fs::remove_dir_all(owner.at("attic/signing")).unwrap();
    let options = "--cluster attic/cluster.yaml --passphrase-file forgotten";
    let question =
        owner.run(&format!("cluster recovery-code --replace {options}"), "").unwrap_err();
    assert!(question.contains("will lack signing/offline.age, signing/online.age"), "{question}");
    owner.back_up(&owner.kit(options));
    owner.run(&format!("{RECOVER} --recipients-file new.pub"), &code).unwrap();
    for name in ["secrets.age", "signing/online.age", "signing/offline.age"] {
        assert!(owner.decrypted(&format!("again/{name}"), "new").is_mapping());
    }
}

#[test]
fn a_code_is_confirmed_by_typing_it_and_replaced_only_on_request() {
    let owner = Owner::new();
    fs::create_dir(owner.at("attic")).unwrap();
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/clusters/valid/homelab.yaml");
    fs::copy(sample, owner.at("attic/cluster.yaml")).unwrap();
    let init = "cluster secrets init attic/cluster.yaml --any-release --recipients-file old.pub";
    assert_eq!(owner.run(init, ""), Ok(String::new()));
    let run =
        |more: &str, input: &str| owner.run(&format!("cluster recovery-code {OLD}{more}"), input);
    let first = run("", "").unwrap();
    assert!(run("", "").unwrap_err().contains("cannot be shown again"));
    let second = run(" --replace --yes", "").unwrap();
    assert!(run(" --confirm", &first).unwrap_err().contains("not the code of this cluster"));
    run(" --confirm", &second).unwrap();
    assert!(owner.kit(OLD).label.confirmed);
}

#[test]
fn a_new_cluster_file_has_the_owners_ssh_key() {
    let owner = Owner::new();
    let key =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJTW7Ht/Tsv7+lDwTVReT0tU+U6Ln8vClxVbNtoNNjoc work: #1";
    fs::create_dir(owner.at(".ssh")).unwrap();
    fs::write(owner.at(".ssh/id_ed25519.pub"), key).unwrap();
    owner.run("cluster init attic --recipients-file old.pub", "").unwrap();
    let file: Value = yaml::from_slice(&fs::read(owner.at("cluster.yaml")).unwrap()).unwrap();
    assert_eq!(file["ssh"]["keys"][1].as_str(), Some(key));
}

#[test]
fn a_recovery_locks_the_lost_computer_out() {
    let owner = Owner::new();
    let [lost, new] = [
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJTW7Ht/Tsv7+lDwTVReT0tU+U6Ln8vClxVbNtoNNjoc lost",
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti new",
    ];
    fs::create_dir(owner.at(".ssh")).unwrap();
    fs::write(owner.at(".ssh/id_ed25519.pub"), lost).unwrap();
    let code =
        owner.run("cluster init attic --output attic --recipients-file old.pub", "").unwrap();
    owner.back_up(&owner.kit(OLD));
    fs::write(owner.at(".ssh/id_ed25519.pub"), new).unwrap();
    owner.run(&format!("{RECOVER} --recipients-file new.pub"), &code).unwrap();

    let read = |path: &str| fs::read_to_string(owner.at(path)).unwrap();
    let [exported, replaced] = [("attic", "old"), ("again", "new")].map(|(folder, identity)| {
        let secrets = owner.decrypted(&format!("{folder}/secrets.age"), identity);
        let key = ssh_key::PrivateKey::from_openssh(secrets["ssh_admin"].as_str().unwrap());
        key.unwrap().public_key().to_openssh().unwrap()
    });
    assert_ne!(exported, replaced);
    let expected = read("attic/cluster.yaml").replace(lost, new).replace(&exported, &replaced);
    assert_eq!(read("again/cluster.yaml"), expected);
    let secrets = owner.decrypted("again/secrets.age", "new");
    assert!(secrets["named"]["trilith-operator-authority-next"].is_string());
    // No node trusts the new authority yet.
    let rotate =
        "cluster rotate operator-authority --yes --cluster again/cluster.yaml --identity new";
    assert!(owner.run(rotate, "").unwrap_err().contains("a recovery is replacing"));
}
