//! Tests the certificate for `api.name` with Pebble and two Knots. Pebble asks the secondary, which gets no notifications.

use std::fs::{self, File};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tempfile::TempDir;
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::failover::quick_cluster;
use trilith_tests::lab::{Container, Lab};
use trilith_tests::program::Program;
use trilith_tests::quorums::PATIENCE;
use trilith_types::yaml;

use super::dns::{KEY, inner, status, status_has, tool};
use super::power::apply;
use super::{LIKE, trilith, vm};

const KNOT: &str = "
server:
  listen: ADDRESS@53
  rundir: FOLDER/ADDRESS
log:
  - target: stderr
    any: info
database:
  storage: FOLDER/ADDRESS
key:
  - id: acme
    algorithm: hmac-sha256
    secret: KEY
remote:
  - id: primary
    address: 10.30.0.254
    key: acme
acl:
  - id: acme
    key: acme
    action: [update, transfer]
zone:
  - domain: site.test
    file: FOLDER/zone
    zonefile-sync: -1
    acl: acme
";
/// The secondary refreshes every 20 s. `alpn` is all coordinators, and `cloud` the floating address, with a
/// CNAME for its challenge.
const ZONE: &str = "
@ 60 SOA ns1 root 1 20 5 600 1
@ 60 NS ns1
@ 60 NS ns2
ns1 60 A 10.30.0.254
ns2 60 A 10.30.0.53
alpn 60 A 10.30.0.1
alpn 60 A 10.30.0.2
alpn 60 A 10.30.0.3
cloud 60 A 10.30.0.250
_acme-challenge.cloud 60 CNAME _cloud.acme
";
/// A renewal is due after 80 s.
const PEBBLE: &str = r#"{"pebble": {
  "listenAddress": "10.30.0.254:14000", "managementListenAddress": "10.30.0.254:15000",
  "certificate": "pebble.pem", "privateKey": "pebble.key", "tlsPort": 443, "certificateValidityPeriod": 120
}}"#;
/// Adds the address of the secondary, and creates the certificate of Pebble's own listeners.
const PREPARE: &str = "
ip address add 10.30.0.53/32 dev lo
new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc'
$new -subj /CN=site -keyout site.key -out site.pem
$new -subj /CN=pebble -keyout pebble.key -out pebble.pem -CA site.pem -CAkey site.key \
  -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:10.30.0.254
";
const LOG: &str = "journalctl --unit trilith-api | grep -iE 'acme|certificate for' || true";
/// Restarts the API, which can then open no connection to ZooKeeper or to Pebble.
const ISOLATE: &str = "nft 'add table inet test; add chain inet test out { type filter hook output priority 0; }; \
    add rule inet test out meta skuid \"trilith-api\" tcp flags & (syn | ack) == syn drop' && systemctl restart trilith-api";
const ROOT: &str =
    "curl -fsS --noproxy '*' --cacert site.pem -o root.pem https://10.30.0.254:15000/roots/0";

struct Site<'a> {
    lab: &'a Lab,
    folder: TempDir,
}

#[test]
fn certificates_are_issued_and_the_next_primary_renews_them() -> Result<()> {
    let lab = &quick_cluster()?;
    let site = Site { lab, folder: TempDir::new_in(artifact::target().join("guests/knot"))? };
    let _servers = site.start()?;
    lab.cluster().edit(|file| file["alerts"]["wait"] = "10s".into())?;

    site.configure("alpn", None)?;
    site.certificate("alpn", "")?;

    lab.cluster().rotate("peer-key")?;
    site.configure("cloud", Some("unknown"))?;
    lab.node("n4")?.until("an alert names the cause", PATIENCE, || {
        let alerts = trilith(lab, "alert list --json")?;
        ensure!(alerts.contains("254: the server refuses"), "{alerts}\n{}", status(lab)?);
        Ok(())
    })?;
    site.configure("cloud", Some("acme"))?;
    site.certificate("cloud", "")?;
    status_has(lab, "cloud.site.test", false)?;
    let question = ["@10.30.0.254", "+short", "_cloud.acme.site.test", "TXT"];
    let left = run(tool(lab, "/usr/bin/dig").args(question))?;
    ensure!(left.trim().is_empty(), "a TXT record is left: {left}");
    site.a_console_is_passed_on()?;

    let primary = lab.nodes().find(|it| it.shell("ip address | grep -F 10.30.0.250/").is_ok());
    let primary = primary.context("no node has the floating address")?;
    primary.shell(ISOLATE)?;
    let (mut log, first) = (primary.shell(LOG)?, site.certificate("cloud", "")?);
    lab.kill(primary.name())?;
    site.certificate("cloud", &first)?;
    log.push_str(&site.log()?);
    let lines = ["created the ACME account", "deactivating the former", "cannot deactivate"];
    ensure!(lines.map(|it| log.matches(it).count()) == [2, 1, 0], "{log}");
    ensure!(!log.contains("urn:ietf:params:acme:error") && !log.contains("has not shown"), "{log}");
    Ok(())
}

