//! Networks of VMs, and all that belongs to them.

use trilith_cluster::networks::api::{
    ChangeNetwork, GroupList, GroupRules, NetworkList, NetworkView, NewAclRule, NewNetwork,
    NewPublic, PortList, PublicList, PublicView, TenantList, Way,
};
use trilith_types::networks::{Group, Reservation};

use crate::declaration::{Value, answer, empty, endpoints, query, text};

const NETWORK_NAME: Value = text("The name of the network.");
const GROUP_NAME: Value = text("The name of the group.");

endpoints! {
    tag: "networks";

    /// Add a rule to the ACL of a managed network.
    ///
    /// The first matching rule that accepts or drops decides about a new connection across the border of the network. Without
    /// one, the connection passes.
    add_acl_rule {
        POST "/v1/networks/{name}/acl",
        role: Admin,
        path: { name: NETWORK_NAME },
        request: NewAclRule,
        answer: NetworkView,
        statuses: [answer(200, "The network.")],
    }

    /// Remove a rule from the ACL of a network.
    remove_acl_rule {
        DELETE "/v1/networks/{name}/acl/{rule}",
        role: Admin,
        path: { name: NETWORK_NAME, rule: text("The name of the rule.") },
        answer: NetworkView,
        statuses: [answer(200, "The network.")],
    }

    /// List the security groups.
    list_security_groups {
        GET "/v1/security-groups",
        role: Viewer,
        answer: GroupList,
        statuses: [answer(200, "All groups, sorted by name.")],
    }

    /// Show a security group.
    get_security_group {
        GET "/v1/security-groups/{name}",
        role: Viewer,
        path: { name: GROUP_NAME },
        answer: Group,
        statuses: [answer(200, "The group.")],
    }

    /// Create a security group, or replace its rules.
    ///
    /// Connections that are open stay open.
    save_security_group {
        PUT "/v1/security-groups/{name}",
        role: Admin,
        path: { name: GROUP_NAME },
        request: GroupRules,
        answer: Group,
        statuses: [answer(200, "The group.")],
    }

    /// Delete a security group that nothing refers to.
    delete_security_group {
        DELETE "/v1/security-groups/{name}",
        role: Admin,
        path: { name: GROUP_NAME },
        statuses: [empty(204, "The group is deleted.")],
    }

    /// List the networks.
    list_networks {
        GET "/v1/networks",
        role: Viewer,
        answer: NetworkList,
        statuses: [answer(200, "All networks, sorted by name.")],
    }

    /// Show a network.
    get_network {
        GET "/v1/networks/{name}",
        role: Viewer,
        path: { name: NETWORK_NAME },
        answer: NetworkView,
        statuses: [answer(200, "The network.")],
    }

    /// Create a network.
    create_network {
        PUT "/v1/networks/{name}",
        role: Admin,
        path: { name: NETWORK_NAME },
        request: NewNetwork,
        answer: NetworkView,
        statuses: [answer(200, "The new network.")],
    }

    /// Give a managed network another way out, or another DNS domain.
    change_network {
        PATCH "/v1/networks/{name}",
        role: Admin,
        path: { name: NETWORK_NAME },
        request: ChangeNetwork,
        answer: NetworkView,
        statuses: [answer(200, "The network.")],
    }

    /// Delete a network in which no VM has a card.
    delete_network {
        DELETE "/v1/networks/{name}",
        role: Admin,
        path: { name: NETWORK_NAME },
        statuses: [empty(204, "The network is deleted.")],
    }

    /// List the ports.
    ///
    /// A VM has a port for each card in a network. `spec.nics` of the VM sets its groups and addresses.
    list_ports {
        GET "/v1/ports",
        role: Viewer,
        answer: PortList,
        statuses: [answer(200, "All ports, also those of VMs in the trash.")],
    }

    /// Explain the way of a packet.
    ///
    /// The answer follows from the records. No packet is sent.
    explain_network_way {
        GET "/v1/network-way",
        role: Viewer,
        parameters: [
            query("from", text("The VM that opens the connection, or an address outside of the \
                cluster.").required()),
            query("to", text("A VM or an address.").required()),
            query("protocol", text("`icmp`, which is the default, or such as `tcp:443`.")),
        ],
        answer: Way,
        statuses: [answer(200, "The way, and where the packet is dropped.")],
    }

    /// List the public addresses.
    list_public_addresses {
        GET "/v1/public-addresses",
        role: Viewer,
        answer: PublicList,
        statuses: [answer(200, "All public addresses, sorted by name.")],
    }

    /// Create a public address.
    create_public_address {
        PUT "/v1/public-addresses/{name}",
        role: Admin,
        path: { name: text("The name of the public address.") },
        request: NewPublic,
        answer: PublicView,
        statuses: [answer(200, "The new public address.")],
    }

    /// Delete a public address.
    delete_public_address {
        DELETE "/v1/public-addresses/{name}",
        role: Admin,
        path: { name: text("The name of the public address.") },
        statuses: [empty(204, "The public address is deleted.")],
    }

    /// Reserve an address of a network.
    reserve_address {
        POST "/v1/networks/{name}/reservations",
        role: Admin,
        path: { name: NETWORK_NAME },
        request: Reservation,
        answer: NetworkView,
        statuses: [answer(200, "The network.")],
    }

    /// End the reservation of an address.
    release_address {
        DELETE "/v1/networks/{name}/reservations/{address}",
        role: Admin,
        path: { name: NETWORK_NAME, address: text("The reserved address.") },
        answer: NetworkView,
        statuses: [answer(200, "The network.")],
    }

    /// List the tenants.
    list_tenants {
        GET "/v1/tenants",
        role: Viewer,
        answer: TenantList,
        statuses: [answer(200, "All tenants, sorted by name.")],
    }

    /// Create a tenant.
    create_tenant {
        PUT "/v1/tenants/{name}",
        role: Admin,
        path: { name: text("The name of the tenant.") },
        statuses: [empty(204, "The tenant exists.")],
    }

    /// Delete a tenant that has nothing.
    delete_tenant {
        DELETE "/v1/tenants/{name}",
        role: Admin,
        path: { name: text("The name of the tenant.") },
        statuses: [empty(204, "The tenant is deleted.")],
    }
}
