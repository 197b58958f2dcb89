//! Gives the interface of the upstream network a further name, which is the same on every node.

use std::io;
use std::net::IpAddr;

use nix::ifaddrs::getifaddrs;
use nix::net::if_::if_nametoindex;
use trilith_node::vms::orders::SHARED_LINK;

/// Why the interface has no further name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error(transparent)]
    System(#[from] io::Error),
    #[error(transparent)]
    Netlink(#[from] rtnetlink::Error),
}

/// Names the interface that has this address [`SHARED_LINK`]. If no interface has it, nothing changes, and libvirt
/// reports that the VM has no link.
pub(super) async fn name(address: IpAddr) -> Result<(), LinkError> {
    let Some(link) = find(address)? else { return Ok(()) };
    // The name is absent, or belongs to the former interface of the network.
    let former = if_nametoindex(SHARED_LINK).ok();
    if former == Some(link) {
        return Ok(());
    }
    let (connection, handle, _) = rtnetlink::new_connection()?;
    let task = tokio::spawn(connection);
    if let Some(former) = former {
        handle.link().property_del(former).alt_ifname(&[SHARED_LINK]).execute().await?;
    }
    let named = handle.link().property_add(link).alt_ifname(&[SHARED_LINK]).execute().await;
    task.abort();
    Ok(named?)
}

/// Whether an interface has this address, but not the name [`SHARED_LINK`].
pub(super) fn is_unnamed(address: IpAddr) -> Result<bool, LinkError> {
    Ok(find(address)?.is_some_and(|link| if_nametoindex(SHARED_LINK) != Ok(link)))
}

/// The index of the interface with this address.
fn find(address: IpAddr) -> Result<Option<u32>, io::Error> {
    let has_it = |found: &nix::sys::socket::SockaddrStorage| match address {
        IpAddr::V4(address) => found.as_sockaddr_in().is_some_and(|it| it.ip() == address),
        IpAddr::V6(address) => found.as_sockaddr_in6().is_some_and(|it| it.ip() == address),
    };
    let link = getifaddrs()?.find(|it| it.address.as_ref().is_some_and(has_it));
    Ok(link.map(|link| if_nametoindex(link.interface_name.as_str())).transpose()?)
}
