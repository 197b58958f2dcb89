//! `trilith-api user-data`: reads the user data of one VM for the metadata service.
//!
//! The responder parses the packets of VMs, so it has no key for Ceph. This program gives it one file, and only of the VMs
//! that it serves.

use std::io::{self, BufRead as _, Read as _, Write as _};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_cluster::vms::seed::USER_DATA;
use trilith_node::vm_networks::answers::{self, Answers};
use trilith_protocol::volumes::Command;
use trilith_types::names::VmId;
use trilith_types::vms::volumes;

use crate::programs;

/// The length of the longest request in bytes.
const LONGEST: u64 = 64;

/// Answers one connection to [`answers::USER_DATA_SOCKET`], which is the standard input and output.
pub fn answer_responder() -> io::Result<()> {
    let mut line = String::new();
    io::stdin().lock().take(LONGEST).read_line(&mut line)?;
    let vm = VmId::try_from(line.trim().to_owned()).map_err(io::Error::other)?;
    let known: Answers = serde_json::from_slice(&trilith_host::fs::read(answers::FILE)?)?;
    let is_served = known.ports.values().any(|port| port.vm == vm && port.gets_user_data());
    let text = if is_served { extract(volume(&vm)?)? } else { None };
    let mut output = io::stdout().lock();
    output.write_all(&serde_json::to_vec(&text)?)?;
    output.flush()
}

/// The content of the seed volume of a VM.
fn volume(vm: &VmId) -> io::Result<Vec<u8>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let commands = [Command::Read { volume: volumes::seed(vm) }];
    let mut replies = runtime.block_on(programs::volumes(&commands)).map_err(io::Error::other)?;
    let encoded: String = serde_json::from_value(replies.pop().unwrap_or_default())?;
    BASE64_STANDARD.decode(encoded).map_err(io::Error::other)
}

/// The user data that a person has given. The default is for cloud-init, and the client may be another program.
fn extract(disk: Vec<u8>) -> io::Result<Option<String>> {
    Ok(super::read(disk)?.remove("user-data").filter(|text| text != USER_DATA))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seed::image;

    #[test]
    fn only_the_user_data_of_a_person_is_served() {
        let served = |name: &str, text: &str| extract(image(&[(name, text.to_owned())]).unwrap());
        assert_eq!(served("user-data", "#!/bin/sh\n").unwrap().as_deref(), Some("#!/bin/sh\n"));
        assert_eq!(served("user-data", USER_DATA).unwrap(), None);
        assert_eq!(served("meta-data", "{}").unwrap(), None);
        assert_eq!(extract(Vec::new()).unwrap(), None);
    }
}
