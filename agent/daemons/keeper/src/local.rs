//! The socket for the controller of this node, which sends orders and reads the status.

use std::path::Path;
use std::rc::Rc;
use std::{fs, io};

use tokio::io::{BufReader, split};
use tokio::net::UnixListener;
use trilith_host::net::{Listener, Stream};
use trilith_host::task::spawn_local;
use trilith_protocol::keeper::SOCKET;

use crate::node::Shared;
use crate::wire;

/// The longest orders in bytes, which is enough for 50,000 VMs.
const MAX_ORDERS_BYTES: u64 = 4 << 20;

/// Opens the socket. Only root can enter its folder.
pub(crate) fn start(node: &Shared) -> io::Result<()> {
    let mut listener = Listener::unix(Path::new(SOCKET), |path| {
        // An earlier process may have left it.
        let _ = fs::remove_file(path);
        UnixListener::bind(path)
    })?;
    let node = Rc::clone(node);
    spawn_local(async move {
        while let Ok(stream) = listener.accept().await {
            spawn_local(serve(stream, Rc::clone(&node)));
        }
    });
    Ok(())
}

async fn serve(stream: Stream, node: Shared) -> io::Result<()> {
    let (reader, mut writer) = split(stream);
    let mut reader = BufReader::new(reader);
    let mut status = node.borrow().status.subscribe();
    let obey = async {
        loop {
            let orders = wire::read(&mut reader, MAX_ORDERS_BYTES).await?;
            node.borrow_mut().obey(orders);
        }
    };
    let report = async {
        loop {
            let current = status.borrow_and_update().clone();
            wire::write(&mut writer, &current).await?;
            status.changed().await.map_err(io::Error::other)?;
        }
    };
    tokio::select! { ended = obey => ended, ended = report => ended }
}
