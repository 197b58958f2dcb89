//! Tests the reminders of signatures and of upgrades, with a real folder of releases.

use std::time::UNIX_EPOCH;

use anyhow::{Result, ensure};
use trilith_tests::build::Build;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::operator::Operator;
use trilith_tests::quorums::PATIENCE;
use trilith_tests::server::Server;

#[test]
fn signatures_that_expire_soon_and_an_old_release_are_problems() -> Result<()> {
    let (lab, operator) = (Lab::tied(&Spec::sample()?)?, Operator::new()?);
    operator
        .release_all(&[&Build::make(&operator.at("build"), "2999.1.1-1", "one")?.path("raw")])?;
    operator.refresh(3)?;
    let (server, trust) = (
        lab.inside(|| Server::start(&operator.releases(), "10.30.0.254".parse()?))?,
        operator.trust()?,
    );
    lab.cluster().edit(|file| {
        file["update"]["source"] = server.url().into();
        file["update"]["trust"] = trust.into();
    })?;
    lab.deliver()?;
    lab.start("n1")?;
    let node = lab.node("n1")?;
    let shows = |expected: &str| {
        node.until(expected, PATIENCE, || {
            let overview = node.shell("cat /run/trilith-monitor/overview.json")?;
            ensure!(overview.contains(expected), "{overview}");
            Ok(())
        })
    };
    shows("the signatures of the published releases expire within 3 days")?;
    for name in ["n2", "n3"] {
        lab.start(name)?;
    }
    shows("the release 2999.1.1-1 is available")?;
    let file = "/var/lib/trilith-monitor/release.json";
    node.until("the monitor has noted its release", PATIENCE, || {
        node.shell(&format!("cat {file}"))
    })?;
    let since = UNIX_EPOCH.elapsed()?.as_secs() - 50 * 86_400 - 3600;
    node.shell(&format!(
        "sed -i 's/\"since\":[0-9]*/\"since\":{since}/' {file} && systemctl restart trilith-monitor"
    ))?;
    shows("the nodes have had no upgrade for 50 days")
}
