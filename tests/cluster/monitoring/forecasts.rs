//! Tests the reminder of signatures, with a real folder of releases.

use anyhow::{Result, ensure};
use trilith_tests::build::Build;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::operator::Operator;
use trilith_tests::quorums::PATIENCE;
use trilith_tests::server::Server;

#[test]
fn signatures_that_expire_soon_are_a_problem() -> Result<()> {
    let (lab, operator) = (Lab::tied(&Spec::sample()?)?, Operator::new()?);
    operator
        .release_all(&[&Build::make(&operator.at("build"), "2026.1.1-1", "one")?.path("raw")])?;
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
    node.until("the monitor has read the signatures", PATIENCE, || {
        let overview = node.shell("cat /run/trilith-monitor/overview.json")?;
        ensure!(
            overview.contains("the signatures of the published releases expire within 3 days"),
            "{overview}"
        );
        Ok(())
    })
}
