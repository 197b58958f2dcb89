use trilith_config::secrets::needs::Needs;
use trilith_config::secrets::{NodeSecrets, Secret};

use super::*;

#[tokio::test]
async fn the_output_of_a_program_is_streamed_by_line_without_secrets() {
    let mut secrets = NodeSecrets::blank(&Needs::default());
    secrets.bgp = Secret::from("hush".to_owned());
    let redactor = Redactor::new(&secrets);
    let talking = exec::listen("printf", &["one\\nhush %s\\n\\nlast", "now"]).unwrap();
    let body = streamed(talking, move |line| Some(redactor.clean(line).into_owned()));
    let all = axum::body::to_bytes(body, 1 << 10).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&all), "one\n[secret] now\n\nlast\n");
}

#[tokio::test]
async fn a_program_is_killed_when_its_client_disconnects() {
    let talking = exec::listen("sleep", &["1000"]).unwrap();
    let pid = talking.id().unwrap();
    let body = streamed(talking, |line| Some(line.to_owned()));
    drop(body);
    // The program is killed at once; the runtime reaps it a moment later.
    let alive = || std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok();
    let state = || std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    while alive() && !state().contains(") Z ") {
        tokio::task::yield_now().await;
    }
}
