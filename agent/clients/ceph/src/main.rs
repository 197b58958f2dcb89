//! `trilith-rados USER COMMAND…`: sends commands to Ceph's monitors through librados, each as JSON. For each it writes
//! a line of JSON to its output, with the answer or the refusal (`trilith_node::ceph::pools::answer::Reply`).
//!
//! It is a program of its own because of librados' memory: linked and never called, librados makes a process 14.4 MiB
//! larger (18.2.7, resident), where the whole agent may have 30 MiB. This program has 27 MiB and a dozen threads for 60
//! ms, and takes 31 ms of processor time; called once in 30 s, by one node, that is 0.1 % of a core. The commands are
//! no secrets; the key is read from the keyring that `ceph.conf` names.
//!
//! Three further fields of a command are for this program. With `has_input`, the standard input is sent with the command, and may
//! be a secret. With `to_osd`, the OSD with this number gets the command. Neighbours with `together` are sent at the same
//! time, so that the monitors put them into one change. One after the other, each would take a second.

use std::env;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::sync::OnceLock;
use std::thread;

use serde_json::{Value, json};
use trilith_ceph::command;
use trilith_ceph::rados::{Rados, connect_to_ceph};
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::services::owned::ceph::CONFIG;

/// Wrong arguments (sysexits.h).
const USAGE: u8 = 64;
/// The monitors cannot be reached (sysexits.h).
const UNAVAILABLE: u8 = 69;

/// The commands that the monitors pass on to the active manager. Without one, they would wait without a limit.
const FOR_MANAGER: [&str; 4] = ["osd df", "osd ok-to-stop", "osd perf", "osd safe-to-destroy"];

fn main() -> ExitCode {
    let mut arguments = env::args().skip(1);
    let user = arguments.next();
    let commands: Result<Vec<Value>, _> =
        arguments.map(|text| serde_json::from_str(&text)).collect();
    let (Some(user), Ok(commands)) = (user, commands) else {
        complain("usage: trilith-rados USER COMMAND…, each command an object of JSON");
        return USAGE.into();
    };
    let cluster = match connect_to_ceph(&user, CONFIG) {
        Ok(cluster) => cluster,
        Err(error) => {
            complain(&format!("cannot connect to the monitors: {error}"));
            return UNAVAILABLE.into();
        }
    };
    let mut output = io::stdout().lock();
    let groups = commands.chunk_by(|one, next| one["together"] == true && next["together"] == true);
    for reply in groups.flat_map(|group| ask_all(&cluster, group)) {
        let reply = serde_json::to_string(&reply).unwrap_or_default();
        if writeln!(output, "{reply}").is_err() {
            return UNAVAILABLE.into();
        }
    }
    ExitCode::SUCCESS
}

fn ask_all(cluster: &Rados, commands: &[Value]) -> Vec<Reply> {
    if let [only] = commands {
        return vec![ask(cluster, only)];
    }
    thread::scope(|scope| {
        let start =
            |command| thread::Builder::new().spawn_scoped(scope, move || ask(cluster, command));
        let threads: Vec<_> = commands.iter().map(start).collect();
        let replies = threads.into_iter().map(|thread| thread.ok()?.join().ok());
        replies
            .map(|it| it.unwrap_or_else(|| Reply::Refusal("cannot run a thread for it".into())))
            .collect()
    })
}

/// Whether the monitors say that no manager is active. They are asked once, because a run can have a command for each node.
fn lacks_manager(cluster: &Rados) -> bool {
    static REPLY: OnceLock<Reply> = OnceLock::new();
    // The key of VMs may not ask for `mgr stat`.
    let question = json!({ "prefix": "status", "format": "json" });
    let reply = REPLY.get_or_init(|| ask(cluster, &question));
    matches!(reply, Reply::Answer(status) if status["mgrmap"]["available"] == false)
}

fn ask(cluster: &Rados, command: &Value) -> Reply {
    if FOR_MANAGER.iter().any(|it| command["prefix"] == *it) && lacks_manager(cluster) {
        return Reply::Refusal("no manager is active".into());
    }
    let input = if command["has_input"] == true {
        io::read_to_string(io::stdin())
    } else {
        Ok(String::new())
    };
    let input = input.map_err(|error| format!("cannot read the input: {error}"));
    let osd = command["to_osd"].as_i64().and_then(|osd| i32::try_from(osd).ok());
    match input.and_then(|input| command::ask(cluster, osd, &command.to_string(), &input)) {
        // Commands that change something answer with no JSON: their text, if any, is in another field.
        Ok(answer) => Reply::Answer(serde_json::from_slice(&answer).unwrap_or_default()),
        Err(refusal) => Reply::Refusal(refusal),
    }
}

fn complain(what: &str) {
    // An error here is ignored: the exit code reports the failure as well.
    let _ = writeln!(io::stderr(), "{what}");
}
