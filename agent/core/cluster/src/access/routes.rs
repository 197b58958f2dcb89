//! The least role for each route of the API. The server decides by this table, and its OpenAPI document describes it.

use super::Role;
use crate::records::stored::vms::Vm;

/// Method, path and least role of each route. Clients without a role may use those with `None`. A path can end with the
/// JSON pointer of a field (RFC 6901): a request with this field needs the role of that row as well.
pub const ROUTES: &[(&str, &str, Option<Role>)] = &[
    ("GET", "/v1", None),
    ("GET", "/v1/openapi.json", Some(Role::Viewer)),
    ("GET", "/v1/events", Some(Role::Viewer)),
    ("GET", "/v1/tasks", Some(Role::Viewer)),
    ("GET", "/v1/tasks/{id}", Some(Role::Viewer)),
    ("DELETE", "/v1/tasks/{id}", Some(Role::Admin)),
    ("GET", "/v1/targets", Some(Role::Viewer)),
    ("GET", "/v1/targets/{target}/backups", Some(Role::Viewer)),
    ("POST", "/v1/targets/{target}/backups", Some(Role::Admin)),
    ("DELETE", "/v1/targets/{target}/backups/{id}", Some(Role::Owner)),
    ("POST", "/v1/targets/{target}/backups/{id}/restore", Some(Role::Admin)),
    ("POST", "/v1/targets/{target}/backups/{id}/records", Some(Role::Owner)),
    ("POST", "/v1/targets/{target}/verify", Some(Role::Admin)),
    ("PUT", "/v1/targets/{target}/owner", Some(Role::Admin)),
    ("PUT", "/v1/targets/{target}/files", Some(Role::Owner)),
    ("GET", "/v1/recovery-kit", None),
    ("GET", "/v1/jobs", Some(Role::Viewer)),
    ("GET", "/v1/jobs/{id}", Some(Role::Viewer)),
    ("DELETE", "/v1/jobs/{id}", Some(Role::Admin)),
    ("GET", "/v1/peers", Some(Role::Viewer)),
    ("PUT", "/v1/peers/{name}", Some(Role::Owner)),
    ("DELETE", "/v1/peers/{name}", Some(Role::Owner)),
    ("POST", "/v1/peers/{name}/invite", Some(Role::Owner)),
    ("POST", "/v1/peers/{name}/join", Some(Role::Owner)),
    ("GET", "/v1/replicas", Some(Role::Viewer)),
    ("GET", "/v1/replicas/{name}", Some(Role::Viewer)),
    ("PUT", "/v1/replicas/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/replicas/{name}", Some(Role::Owner)),
    ("POST", "/v1/replicas/{name}/sync", Some(Role::Admin)),
    ("POST", "/v1/replicas/{name}/move", Some(Role::Admin)),
    ("POST", "/v1/replicas/{name}/promote", Some(Role::Admin)),
    ("POST", "/v1/replicas/{name}/confirm", Some(Role::Owner)),
    ("POST", "/v1/replicas/{name}/start", Some(Role::Admin)),
    ("POST", "/v1/replicas/{name}/drill", Some(Role::Admin)),
    ("POST", "/v1/replicas/{name}/demote", Some(Role::Admin)),
    ("DELETE", "/v1/replicas/{name}/move", Some(Role::Admin)),
    ("GET", "/v1/metrics", Some(Role::Viewer)),
    ("GET", "/v1/overview", Some(Role::Viewer)),
    ("GET", "/v1/observations", Some(Role::Viewer)),
    ("GET", "/v1/alerts", Some(Role::Viewer)),
    ("POST", "/v1/alerts/{id}/acknowledge", Some(Role::User)),
    ("POST", "/v1/alerts/test", Some(Role::Admin)),
    ("POST", "/v1/silences", Some(Role::Admin)),
    ("DELETE", "/v1/silences/{id}", Some(Role::Admin)),
    ("GET", "/v1/history", Some(Role::Viewer)),
    ("GET", "/v1/logs", Some(Role::Viewer)),
    ("GET", "/v1/graphs", Some(Role::Viewer)),
    ("GET", "/v1/graphs/{name}", Some(Role::Viewer)),
    ("GET", "/v1/balance", Some(Role::Viewer)),
    ("POST", "/v1/balance", Some(Role::Admin)),
    ("GET", "/v1/nodes", Some(Role::Viewer)),
    ("POST", "/v1/nodes/{name}/drain", Some(Role::Admin)),
    ("POST", "/v1/nodes/{name}/accept-cpu", Some(Role::Admin)),
    ("POST", "/v1/nodes/{name}/undrain", Some(Role::Admin)),
    ("POST", "/v1/nodes/{name}/primary", Some(Role::Admin)),
    ("POST", "/v1/nodes/{name}/confirm-off", Some(Role::Admin)),
    ("GET", "/v1/availability", Some(Role::Viewer)),
    ("PUT", "/v1/hold", Some(Role::Admin)),
    ("DELETE", "/v1/hold", Some(Role::Admin)),
    ("PUT", "/v1/cluster/shutdown", Some(Role::Admin)),
    ("DELETE", "/v1/cluster/shutdown", Some(Role::Admin)),
    ("GET", "/v1/vms", Some(Role::Viewer)),
    ("POST", "/v1/vms", Some(Role::Admin)),
    ("GET", "/v1/vms/{name}", Some(Role::Viewer)),
    ("PATCH", "/v1/vms/{name}", Some(Role::User)),
    ("PATCH", "/v1/vms/{name}#/spec", Some(Role::Admin)),
    ("PATCH", "/v1/vms/{name}#/name", Some(Role::Admin)),
    ("DELETE", "/v1/vms/{name}", Some(Role::Admin)),
    ("POST", "/v1/vms/{name}/restart", Some(Role::User)),
    ("POST", "/v1/vms/{name}/reset", Some(Role::User)),
    ("POST", "/v1/vms/{name}/suspend", Some(Role::User)),
    ("POST", "/v1/vms/{name}/resume", Some(Role::User)),
    ("POST", "/v1/vms/{name}/enroll", Some(Role::Admin)),
    ("POST", "/v1/vms/{name}/trash", Some(Role::Admin)),
    ("POST", "/v1/vms/{name}/move", Some(Role::Admin)),
    ("GET", "/v1/vms/{name}/snapshots", Some(Role::Viewer)),
    ("POST", "/v1/vms/{name}/snapshots", Some(Role::User)),
    ("DELETE", "/v1/vms/{name}/snapshots/{snapshot}", Some(Role::User)),
    ("POST", "/v1/vms/{name}/snapshots/{snapshot}/rollback", Some(Role::User)),
    // A console can lead to root rights in a VM.
    ("GET", "/v1/vms/{name}/console", Some(Role::User)),
    ("GET", "/v1/vms/{name}/screen", Some(Role::User)),
    ("POST", "/v1/vms/{name}/ticket", Some(Role::User)),
    ("PATCH", "/v1/vms/{name}/seed", Some(Role::Admin)),
    // With this route, a viewer could test guesses of user data.
    ("POST", "/v1/seed-digests", Some(Role::Admin)),
    ("POST", "/v1/vms/{name}/disks/{number}/image", Some(Role::Admin)),
    ("GET", "/v1/vms/{name}/disks/{number}", Some(Role::Admin)),
    ("POST", "/v1/vms/{name}/disks/{number}/move", Some(Role::Admin)),
    ("POST", "/v1/vms/{name}/disks/{number}/detach", Some(Role::Admin)),
    ("POST", "/v1/vms/{name}/disks/{number}/trash", Some(Role::Admin)),
    ("PUT", "/v1/vms/{name}/volumes/{volume}", Some(Role::Admin)),
    ("DELETE", "/v1/vms/{name}/volumes/{volume}", Some(Role::Admin)),
    ("GET", "/v1/volumes", Some(Role::Viewer)),
    ("POST", "/v1/volumes", Some(Role::Admin)),
    ("GET", "/v1/volumes/{name}", Some(Role::Viewer)),
    ("PATCH", "/v1/volumes/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/volumes/{name}", Some(Role::Admin)),
    ("POST", "/v1/volumes/{name}/trash", Some(Role::Admin)),
    ("POST", "/v1/volumes/{name}/restore", Some(Role::Admin)),
    ("GET", "/v1/volumes/{name}/content", Some(Role::Admin)),
    ("PUT", "/v1/volumes/{name}/content", Some(Role::Admin)),
    ("POST", "/v1/volumes/{name}/rename", Some(Role::Admin)),
    ("GET", "/v1/shares", Some(Role::Viewer)),
    ("POST", "/v1/shares", Some(Role::Admin)),
    ("GET", "/v1/shares/{name}", Some(Role::Viewer)),
    ("PATCH", "/v1/shares/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/shares/{name}", Some(Role::Admin)),
    ("POST", "/v1/shares/{name}/trash", Some(Role::Admin)),
    ("GET", "/v1/shares/{name}/secret", Some(Role::Admin)),
    ("GET", "/v1/imports", Some(Role::Viewer)),
    ("PUT", "/v1/imports/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/imports/{name}", Some(Role::Admin)),
    ("PUT", "/v1/imports/{name}/rounds/{round}/disks/{number}", Some(Role::Admin)),
    ("POST", "/v1/imports/{name}/rounds/{round}/disks/{number}/seal", Some(Role::Admin)),
    ("PUT", "/v1/imports/{name}/rounds/{round}/disks/{number}/content", Some(Role::Admin)),
    ("PUT", "/v1/imports/{name}/rounds/{round}/firmware", Some(Role::Admin)),
    ("POST", "/v1/imports/{name}/finish", Some(Role::Admin)),
    ("POST", "/v1/pvc-objects", Some(Role::Admin)),
    ("GET", "/v1/trash", Some(Role::Viewer)),
    ("POST", "/v1/trash/{id}/restore", Some(Role::Admin)),
    ("DELETE", "/v1/trash/{id}", Some(Role::Admin)),
    ("GET", "/v1/templates", Some(Role::Viewer)),
    ("GET", "/v1/templates/{name}", Some(Role::Viewer)),
    ("PUT", "/v1/templates/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/templates/{name}", Some(Role::Admin)),
    ("GET", "/v1/images", Some(Role::Viewer)),
    ("GET", "/v1/images/{name}", Some(Role::Viewer)),
    ("PUT", "/v1/images/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/images/{name}", Some(Role::Admin)),
    ("GET", "/v1/networks", Some(Role::Viewer)),
    ("GET", "/v1/networks/{name}", Some(Role::Viewer)),
    ("PUT", "/v1/networks/{name}", Some(Role::Admin)),
    ("PATCH", "/v1/networks/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/networks/{name}", Some(Role::Admin)),
    ("POST", "/v1/networks/{name}/acl", Some(Role::Admin)),
    ("DELETE", "/v1/networks/{name}/acl/{rule}", Some(Role::Admin)),
    ("POST", "/v1/networks/{name}/reservations", Some(Role::Admin)),
    ("DELETE", "/v1/networks/{name}/reservations/{address}", Some(Role::Admin)),
    ("GET", "/v1/ports", Some(Role::Viewer)),
    ("GET", "/v1/network-way", Some(Role::Viewer)),
    ("GET", "/v1/tenants", Some(Role::Viewer)),
    ("PUT", "/v1/tenants/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/tenants/{name}", Some(Role::Admin)),
    ("GET", "/v1/security-groups", Some(Role::Viewer)),
    ("GET", "/v1/security-groups/{name}", Some(Role::Viewer)),
    ("PUT", "/v1/security-groups/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/security-groups/{name}", Some(Role::Admin)),
    ("GET", "/v1/public-addresses", Some(Role::Viewer)),
    ("PUT", "/v1/public-addresses/{name}", Some(Role::Admin)),
    ("DELETE", "/v1/public-addresses/{name}", Some(Role::Admin)),
    ("GET", "/v1/pools", Some(Role::Viewer)),
    ("GET", "/v1/usage", Some(Role::Viewer)),
    ("DELETE", "/v1/leftovers/{name}", Some(Role::Owner)),
    ("GET", "/v1/identity", Some(Role::Viewer)),
    ("GET", "/v1/tokens", Some(Role::Viewer)),
    ("POST", "/v1/tokens", Some(Role::Owner)),
    ("DELETE", "/v1/tokens/{name}", Some(Role::Owner)),
    ("GET", "/v1/users", Some(Role::Viewer)),
    ("POST", "/v1/users", Some(Role::Owner)),
    ("PATCH", "/v1/users/{name}", Some(Role::Owner)),
    ("DELETE", "/v1/users/{name}", Some(Role::Owner)),
    ("POST", "/v1/users/{name}/reset", Some(Role::Owner)),
    ("POST", "/v1/invitation", None),
    ("POST", "/v1/invitation/accept", None),
    ("PUT", "/v1/password", Some(Role::Viewer)),
    ("POST", "/v1/sign-in", None),
    ("DELETE", "/v1/sign-in", Some(Role::Viewer)),
    ("POST", "/sign-in", Some(Role::Viewer)),
    ("DELETE", "/sign-in", Some(Role::Viewer)),
    ("GET", "/v1/oidc", None),
    ("POST", "/v1/oidc/start", None),
    ("POST", "/v1/oidc/finish", None),
    ("POST", "/v1/login-code", None),
    ("POST", "/v1/login-code/confirm", Some(Role::Viewer)),
    ("GET", "/v1/sign-ins", Some(Role::Viewer)),
    ("DELETE", "/v1/sign-ins/{name}", Some(Role::Owner)),
    ("GET", "/v1/revoked-operators", Some(Role::Viewer)),
    ("PUT", "/v1/revoked-operators/{name}", Some(Role::Owner)),
    ("DELETE", "/v1/revoked-operators/{name}", Some(Role::Owner)),
];

