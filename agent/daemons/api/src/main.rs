//! `trilith-api`: the HTTP API for VMs, images and nodes, on every node.

use std::process::ExitCode;

use trilith_node::services::owned::api::SECRETS;

/// The exit status without settings (sysexits.h: a configuration error).
const NO_SETTINGS: u8 = 78;

fn main() -> ExitCode {
    trilith_host::log::start("trilith-api");
    if std::env::args_os().nth(1).is_some_and(|it| it == "user-data") {
        let Err(error) = trilith_api::answer_responder() else { return ExitCode::SUCCESS };
        tracing::error!("cannot read the user data of a VM for the metadata service: {error}");
        return ExitCode::FAILURE;
    }
    let settings = match trilith_api::settings() {
        Ok(settings) => settings,
        Err(error) => {
            tracing::error!("{error}");
            return NO_SETTINGS.into();
        }
    };
    // Two threads, so that an upload delays no other request.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    match runtime.map(|runtime| runtime.block_on(trilith_api::run(settings))) {
        Ok(Err(error)) => tracing::error!("cannot use the certificates in {SECRETS}: {error}"),
        Err(error) => tracing::error!("cannot start: {error}"),
    }
    ExitCode::FAILURE
}
