//! Checks the section `snmp`.

use super::Check;
use crate::cluster_file::monitoring::Polling;
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::RawFile;

/// The settings; `None`: the section is absent, or its problems have been reported.
pub(super) fn values(check: Check<'_>, file: &RawFile) -> Option<Polling> {
    let (raw, spot) = file.snmp.at()?;
    if raw.clients.is_absent() || raw.clients.get().is_some_and(Vec::is_empty) {
        check.tell(error(spot, "no host may poll").help("write `clients: [192.0.2.7/32]`"));
    }
    let clients = super::pvc::clients(check, &raw.clients);
    let user = check.need(&raw.user, spot, "user", "write `user: NAME`");
    let secret = check.need(&raw.secret, spot, "secret", "write `secret: NAME`");
    if let Some((_, spot)) = raw.user.at().filter(|it| it.0.as_str().starts_with('-')) {
        check.tell(error(spot, "snmpd would read this name as an option").help("remove the `-`"));
    }
    Some(Polling { clients, user: user?, secret: secret? })
}
