//! The leases of simulated nodes.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};
use trilith_node::ports::KEEPER;
use trilith_protocol::keeper::Request;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{address, nodes};
use trilith_tls::Ends;

/// Connects each node to the keeper of each coordinator, in the name of node 4. A task ends only by a failure.
pub(super) async fn start(lab: &Lab, ids: &[u16]) -> Result<JoinSet<Result<()>>> {
    let node = lab.node("n4")?;
    let ends = Ends::read(&node.root()?.join("run/trilith/controller"))?;
    let peer = json!({"node": 4, "boot": node.shell("cat /proc/sys/kernel/random/boot_id")?.trim(), "voters": [1, 2, 3]});
    let mut tasks = JoinSet::new();
    for coordinator in nodes(lab)? {
        let name = format!("{}.{}", coordinator.name(), lab.cluster().config().domain);
        for id in ids {
            let stream = TcpStream::connect((address(&coordinator)?, KEEPER)).await?;
            stream.set_nodelay(true)?;
            let handshake = timeout(
                Duration::from_secs(20),
                ends.client.connect(name.clone().try_into()?, stream),
            )
            .await;
            let mut stream = BufReader::new(
                handshake.with_context(|| format!("{name} does not accept node {id}"))??,
            );
            stream.write_all(format!("{peer}\n").as_bytes()).await?;
            // A keeper allows only a few incomplete connections from one address.
            renew(&mut stream).await?;
            tasks.spawn(keep_renewing(stream));
        }
    }
    Ok(tasks)
}

async fn keep_renewing(mut stream: impl AsyncBufRead + AsyncWrite + Unpin) -> Result<()> {
    let mut period = interval(Duration::from_millis(500));
    period.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        period.tick().await;
        renew(&mut stream).await?;
    }
}

async fn renew(stream: &mut (impl AsyncBufRead + AsyncWrite + Unpin)) -> Result<()> {
    stream
        .write_all(format!("{}\n", json!(Request::Renew { round: 0, apart: false })).as_bytes())
        .await?;
    stream.flush().await?;
    let answer = timeout(Duration::from_secs(3), stream.read_line(&mut String::new())).await??;
    ensure!(answer > 0, "the keeper has closed the connection");
    Ok(())
}
