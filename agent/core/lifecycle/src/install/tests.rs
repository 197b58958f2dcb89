//! Golden plans.

use super::*;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Install>("install", 20);
}

mod whose {
    use std::assert_matches;

    use crate::disks::Var;
    use crate::install::Desired;
    use crate::slots::Release;
    use trilith_config::bundle::{Bundle, sample as signed};
    use trilith_config::cluster_file;
    use trilith_config::edition::Edition;
    use trilith_config::enrollment::Enrollment;
    use trilith_config::secrets::sample;
    use trilith_types::names::NodeId;

    const FIVE: &str = include_str!("../../../../../tests/clusters/valid/five.yaml");

    fn bundle(id: u16) -> Bundle {
        let node = NodeId::try_from(id).unwrap();
        let file = FIVE.replace("name: cedar\n", "name: cedar\n    wipe: [S64GNX0R401234]\n");
        let secrets = sample::secrets(&cluster_file::load(&file).unwrap(), node);
        Bundle::parse(&signed::bundle(node, &file, &secrets).unwrap()).unwrap()
    }

    #[test]
    fn a_var_is_empty_or_has_an_owner() {
        let bundle = bundle(10);
        let own = Enrollment::of(&bundle).unwrap().text().unwrap();
        assert_eq!(Var::of(None, None, &bundle), Var::Empty);
        assert_eq!(Var::of(Some(&own), Some("m"), &bundle), Var::Ours(Some("m".into())));
        let other = own.replace("node: 10", "node: 11");
        let Var::Others(whose) = Var::of(Some(&other), None, &bundle) else { panic!("ours") };
        assert!(
            whose.starts_with("its /var is that of node 11 (alder) of the cluster "),
            "{whose}"
        );
        let foreign = other.replace(&bundle.secrets.ceph.fsid, "another");
        assert_matches!(Var::of(Some(&foreign), None, &bundle), Var::Foreign(_));
        assert_matches!(Var::of(Some("?"), None, &bundle), Var::Unreadable(_));
    }

    #[test]
    fn the_wipe_of_a_medium_expires_after_a_week() {
        let bundle = Bundle { edition: Edition::parse("1000").unwrap(), ..bundle(12) };
        let week = 7 * 24 * 3600;
        for (now, is_valid) in [(0, true), (1000 + week, true), (1001 + week, false)] {
            let desired = Desired::of(&bundle, Release::default(), "m".into(), now).unwrap();
            assert_eq!((!desired.wipe.is_empty(), desired.has_wipe_expired), (is_valid, !is_valid));
        }
    }

    #[test]
    fn a_diskless_node_is_not_installed() {
        let of = |id| Desired::of(&bundle(id), Release::default(), "m".into(), 0);
        let desired = of(12).unwrap();
        assert_eq!((desired.osds.len(), desired.wipe.len()), (1, 1));
        assert!(of(10).unwrap().wipe.is_empty());
        assert_eq!(desired.reset, None);
        let resets = Bundle { resets: true, ..bundle(12) };
        let desired = Desired::of(&resets, Release::default(), "m".into(), 0).unwrap();
        assert_eq!(desired.reset, Some(resets.edition));
    }
}
