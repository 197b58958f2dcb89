//! The wait before a change that needs a VM to be off.

use std::time::Duration;

use trilith_core::cluster::vms::api::ViewState;

use crate::api::Api;
use crate::records::State;

/// The longest wait until the controller has noted the end of a VM.
const NOTED: Duration = Duration::from_secs(10);

/// Waits a moment if the node of a VM has reported that it is off, and its record does not say so yet.
pub(crate) async fn settled(api: &Api, name: &str) {
    let is_settled = |state: &State| {
        let Ok(records) = state else { return true };
        let is_off = |vm| api.view(records, vm).state == ViewState::Off;
        records.vm_named(name).map_or(true, |vm| vm.value.is_off() || !is_off(vm))
    };
    api.records.wait(NOTED, is_settled).await;
}
