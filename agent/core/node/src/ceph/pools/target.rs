//! Plans the desired pools, given the existing ones.
//!
//! A new CRUSH rule moves all data of a pool. So an existing pool keeps its OSDs until the cluster file sets a device
//! class, even if a new pool would get other OSDs.

use trilith_config::cluster_file::device_classes::Class;
use trilith_types::problem::problem;
use trilith_types::subject::Plan;

use super::{APPLICATION, Cluster, DesiredPool, Pool, Share, Step};

/// The pool of Ceph's managers, and the CRUSH rule that Ceph creates it with.
const MANAGERS: (&str, &str) = (".mgr", "replicated_rule");

/// A CRUSH rule of ours. Its name is `by-LEVEL` for every OSD or `by-LEVEL-CLASS` for the OSDs of one device class. The
/// name describes the whole rule, so an existing rule of that name is correct.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The failure domain of the copies.
    pub domain: String,
    /// The device class; `None`: every OSD.
    pub class: Option<String>,
}

impl Rule {
    /// The name of the rule.
    pub fn name(&self) -> String {
        let Self { domain, class } = self;
        match class {
            None => format!("by-{domain}"),
            Some(class) => format!("by-{domain}-{class}"),
        }
    }
}

/// The device class in the name of a CRUSH rule of ours.
fn class_of(rule: &str) -> Option<&str> {
    let (_, class) = rule.strip_prefix("by-")?.rsplit_once('-')?;
    Some(class)
}

/// Plans a pool of the cluster file, and one more pool for each device class that the first does not use.
pub(super) fn plan(name: &str, desired: &DesiredPool, cluster: &Cluster, plan: &mut Plan<Step>) {
    // The rule and `min_size` wait as well: they may be safe only with the new number of copies.
    if let Some(reason) = lack_of_room(name, desired, cluster) {
        plan.problems.push(problem(name, reason));
        return;
    }
    let class = match cluster.pools.get(name) {
        Some(pool) if !desired.chosen => class_of(&pool.rule),
        _ => desired.classes.first().map(|class| class.name.as_str()),
    };
    // The autoscaler needs pools on the same OSDs or on different ones, so all or none of them have a class.
    let slowest = class.map(|own| desired.classes.last().map_or(own, |class| class.name.as_str()));
    erasure_coded(name, desired, slowest, cluster, plan);
    let find = |class| desired.classes.iter().find(|it| it.name == class);
    let Some(class) = class else {
        one(name, desired, None, cluster, plan);
        warn_of_mix(name, desired, cluster, plan);
        plan.steps.extend(managers(desired, None, cluster));
        return;
    };
    let known = find(class).cloned().unwrap_or(Class { name: class.into(), osds: 0 });
    one(name, desired, Some(&known), cluster, plan);
    for other in desired.classes.iter().filter(|other| other.name != class) {
        one(&format!("{name}-{}", other.name), desired, Some(other), cluster, plan);
    }
    if cluster.classes.contains(class) {
        plan.steps.extend(managers(desired, Some(class), cluster));
    }
}

/// The share of the space in per cent from which Ceph reports an OSD as nearly full (`mon_osd_nearfull_ratio`).
const NEARLY_FULL: u64 = 85;

/// Why an existing pool cannot get more copies. The estimate lets all used space grow with them.
fn lack_of_room(name: &str, desired: &DesiredPool, cluster: &Cluster) -> Option<String> {
    let (old, new) = (cluster.pools.get(name)?.size, desired.size);
    let Share { of: used, all } = cluster.space;
    let needed = used.saturating_mul(u64::from(new)).checked_div(u64::from(old))?;
    let percent = needed.saturating_mul(100).checked_div(all)?;
    (new > old && percent >= NEARLY_FULL).then(|| {
        format!(
            "the pools keep their settings, because {new} copies instead of {old} would take {percent} % of the space, and \
             must stay below {NEARLY_FULL} %: delete data, add space, or take the change of `ceph` in the cluster file back"
        )
    })
}

/// Gives the managers' pool the copies and the OSDs of the first pool, unless a person has given it another rule. With fewer
/// copies, Ceph would not let a node restart; and its autoscaler ignores pools whose OSDs partly overlap those of another pool.
fn managers(desired: &DesiredPool, class: Option<&str>, cluster: &Cluster) -> Vec<Step> {
    let (name, default) = MANAGERS;
    let rule = Rule { domain: desired.domain.clone(), class: class.map(str::to_owned) };
    let pool =
        cluster.pools.get(name).filter(|it| it.rule == default || it.rule.starts_with("by-"));
    pool.map_or_default(|pool| copies(name, desired, &rule, pool))
}

/// Plans one pool on the OSDs of a class.
fn one(
    name: &str,
    desired: &DesiredPool,
    class: Option<&Class>,
    cluster: &Cluster,
    plan: &mut Plan<Step>,
) {
    let rule =
        Rule { domain: desired.domain.clone(), class: class.map(|class| class.name.clone()) };
    if let Some(class) = &rule.class
        && !cluster.classes.contains(class)
    {
        let reason = format!("the pool waits for the first OSD of the device class {class}");
        plan.problems.push(problem(name, reason));
        return;
    }
    let make = Step::MakeRule(rule.clone());
    if !cluster.rules.contains(&rule.name()) && !plan.steps.contains(&make) {
        plan.steps.push(make);
    }
    match cluster.pools.get(name) {
        Some(pool) => plan.steps.extend(mend(name, desired, &rule, pool)),
        None => plan.steps.push(Step::Make {
            pool: name.to_owned(),
            rule,
            size: desired.size,
            groups: groups(class.map_or(0, |class| class.osds), desired.size),
        }),
    }
}

