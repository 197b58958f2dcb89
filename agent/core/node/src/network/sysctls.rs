//! Plans the kernel parameters. Only the agent sets them: no file in `sysctl.d` does.

use std::collections::BTreeSet;

use trilith_types::names::IfName;

use super::desired::{Desired, Link};
use super::observed::Observed;
use super::step::Step;
use super::view::View;

/// The paths below /proc/sys whose values a plan needs.
pub fn sysctl_paths(desired: &Desired, observed: &Observed) -> BTreeSet<String> {
    let view = View::new(desired, observed, &mut Vec::new());
    let names = view.bottom_up().filter_map(|(logical, _)| Some(&view.seen(logical)?.name));
    let of_links = names.flat_map(|kernel| {
        let shared = desired.link_sysctls.keys().map(|key| path(kernel, key));
        shared.chain([path(kernel, NO_IPV6)])
    });
    of_links.chain(desired.sysctls.keys().cloned()).collect()
}

/// Disables IPv6 on the ports of bridges and bonds. A bridge's port would get an IPv6 address from the kernel. A bond's
/// port gets none, but like every link of a router it sends a multicast report for all routers (`dev_forward_change` in
/// net/ipv6/addrconf.c) with the bond's MAC. If a standby port sends it, the switch forwards the bond's traffic to that
/// port, which drops it.
const NO_IPV6: &str = "ipv6/disable_ipv6";

fn path(kernel: &IfName, key: &str) -> String {
    let (family, name) = key.split_once('/').unwrap_or((key, ""));
    format!("net/{family}/conf/{kernel}/{name}")
}

/// Plans the parameters of the whole host that differ.
///
/// Forwarding comes first: writing it resets other parameters, such as redirects, to a router's defaults
/// (`inet_forward_change` in net/ipv4/devinet.c).
pub(super) fn host(view: &View, steps: &mut Vec<Step>) {
    let mut wanted: Vec<_> = view.desired.sysctls.iter().collect();
    wanted.sort_by_key(|(path, _)| !path.contains("forward"));
    for (path, value) in wanted {
        set(view, path.clone(), value, steps);
    }
}

/// Plans the parameters of one link that differ; all of them for a link that is created in this plan.
pub(super) fn link(view: &View, kernel: &IfName, link: &Link, steps: &mut Vec<Step>) {
    let no_ipv6 = path(kernel, NO_IPV6);
    let seen = view.observed.sysctls.get(&no_ipv6).map(String::as_str);
    match (seen, link.master.is_some()) {
        (Some("0"), true) => steps.push(Step::SetSysctl { path: no_ipv6, value: "1".into() }),
        (Some("1"), false) => steps.push(Step::SetSysctl { path: no_ipv6, value: "0".into() }),
        // The value is correct, the host has no IPv6, or the link does not exist yet and the next plan corrects it.
        _ => {}
    }
    if link.master.is_none() {
        for (key, value) in &view.desired.link_sysctls {
            set(view, path(kernel, key), value, steps);
        }
    }
}

fn set(view: &View, path: String, value: &str, steps: &mut Vec<Step>) {
    if view.observed.sysctls.get(&path).is_none_or(|seen| seen != value) {
        steps.push(Step::SetSysctl { path, value: value.to_owned() });
    }
}
