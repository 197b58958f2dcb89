//! Makes the answers to [`super::questions`] in the form of Ceph 18.2, for tests and the simulator.

use serde_json::{Value, json};

use crate::ceph::pools::answer::Reply;

/// An OSD of the class `ssd`. Its number is its position in the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SampleOsd {
    /// The name of its node.
    pub node: String,
    /// Its size in GiB.
    pub size: u32,
    /// Its used space in GiB.
    pub used: u32,
    /// Whether it is up.
    pub is_up: bool,
    /// Whether it is in.
    pub is_in: bool,
    /// Whether it has the flag `noout`.
    pub noout: bool,
}

/// The nodes `n1`, `n2` and so on with working OSDs of these sizes in GiB, all with the same fill.
pub fn osds(nodes: &[&[u32]], percent: u32) -> Vec<SampleOsd> {
    let each = (1..).zip(nodes).flat_map(|(number, sizes): (u32, _)| {
        sizes.iter().map(move |size| SampleOsd {
            node: format!("n{number}"),
            size: *size,
            used: size * percent / 100,
            is_up: true,
            is_in: true,
            noout: false,
        })
    });
    each.collect()
}

/// The replies for these OSDs, and the pool `machines` with three copies on different nodes.
pub fn replies(osds: &[SampleOsd]) -> [Reply; 3] {
    answers(osds).map(Reply::Answer)
}

/// The content of [`replies`].
pub fn answers(osds: &[SampleOsd]) -> [Value; 3] {
    let mut items = Vec::new();
    for (number, osd) in (0_i64..).zip(osds) {
        if osds.iter().position(|other| other.node == osd.node) == usize::try_from(number).ok() {
            let own = (0_i64..).zip(osds).filter(|(_, other)| other.node == osd.node);
            let own: Vec<i64> = own.map(|(number, _)| number).collect();
            items.push(
                json!({"id": -2 - number, "name": osd.node, "type": "host", "children": own}),
            );
        }
        let kibibytes = |size: u32| if osd.is_in { u64::from(size) << 20 } else { 0 };
        items.push(json!({
            "id": number, "name": format!("osd.{number}"), "type": "osd", "device_class": "ssd",
            "crush_weight": f64::from(osd.size) / 1024.0, "reweight": u8::from(osd.is_in),
            "kb": kibibytes(osd.size), "kb_used": kibibytes(osd.used),
            "status": if osd.is_up { "up" } else { "down" },
        }));
    }
    let steps = json!([
        {"op": "take", "item_name": "default~ssd"}, {"op": "chooseleaf_firstn", "type": "host"}, {"op": "emit"},
    ]);
    let is_full = osds.iter().any(|it| it.is_up && it.is_in && it.used * 100 >= it.size * 95);
    let pool = json!({
        "pool": 2, "pool_name": "machines", "size": 3, "crush_rule": 1, "stripe_width": 0,
        "flags_names": if is_full { "hashpspool,full" } else { "hashpspool" }, "application_metadata": {"rbd": {}},
    });
    let flags = osds.iter().enumerate().map(|(number, osd)| {
        json!({"osd": number, "state": if osd.noout { &["exists", "noout"][..] } else { &["exists"] }})
    });
    let map = json!({
        "nearfull_ratio": 0.85, "backfillfull_ratio": 0.9, "full_ratio": 0.95,
        "pools": [pool], "osds": flags.collect::<Vec<_>>(),
    });
    [json!({"nodes": items}), json!([{"rule_id": 1, "steps": steps}]), map]
}