/// Plans the pool with erasure coding beside a replicated one. An existing one keeps its OSDs.
fn erasure_coded(
    beside: &str,
    desired: &DesiredPool,
    class: Option<&str>,
    cluster: &Cluster,
    plan: &mut Plan<Step>,
) {
    let Some(code) = desired.erasure else { return };
    let name = code.name(beside);
    match cluster.pools.get(&name) {
        Some(pool) => {
            let allow = || Step::Set {
                pool: name.clone(),
                key: "allow_ec_overwrites",
                value: "true".into(),
            };
            plan.steps.extend((!pool.overwrites).then(allow));
            plan.steps
                .extend((!pool.applications.contains(APPLICATION)).then_some(Step::Use(name)));
        }
        // The replicated pool of this class waits as well, and reports it.
        None if class.is_some_and(|class| !cluster.classes.contains(class)) => {}
        None => {
            let rule = Rule { domain: desired.domain.clone(), class: class.map(str::to_owned) };
            plan.steps.extend([
                Step::MakeProfile(code, rule.clone()),
                Step::MakeCoded { pool: name, code, rule },
            ]);
        }
    }
}

/// Warns of an existing pool that uses OSDs of several device classes. It is not changed until the cluster file sets a
/// class.
fn warn_of_mix(name: &str, desired: &DesiredPool, cluster: &Cluster, plan: &mut Plan<Step>) {
    let Some(first) = desired.classes.first().filter(|_| cluster.classes.len() > 1) else { return };
    let all: Vec<_> = cluster.classes.iter().map(String::as_str).collect();
    let reason = format!(
        "the pool uses OSDs of the device classes {}, and is as slow as the slowest: set `ceph: {{pool: {{class: {}}}}}` in \
         the cluster file to move its data to that class, or `class: any` to keep it on all",
        all.join(" and "),
        first.name
    );
    plan.problems.push(problem(name, reason));
}

/// Placement groups for each OSD that Ceph's autoscaler aims at, including copies (`mon_target_pg_per_osd`).
const EACH: u32 = 100;

/// The number of placement groups of a new pool: what the autoscaler would choose for this number of OSDs, so that a
/// small cluster needs no change later. It never exceeds Ceph's default limit while only a few OSDs exist: 250 for
/// each OSD (`mon_max_pg_per_osd`), of which they assume at least 3.
fn groups(osds: u32, size: u8) -> u32 {
    let (size, few) = (u32::from(size.max(1)), 3);
    let wanted = osds.saturating_mul(EACH) / size;
    let above = wanted.max(1).next_power_of_two();
    let nearest = if above - wanted > wanted - above / 2 { above / 2 } else { above };
    let accepted = (2 * EACH * few / size).max(1).next_power_of_two() / 2;
    nearest.min(accepted).max(32)
}

/// The steps that bring an existing pool to its desired settings.
fn mend(name: &str, desired: &DesiredPool, rule: &Rule, pool: &Pool) -> Vec<Step> {
    let bulk = (!pool.bulk).then(|| Step::Set {
        pool: name.to_owned(),
        key: "bulk",
        value: "true".into(),
    });
    let used = (!pool.applications.contains(APPLICATION)).then(|| Step::Use(name.to_owned()));
    let reserve = (pool.declines_reserve != desired.declines_reserve)
        .then(|| Step::Reserve(name.to_owned(), !desired.declines_reserve));
    copies(name, desired, rule, pool).into_iter().chain(bulk).chain(used).chain(reserve).collect()
}

/// The steps for the number and the places of a pool's copies. They are ordered so that `min_size` never exceeds `size`, not
/// even between two steps, and rises only after `size`, which the monitors may refuse.
fn copies(name: &str, desired: &DesiredPool, rule: &Rule, pool: &Pool) -> Vec<Step> {
    let set = |key, wanted: String, is: &str| {
        (wanted != is).then(|| Step::Set { pool: name.to_owned(), key, value: wanted })
    };
    let size = set("size", desired.size.to_string(), &pool.size.to_string());
    let min_size = set("min_size", desired.min_size.to_string(), &pool.min_size.to_string());
    let numbers = if desired.size <= pool.size { [min_size, size] } else { [size, min_size] };
    numbers.into_iter().chain([set("crush_rule", rule.name(), &pool.rule)]).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_pools_get_the_placement_groups_of_the_autoscaler_within_the_limit_of_the_monitors() {
        assert_eq!(
            [0, 1, 3, 4, 16, 1000].map(|osds| groups(osds, 3)),
            [32, 32, 128, 128, 128, 128]
        );
        assert_eq!((groups(2, 2), groups(4, 1), groups(1000, 10)), (128, 512, 32));
        for size in 1..=10 {
            assert!(groups(1000, size) * u32::from(size) <= 250 * 3, "{size} copies");
        }
    }

    #[test]
    fn the_name_of_a_crush_rule_contains_its_device_class() {
        let rule =
            |class: Option<&str>| Rule { domain: "host".into(), class: class.map(str::to_owned) };
        assert_eq!(class_of(&rule(Some("hdd")).name()), Some("hdd"));
        assert_eq!(class_of(&rule(None).name()), None);
        assert_eq!(class_of("replicated_rule"), None);
    }
}
