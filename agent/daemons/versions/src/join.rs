//! Gives a node with a new `/var` the version of Ceph that its cluster runs. A newer one would upgrade a part of the cluster
//! unasked, and an older one could not read its OSDs.

use std::env;
use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_config::secrets::ceph_key::KeyType;
use trilith_disks::exec;
use trilith_lifecycle::versions::{
    CLUSTER_EXISTS, Major, STATE, State, UNDECIDED, of_monitors, to_join,
};
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::render::ceph::SHARED_KEY;

use crate::{existing, links, read, record, remove, write};

/// Selects the version, unless that is done. `forms`: the node may form the cluster if no monitor answers, with at least this version.
/// In the monitor's unit, the permit can rule that out. This program then fails, and systemd starts the unit again.
pub(crate) fn run(forms: Option<Major>) -> Result<()> {
    let Some(mark) = existing(File::open(UNDECIDED))? else { return Ok(()) };
    mark.lock()?;
    // The unit of another daemon may have been faster.
    if !Path::new(UNDECIDED).exists() {
        return Ok(());
    }
    let mut state: State = read(STATE)?.context("trilith-versions.service has failed")?;
    let key = existing(fs::read_to_string(SHARED_KEY))?;
    let by_key = key.as_deref().and_then(KeyType::in_keyring).and_then(KeyType::needs);
    let needed = to_join(by_key.or_else(monitors), forms, env::var_os(CLUSTER_EXISTS).is_some());
    let needed = needed.context("no monitor of Ceph answers, so its version is not known yet")?;
    state.setup = state.setup.joining(&state.installed, needed);
    eprintln!("this node runs Ceph {}", state.setup.osd);
    record(&state.setup)?;
    links::select(&state.setup)?;
    write(STATE, &state)?;
    remove(Path::new(UNDECIDED))
}

/// The version of the monitors; `None`: they do not answer.
fn monitors() -> Option<Major> {
    let question = r#"{"prefix": "mon versions", "format": "json"}"#;
    let line =
        exec::output("timeout", &["10", "/usr/lib/trilith/trilith-rados", "trilith", question]);
    let Reply::Answer(answer) = serde_json::from_str(&line.ok()?).ok()? else { return None };
    of_monitors(&answer)
}
