//! The digests of settings for cloud-init, which the API does not return.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use hyper::StatusCode;
use serde_json::json;
use trilith_cluster::vms::seed::change::ChangeSeed;
use trilith_cluster::vms::seed::digest::{PLAIN, SeedDigests};
use trilith_endpoints as endpoints;
use trilith_types::names::LabelValue;

use super::read::Wanted;
use crate::exit;
use crate::remote::api::{Api, has_code, is_missing};

/// Gives the VMs of a file their keyed digests, with at most one request.
pub(super) fn fetch(api: &mut Api, wanted: &mut Wanted) -> Result<()> {
    match assign(wanted, |request| api.call(&endpoints::key_seed_digests(), request)) {
        Err(error) if has_code(&error, StatusCode::FORBIDDEN) => {
            exit::note("the settings for cloud-init are not compared: that needs the role admin");
            Ok(())
        }
        Err(error) if is_missing(&error) => {
            Err(error.context("cannot compare the settings for cloud-init: upgrade the cluster"))
        }
        result => result,
    }
}

/// Like [`fetch`], with a function that adds the key.
pub(super) fn assign(
    wanted: &mut Wanted,
    add_key: impl FnOnce(&SeedDigests) -> Result<SeedDigests>,
) -> Result<()> {
    let all: BTreeSet<_> = wanted.vms.values().filter_map(|(_, vm)| plain(&vm.seed)).collect();
    if all.is_empty() {
        return Ok(());
    }
    let request = SeedDigests { digests: all.into_iter().collect() };
    let answer = add_key(&request)?;
    let keyed: BTreeMap<_, _> = request.digests.into_iter().zip(answer.digests).collect();
    for (_, vm) in wanted.vms.values_mut() {
        vm.digest = plain(&vm.seed).and_then(|it| keyed.get(&it).cloned());
    }
    Ok(())
}

/// The digest without a key, which must not be stored.
pub(super) fn plain(seed: &ChangeSeed) -> Option<LabelValue> {
    if *seed == ChangeSeed::default() {
        return None;
    }
    let text = json!([seed.ssh_keys, seed.user_data, seed.network_config]).to_string();
    LabelValue::try_from(blake3::hash(text.as_bytes()).to_hex()[..PLAIN].to_owned()).ok()
}
