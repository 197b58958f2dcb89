//! Sends random requests from the OpenAPI document to the API of the lab, with schemathesis.

use std::fs;

use anyhow::{Result, ensure};
use trilith_tests::api::{ask, url};
use trilith_tests::artifact;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;

use super::{LIKE, cluster, trilith};

/// Settings that let some requests reach objects that exist, and none wait for minutes.
const SETTINGS: &str = r#"
[parameters]
wait = 0
[[operations]]
include-path-regex = "^/v1/vms/"
parameters = { name = "fuzz", volume = "fuzz", wait = 0 }
[[operations]]
include-path-regex = "^/v1/volumes/"
parameters = { name = "other" }
"#;

/// The rules: no error of the server, and no answer that the document does not describe.
const CHECKS: &str = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance";

/// Until the monitors have a leader and reach Postgres, these routes rightly answer with 503.
fn monitoring_answers(lab: &Lab) -> Result<()> {
    let get = |path: &str| {
        lab.node("n1")?.until(&format!("{path} answers"), PATIENCE, || {
            let (status, answer) = ask(lab, "n1", path, &[])?;
            ensure!(status == 200, "{status}: {answer}");
            Ok(())
        })
    };
    ["/v1/overview", "/v1/alerts", "/v1/history"].into_iter().try_for_each(get)
}

#[test]
fn every_answer_is_as_the_document_describes_it() -> Result<()> {
    let lab = cluster()?;
    trilith(&lab, &format!("vm create fuzz {LIKE} --on n1"))?;
    trilith(&lab, "volume create fuzz other --size 1MiB")?;
    monitoring_answers(&lab)?;
    let (folder, operator) = (lab.scratch()?, lab.cluster().operator());
    fs::write(
        folder.path().join("api.json"),
        ask(&lab, "n1", "/v1/openapi.json", &[])?.1.to_string(),
    )?;
    fs::write(folder.path().join("schemathesis.toml"), SETTINGS)?;
    let program = artifact::target().join("guests/python/bin/schemathesis");
    let mut has_passed = true;
    // The stream of events never ends, and the cluster must stay on. The VM is deleted last.
    for [option, operations] in [
        [
            "--exclude-operation-id-regex",
            "^(follow_events|shut_down_cluster|delete_vm|trash_vm|change_vm)$",
        ],
        ["--include-operation-id-regex", "^(delete_vm|trash_vm|change_vm)$"],
    ] {
        let mut command = lab.outside(&program.to_string_lossy());
        command.current_dir(&folder).env("no_proxy", "*");
        command.args(["run", "api.json", "--url", &url(&lab, "n1", "")?, option, operations]);
        command.args([
            "--checks",
            CHECKS,
            "--seed",
            "1",
            "--max-examples",
            "20",
            "--request-timeout",
            "60",
        ]);
        command.args(["--phases", "coverage,fuzzing", "--suppress-health-check", "all"]);
        // A random token would have priority over the certificate.
        command.args(["--generation-with-security-parameters", "false"]);
        command.arg("--tls-verify").arg(&operator).arg("--request-cert").arg(&operator);
        has_passed &= command.status()?.success();
    }
    ensure!(has_passed, "schemathesis has found faults: see above");
    Ok(())
}
