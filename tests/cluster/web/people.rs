//! Tests the ways in which people sign in, under a name with a certificate from the site's authority.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use trilith_tests::api::{COUNTER, prepare, trilith};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::oidc::Provider;
use trilith_tests::quorums::{PATIENCE, start};
use trilith_tests::scenarios::Scenarios;
use trilith_types::yaml;

use super::add_steps;

const NAME: &str = "cloud.lab.example.net";
const URL: &str = "https://cloud.lab.example.net";

/// Creates the site's authority, its certificate for the name `$0`, and a hosts file with that name.
const SITE: &str = r#"
new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 90'
$new -subj /CN=Site -keyout site.key -out site.crt
$new -subj /CN=cloud -CA site.crt -CAkey site.key -keyout cloud.key -out cloud.crt \
    -addext basicConstraints=CA:FALSE -addext "subjectAltName=DNS:$0"
printf '127.0.0.1 localhost\n10.30.0.250 %s\n' "$0" >hosts
"#;

#[test]
fn people_sign_in_with_two_browsers_and_the_command_line() -> Result<()> {
    let cluster = artifact::repository().join("tests/cluster/web/people/cluster.yaml");
    let lab = Lab::tied(&Spec { cluster, ..Spec::sample()? })?;
    let folder = lab.scratch()?;
    let at = folder.path();
    run(Command::new("sh").args(["-ec", SITE, NAME]).current_dir(at))?;
    let certificate = json!({"file": at.join("cloud.crt"), "key_file": at.join("cloud.key")});
    let api = yaml::to_value(json!({"name": NAME, "certificate": certificate}))?;
    lab.cluster().edit(|file| file["api"] = api)?;
    let _provider = Provider::start(&lab, NAME)?;
    lab.deliver()?;
    start(&lab, &lab.names())?;
    prepare(&lab)?;
    trilith(&lab, &format!("vm create web1 {COUNTER}"))?;
    lab.node("n1")?.until("the name has the site's certificate", PATIENCE, || {
        let mut curl = at_site(&lab, at);
        run(curl.args(["curl", "-fsS", "-m", "10", URL, "--cacert"]).arg(at.join("site.crt")))
    })?;

    let mut all = Scenarios::start();
    for browser in ["chromium", "firefox"] {
        all.check(browser, people_sign_in(&lab, at, browser));
    }
    all.check("trilith user", an_operator_manages_a_user(&lab));
    all.check("records", the_hypervisor_reads_only_encrypted_credentials(&lab, at));
    all.check("key", the_hypervisor_lacks_their_key(&lab));
    all.finish()
}

/// A command that runs its arguments on a computer of the site, where the name resolves.
fn at_site(lab: &Lab, at: &Path) -> Command {
    let mut command = lab.outside("unshare");
    command.args(["--mount", "sh", "-ec", r#"mount --bind "$0" /etc/hosts; exec "$@""#]);
    command.arg(at.join("hosts")).env("no_proxy", "*").env("XDG_CONFIG_HOME", at);
    command
}

fn people_sign_in(lab: &Lab, at: &Path, browser: &str) -> Result<()> {
    let mut node = at_site(lab, at);
    add_steps(node.arg("node"), lab, "people")?;
    node.env("TRILITH_WEB_BROWSER", browser).env("TRILITH_WEB_FOLDER", at);
    node.env("TRILITH_WEB_AUTHORITY", at.join("site.crt"));
    ensure!(
        node.status()?.success(),
        "agent/web/tests/people.js has failed; the API has logged:\n{}",
        lab.node("n1")?.shell("journalctl --unit trilith-api --lines 20 --output cat")?
    );
    Ok(())
}

fn an_operator_manages_a_user(lab: &Lab) -> Result<()> {
    trilith(lab, "user set firefox-owner --role viewer --yes")?;
    let list = trilith(lab, "user list")?;
    ensure!(list.lines().any(|it| it.contains("firefox-owner") && it.contains("viewer")), "{list}");
    for verb in ["sign-out", "reset", "delete"] {
        trilith(lab, &format!("user {verb} firefox-owner --yes"))?;
    }
    let list = trilith(lab, "user list")?;
    ensure!(!list.contains("firefox-owner"), "{list}");
    Ok(())
}

fn the_hypervisor_reads_only_encrypted_credentials(lab: &Lab, at: &Path) -> Result<()> {
    let mut python = lab.node("n2")?.command("python3")?;
    let records = run(python.args(["-c", include_str!("people/records.py")]))?;
    let user = records.lines().find(|line| line.contains("/users/chromium-owner "));
    let user = user.with_context(|| format!("the user is missing:\n{records}"))?;
    ensure!(user.contains(r#""credentials":""#) && !user.contains(r#"digest""#), "{user}");
    let journal = lab.node("n1")?.shell("journalctl --unit trilith-api --output cat")?;
    // The browsers have written their credentials, invitations and cookies into this file.
    for secret in fs::read_to_string(at.join("secrets"))?.lines() {
        ensure!(!records.contains(secret), "the records contain {secret}");
        ensure!(!journal.contains(secret), "the journal contains {secret}");
    }
    Ok(())
}

fn the_hypervisor_lacks_their_key(lab: &Lab) -> Result<()> {
    let read = |name: &str| lab.node(name)?.shell("cat /run/trilith/api/settings.json");
    let settings: Value = serde_json::from_str(&read("n1")?)?;
    let key = settings["sealer"]["key"].as_str().context("the coordinator has no key")?;
    ensure!(!read("n2")?.contains(key), "the settings of the hypervisor have the key");
    ensure!(lab.cluster().bundle(1)?.contains(key), "the bundle of the coordinator lacks the key");
    ensure!(!lab.cluster().bundle(2)?.contains(key), "the bundle of the hypervisor has the key");
    Ok(())
}