impl Site<'_> {
    fn command(&self, program: &str) -> Command {
        let mut command = self.lab.outside(program);
        command.current_dir(self.folder.path());
        command
    }

    fn shell(&self, script: &str) -> Result<String> {
        run(self.command("sh").args(["-ec", script]))
    }

    fn start(&self) -> Result<[Program; 3]> {
        for (name, text) in [("zone", ZONE), ("pebble.json", PEBBLE), ("key", KEY)] {
            fs::write(self.folder.path().join(name), text)?;
        }
        self.shell(PREPARE)?;
        let primary = self.knot("10.30.0.254", "")?;
        let secondary = self.knot("10.30.0.53", "    master: primary\n")?;
        let mut command = self.command("env");
        // Without these, Pebble delays, refuses and skips steps at random.
        command.args(["PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0"]);
        command.arg(artifact::target().join("guests/pebble/usr/bin/pebble"));
        command.args(["-config", "pebble.json", "-dnsserver", "10.30.0.53:53"]);
        let pebble = Program::start(&mut command)?;
        self.lab.node("n4")?.until("Pebble answers", PATIENCE, || self.shell(ROOT))?;
        Ok([primary, secondary, pebble])
    }

    fn knot(&self, address: &str, more: &str) -> Result<Program> {
        let (own, folder) = (self.folder.path().join(address), inner(&self.folder));
        let text = KNOT.replace("ADDRESS", address).replace("KEY", KEY).replace("FOLDER", &folder);
        fs::create_dir(&own)?;
        fs::write(own.join("knot.conf"), text + more)?;
        let config = format!("{folder}/{address}/knot.conf");
        let knot = Program::start(tool(self.lab, "/usr/sbin/knotd").arg("-c").arg(config))?;
        knot.until("server started")?;
        Ok(knot)
    }

    /// Applies the section `api`. With the name of a key, the challenge is DNS-01.
    fn configure(&self, host: &str, key: Option<&str>) -> Result<()> {
        let mut acme = json!({
            "directory": "https://10.30.0.254:14000/dir",
            "authority": fs::read_to_string(self.folder.path().join("site.pem"))?,
            "contact": "ops@site.test",
        });
        if let Some(key) = key {
            acme["dns"] =
                json!({"server": "10.30.0.254", "zone": "site.test", "key": key, "secret": "dns"});
            acme["dns"]["cname"] = "_cloud.acme.site.test".into();
        }
        let api = yaml::to_value(json!({"name": format!("{host}.site.test"), "acme": acme}))?;
        self.lab.cluster().edit(|file| file["api"] = api)?;
        if key.is_some() {
            let secret = File::open(self.folder.path().join("key"))?;
            run(self.lab.cluster().set_secret("dns")?.stdin(secret))?;
        }
        apply(self.lab).map(drop)
    }

    /// The lines about certificates of all running nodes.
    fn log(&self) -> Result<String> {
        self.lab.nodes().filter(Container::is_on).map(|it| it.shell(LOG)).collect()
    }

    /// Waits until the floating address has a valid certificate other than `former`, and returns it.
    fn certificate(&self, host: &str, former: &str) -> Result<String> {
        let script = format!("{} -msg </dev/null", client(host, "10.30.0.250"));
        let found =
            self.lab.node("n4")?.until(&format!("{host} has a certificate"), PATIENCE, || {
                let text = self.shell(&script)?;
                ensure!(!text.contains("CertificateRequest"), "a client certificate is requested");
                let pem = text.split("CERTIFICATE-----").nth(1).context("openssl shows none")?;
                ensure!(pem != former, "it is the former one");
                Ok(pem.to_owned())
            });
        found.with_context(|| self.log().unwrap_or_default())
    }

    fn a_console_is_passed_on(&self) -> Result<()> {
        let (lab, file) = (self.lab, self.folder.path().join("token"));
        trilith(lab, &format!("token create acme --role user --yes --output {}", file.display()))?;
        trilith(lab, &format!("vm create far {LIKE}"))?;
        let is_on_first = vm(lab, "far")?.node.is_some_and(|it| it.as_str() == "n1");
        let client = client("cloud", if is_on_first { "10.30.0.2" } else { "10.30.0.1" });
        let text = self.shell(&format!(
            "printf '%s\\r\\n' 'GET /v1/vms/far/console HTTP/1.1' 'Host: cloud.site.test' \
             \"Authorization: Bearer $(head -n 1 token)\" 'Connection: upgrade' 'Upgrade: trilith-console' '' \
             | {client} -quiet | sed /alive/q"
        ))?;
        ensure!(text.starts_with("HTTP/1.1 101") && text.contains("alive"), "{text}");
        Ok(())
    }
}

/// The command for a connection that trusts only Pebble.
fn client(host: &str, address: &str) -> String {
    format!(
        "timeout 15 openssl s_client -connect {address}:443 -servername {host}.site.test \
         -verify_hostname {host}.site.test -CAfile root.pem -verify_return_error"
    )
}
