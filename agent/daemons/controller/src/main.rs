//! The program `trilith-controller`. Its work is in [`trilith_controller`].

use std::process::ExitCode;

/// The exit status without settings (sysexits.h: a configuration error).
const NO_SETTINGS: u8 = 78;

fn main() -> ExitCode {
    trilith_host::log::start("trilith-controller");
    let settings = match trilith_controller::settings() {
        Ok(settings) => settings,
        Err(error) => {
            tracing::error!("{error}");
            return NO_SETTINGS.into();
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.map(|runtime| runtime.block_on(trilith_controller::run(settings))) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) | Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}
