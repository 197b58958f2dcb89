//! Receivers of alerts on the lab's upstream network: aiosmtpd, `snmptrapd`, and servers for webhooks and syslog.

use std::fs::{self, File};
use std::io::Write as _;

use anyhow::{Result, ensure};
use trilith_cluster::alerts::messages::{Event, Message, Notice};
use trilith_node::render::monitor::snmp_engine;
use trilith_types::yaml;

use crate::command::run;
use crate::lab::Lab;
use crate::quorums::{PATIENCE, within};
use crate::simulator::Simulator;

/// The password of the mail server and of SNMP.
pub const PASSWORD: &str = "a long: #password";
/// The receivers that [`Receivers::configure_all`] names.
pub const ALL: [&str; 9] = [
    "hook",
    "secret-hook",
    "mail",
    "mail-tls",
    "snmp-2",
    "snmp-3",
    "syslog-udp",
    "syslog-tcp",
    "syslog-tls",
];

const ADDRESS: &str = "10.30.0.249";
const FURTHER: &str = "
secret-hook: {webhook: {secret: hook}}
mail: {mail: {server: 'HOST:587', secret: mail, from: cloud@example.net, to: [mail@example.net]}}
mail-tls: {mail: {server: 'HOST:465', from: cloud@example.net, to: [mail-tls@example.net]}}
snmp-2: {snmp: {server: 'HOST:162', secret: snmp}}
snmp-3: {snmp: {server: 'HOST:162', secret: snmp, user: trilith}}
syslog-udp: {syslog: {address: 'HOST:514', protocol: syslog-udp}}
syslog-tcp: {syslog: {address: 'HOST:514', protocol: syslog-tcp}}
syslog-tls: {syslog: {address: 'HOST:6514'}}";

/// The running servers.
pub struct Receivers {
    servers: Simulator,
    traps: Simulator,
}

impl Receivers {
    /// Starts the servers, and writes the webhook `hook`, a heartbeat and this `alerts.wait` into the cluster file.
    pub fn start(lab: &Lab, wait: &str) -> Result<Self> {
        let command = format!(
            "exec 2>log; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=receivers -keyout key -out certificate \
             -addext subjectAltName=IP:{ADDRESS} -addext basicConstraints=CA:FALSE; exec /usr/bin/python3 servers.py {ADDRESS}"
        );
        let files = [("servers.py", include_str!("receivers/servers.py")), ("password", PASSWORD)];
        let servers = Simulator::start(lab, ADDRESS, &files, &command)?;
        let settings = format!(
            "createUser -e {} trilith SHA-256 \"{PASSWORD}\" AES\nauthUser log trilith priv\nauthCommunity log \"{PASSWORD}\"\n",
            snmp_engine(&lab.cluster().config().name)
        );
        let command = format!(
            "MIBS= SNMP_PERSISTENT_DIR=$PWD exec snmptrapd -f -n -On -F '%P %v\\n' -Lf log -C -c settings udp:{ADDRESS}:162"
        );
        let traps = Simulator::start(lab, ADDRESS, &[("settings", &settings)], &command)?;
        let alerts = yaml::from_str(&format!(
            "wait: {wait}\nheartbeat: {{secret: heartbeat, every: 10s}}\n\
             receivers: {{hook: {{webhook: {{url: 'http://{ADDRESS}/hook'}}}}}}"
        ))?;
        lab.cluster().edit(|file| file["alerts"] = alerts)?;
        store(lab, "heartbeat", &format!("http://{ADDRESS}/heartbeat"))?;
        Ok(Self { servers, traps })
    }

    /// Writes all other receivers into the cluster file, and stores their secrets.
    pub fn configure_all(lab: &Lab) -> Result<()> {
        let further: yaml::Mapping = yaml::from_str(&FURTHER.replace("HOST", ADDRESS))?;
        lab.cluster().edit(|file| {
            further.into_iter().for_each(|(name, it)| file["alerts"]["receivers"][name] = it);
        })?;
        store(lab, "hook", &format!("https://{ADDRESS}/secret-hook"))?;
        store(lab, "mail", &format!("cloud:{PASSWORD}"))?;
        store(lab, "snmp", PASSWORD)
    }

    /// Makes the nodes trust the certificate of the servers, until they restart.
    pub fn be_trusted(&self, lab: &Lab) -> Result<()> {
        // The servers create it after their start.
        within(PATIENCE, || {
            let text = self.servers.read("certificate")?;
            ensure!(text.contains("END CERTIFICATE"), "the certificate is not complete");
            Ok(())
        })?;
        let certificate = self.servers.read("certificate")?;
        lab.nodes().try_for_each(|node| {
            let mut file = File::options()
                .append(true)
                .open(node.root()?.join("etc/ssl/certs/ca-certificates.crt"))?;
            Ok(file.write_all(certificate.as_bytes())?)
        })
    }

    /// The messages of a receiver or of `heartbeat`, each as one line.
    pub fn lines(&self, name: &str) -> Vec<String> {
        let (text, mark) = match name.strip_prefix("snmp-") {
            Some(version) => (self.traps.read("log"), format!("SNMP v{version}")),
            None => (self.servers.read(name), String::new()),
        };
        text.unwrap_or_default()
            .lines()
            .filter(|line| line.contains(&mark))
            .map(str::to_owned)
            .collect()
    }

    /// The notices that the webhook has got, without tests.
    pub fn notices(&self) -> Result<Vec<Notice>> {
        let messages: Result<Vec<Message>, _> =
            self.lines("hook").iter().map(|line| serde_json::from_str(line)).collect();
        Ok(messages?
            .into_iter()
            .flat_map(|it| it.alerts)
            .filter(|it| it.event != Event::Test)
            .collect())
    }
}

fn store(lab: &Lab, name: &str, secret: &str) -> Result<()> {
    let folder = lab.scratch()?;
    fs::write(folder.path().join(name), secret)?;
    run(lab.cluster().set_secret(name)?.stdin(File::open(folder.path().join(name))?)).map(drop)
}
