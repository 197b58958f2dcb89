//! Parses the answers to [`questions`].

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use super::{Layout, Osd, Ratios, Space};
use crate::ceph::pools::MACHINES;
use crate::ceph::pools::answer::{Reply, ReplyError, answer};

/// The key in the metadata of the pool [`MACHINES`] that is `false` if the cluster file declines the reserve for rebuilds.
/// There every client of Ceph can read it.
pub const RESERVE_KEY: &str = "rebuild_reserve";

/// The bytes of one part in a stripe of an erasure code (`osd_pool_erasure_code_stripe_unit`).
const STRIPE_UNIT: u32 = 4096;
/// The bytes of an OSD with the CRUSH weight 1.
const TIB: f64 = 1024.0 * 1024.0 * 1024.0 * 1024.0;

#[derive(Deserialize)]
struct Tree {
    nodes: Vec<Item>,
}

/// A bucket or an OSD in `osd df tree`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Item {
    /// Negative for a bucket.
    id: i64,
    name: String,
    r#type: String,
    children: Vec<i64>,
    device_class: String,
    crush_weight: f64,
    /// 0: the OSD is out.
    reweight: f64,
    kb: f64,
    kb_used: f64,
    status: String,
}

#[derive(Deserialize)]
struct Rule {
    rule_id: u64,
    steps: Vec<RuleStep>,
}

#[derive(Deserialize)]
struct RuleStep {
    /// The root, such as `default~ssd`.
    item_name: Option<String>,
    r#type: Option<String>,
}

/// The fields of `osd dump` that are used.
#[derive(Deserialize)]
struct Map {
    #[serde(flatten)]
    ratios: Ratios,
    pools: Vec<Pool>,
    osds: Vec<Flags>,
}

#[derive(Deserialize)]
struct Flags {
    osd: u64,
    state: Vec<String>,
}

#[derive(Deserialize)]
struct Pool {
    #[serde(rename = "pool")]
    id: i64,
    #[serde(rename = "pool_name")]
    name: String,
    size: u32,
    crush_rule: u64,
    /// 0 without erasure coding.
    stripe_width: u32,
    flags_names: String,
    application_metadata: Value,
}

/// The commands for [`Space::read`], in this order. They need only the right to read, and the first one an active manager.
pub fn questions() -> [Value; 4] {
    [
        json!({"prefix": "osd df", "output_method": "tree", "format": "json"}),
        json!({"prefix": "osd crush rule dump", "format": "json"}),
        json!({"prefix": "osd dump", "format": "json"}),
        json!({"prefix": "df", "format": "json"}),
    ]
}

impl Space {
    /// Reads the replies to [`questions`].
    pub fn read(replies: impl IntoIterator<Item = Reply>) -> Result<Self, ReplyError> {
        let mut replies = replies.into_iter();
        let tree: Tree = answer("osd df", replies.next())?;
        let rules: Vec<Rule> = answer("osd crush rule dump", replies.next())?;
        // For a moment, a new manager shows all OSDs as empty.
        let mut running =
            tree.nodes.iter().filter(|it| it.status == "up" && it.reweight > 0.0).peekable();
        if running.peek().is_some() && running.all(|it| it.kb <= 0.0) {
            return Err(ReplyError::Refused("osd df", "no OSD has reported yet".into()));
        }
        let Map { ratios, pools, osds } = answer("osd dump", replies.next())?;
        // This only raises an estimate.
        let fill: Value = answer("df", replies.next()).unwrap_or_default();
        let declines = |it: &Pool| {
            it.name == MACHINES && it.application_metadata["rbd"][RESERVE_KEY] == "false"
        };
        let for_vms = pools.iter().filter(|pool| pool.name.starts_with(MACHINES));
        let flagged = osds.iter().filter(|osd| osd.state.iter().any(|flag| flag == "noout"));
        Ok(Self {
            osds: tree.osds(),
            pools: for_vms.map(|pool| (pool.name.clone(), pool.layout(&rules, &fill))).collect(),
            noout: flagged.map(|flags| flags.osd).collect(),
            ratios,
            keeps_reserve: !pools.iter().any(declines),
        })
    }
}

impl Tree {
    fn osds(&self) -> BTreeMap<u64, Osd> {
        let mut parents = BTreeMap::new();
        for bucket in &self.nodes {
            parents.extend(bucket.children.iter().map(|child| (*child, bucket)));
        }
        let osd = |item: &Item| {
            let above = std::iter::successors(parents.get(&item.id), |it| parents.get(&it.id));
            let has_reported = item.kb > 0.0;
            Osd {
                buckets: above.map(|it| (it.r#type.clone(), it.name.clone())).collect(),
                class: item.device_class.clone(),
                weight: item.crush_weight * item.reweight,
                size: if has_reported { item.kb * 1024.0 } else { item.crush_weight * TIB },
                used: has_reported.then_some(item.kb_used * 1024.0),
                is_up: item.status == "up",
            }
        };
        let with_data = self.nodes.iter().filter(|it| it.crush_weight * it.reweight > 0.0);
        with_data.filter_map(|item| Some((u64::try_from(item.id).ok()?, osd(item)))).collect()
    }
}

impl Pool {
    fn layout(&self, rules: &[Rule], fill: &Value) -> Layout {
        let own = fill["pools"].as_array().into_iter().flatten().find(|it| it["name"] == self.name);
        let rule = rules.iter().find(|rule| rule.rule_id == self.crush_rule);
        let steps = || rule.into_iter().flat_map(|rule| &rule.steps);
        let class = steps().find_map(|step| step.item_name.as_ref()?.split_once('~'));
        Layout {
            id: self.id,
            copies: self.size,
            data_parts: (self.stripe_width / STRIPE_UNIT).max(1),
            domain: steps().rev().find_map(|step| step.r#type.clone()).unwrap_or_default(),
            class: class.map(|(_, class)| class.to_owned()),
            used: own.and_then(|it| it["stats"]["bytes_used"].as_f64()).unwrap_or_default(),
            is_full: self.flags_names.split(',').any(|flag| flag == "full"),
        }
    }
}