/// The least role for a route, by its method and its path in the table. Only owners may use a route that the table lacks.
pub fn least(method: &str, path: &str) -> Option<Role> {
    // HEAD is GET without the body of the answer (RFC 9110, 9.3.2).
    let method = if method == "HEAD" { "GET" } else { method };
    let found =
        ROUTES.iter().find(|(its_method, its_path, _)| (*its_method, *its_path) == (method, path));
    found.map_or(Some(Role::Owner), |(_, _, least)| *least)
}

/// The least role that changes this VM or opens its console, beside that of the route. The gateway of a share has the disks
/// of other hosts, so it needs the role that changes the share.
pub fn least_for(vm: &Vm) -> Option<Role> {
    vm.spec.share.is_some().then_some(Role::Admin)
}

/// The sentences about the roles for a route and for the fields of its request.
pub fn description(method: &str, path: &str) -> String {
    let own = match least(method, path) {
        None => "This needs neither a certificate nor a token.".to_owned(),
        Some(role) => format!("This needs the role `{role}`."),
    };
    let fields = ROUTES.iter().filter(|(its_method, _, _)| *its_method == method);
    let fields = fields.filter_map(|(_, its_path, least)| {
        let field = its_path.strip_prefix(path)?.strip_prefix("#/")?;
        Some(format!("The field `{field}` needs the role `{}`.", (*least)?))
    });
    std::iter::once(own).chain(fields).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn viewers_read_everything_outside_of_vms_and_change_nothing() {
        for (method, path, least) in ROUTES.iter().filter(|it| it.2.is_some()) {
            let inside = ["/console", "/screen", "/disks/", "/content", "/secret"];
            let is_inside = inside.iter().any(|it| path.contains(it));
            let reads = *method == "GET" && !is_inside;
            let is_own = ["/v1/password", "/v1/sign-in", "/sign-in", "/v1/login-code/confirm"]
                .contains(path);
            assert_eq!(*least <= Some(Role::Viewer), reads || is_own, "{method} {path}");
        }
        let open = ROUTES.iter().filter(|(_, _, least)| least.is_none());
        let expected = "/v1 /v1/recovery-kit /v1/invitation /v1/invitation/accept /v1/sign-in /v1/oidc /v1/oidc/start \
                        /v1/oidc/finish /v1/login-code";
        assert_eq!(open.map(|(_, path, _)| *path).collect::<Vec<_>>().join(" "), expected);
    }

    #[test]
    fn each_route_has_one_row_and_others_are_for_owners() {
        let rows: BTreeSet<_> = ROUTES.iter().map(|(method, path, _)| (method, path)).collect();
        assert_eq!(rows.len(), ROUTES.len());
        assert_eq!(least("HEAD", "/v1/vms"), Some(Role::Viewer));
        assert_eq!(least("GET", "/v2"), Some(Role::Owner));
    }

    #[test]
    fn jobs_need_the_same_roles_as_tasks() {
        for (method, rest) in [("GET", ""), ("GET", "/{id}"), ("DELETE", "/{id}")] {
            let role = |kind: &str| least(method, &format!("/v1/{kind}{rest}"));
            assert_eq!(role("jobs"), role("tasks"), "{method} {rest}");
        }
    }

    /// A restore with `replace` takes the disks of a VM away.
    #[test]
    fn restore_needs_the_right_to_delete_a_vm() {
        let restore = least("POST", "/v1/targets/{target}/backups/{id}/restore");
        assert!(restore >= least("DELETE", "/v1/vms/{name}"));
    }

    #[test]
    fn description_names_the_roles_for_the_route_and_its_fields() {
        let expected = "This needs the role `user`. The field `spec` needs the role `admin`. \
                        The field `name` needs the role `admin`.";
        assert_eq!(description("PATCH", "/v1/vms/{name}"), expected);
        assert_eq!(description("GET", "/v1/vms"), "This needs the role `viewer`.");
    }
}
