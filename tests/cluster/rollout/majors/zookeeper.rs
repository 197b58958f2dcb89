//! Debian 13 and 14 both have ZooKeeper 3.9. To cross a major version, the first release gets 3.8 from the package of Debian 12.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{PATIENCE, nodes, zookeeper_report};

use super::{FIRST, version};

/// The default ciphers of 3.8 are all for TLS 1.2. The lab has its own options in `JAVA_TOOL_OPTIONS`.
const CIPHERS: &str = "[Service]\nEnvironment=\"JDK_JAVA_OPTIONS=-Dzookeeper.ssl.ciphersuites=TLS_AES_256_GCM_SHA384 \
                       -Dzookeeper.ssl.quorum.ciphersuites=TLS_AES_256_GCM_SHA384\"\n";

/// Puts the older version into the root of the first release.
pub(super) fn use_older(lab: &Lab) -> Result<()> {
    let root =
        std::env::var_os("TRILITH_OLD_ZOOKEEPER").context("`ci/test majors` runs this test")?;
    for jar in ["usr/share/java/zookeeper.jar", "usr/share/java/zookeeper-jute.jar"] {
        lab.change(&version(FIRST)?, jar, fs::read(Path::new(&root).join(jar))?)?;
    }
    lab.change(&version(FIRST)?, "usr/lib/systemd/system/zookeeper.service.d/ciphers.conf", CIPHERS)
}

/// Checks that the servers are in the ensemble with these major versions.
pub(super) fn runs(lab: &Lab, majors: [&str; 3]) -> Result<()> {
    for (node, major) in nodes(lab)?.iter().zip(majors) {
        let version = node
            .until("ZooKeeper answers", PATIENCE, || zookeeper_report(node, "Zookeeper version"))?;
        ensure!(version.starts_with(major), "{} runs {version}", node.name());
    }
    Ok(())
}
