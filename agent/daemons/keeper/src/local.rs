//! The socket for the controller of this node, which sends orders and reads the status.

use std::rc::Rc;
use std::{fs, io};

use tokio::io::BufReader;
use tokio::net::{UnixListener, UnixStream};
use tokio::task::spawn_local;
use trilith_core::cluster::keeper::SOCKET;

use crate::node::Shared;
use crate::wire;

/// The longest orders in bytes, which is enough for 50,000 VMs.
const LONGEST: u64 = 4 << 20;

/// Opens the socket. Only root can enter its folder.
pub(crate) fn start(node: &Shared) -> io::Result<()> {
    // An earlier process may have left it.
    let _ = fs::remove_file(SOCKET);
    let (listener, node) = (UnixListener::bind(SOCKET)?, Rc::clone(node));
    spawn_local(async move {
        while let Ok((stream, _)) = listener.accept().await {
            spawn_local(serve(stream, Rc::clone(&node)));
        }
    });
    Ok(())
}

async fn serve(stream: UnixStream, node: Shared) -> io::Result<()> {
    let (from, mut to) = stream.into_split();
    let (mut from, mut status) = (BufReader::new(from), node.borrow().status.subscribe());
    let obey = async {
        loop {
            let orders = wire::read(&mut from, LONGEST).await?;
            node.borrow_mut().obey(orders);
        }
    };
    let report = async {
        loop {
            let present = status.borrow_and_update().clone();
            wire::write(&mut to, &present).await?;
            status.changed().await.map_err(io::Error::other)?;
        }
    };
    tokio::select! { ended = obey => ended, ended = report => ended }
}
