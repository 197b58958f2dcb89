//! The states of Ceph's placement groups.

/// Whether placement groups in this state serve data. With `stale`, the rest of the state is from before their OSDs stopped.
pub fn is_serving(state: &str) -> bool {
    let has = |wanted: &str| state.split('+').any(|word| word == wanted);
    has("active") && !has("stale")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_serve_only_if_they_are_active_and_not_stale() {
        assert!(is_serving("active+undersized+degraded"));
        assert_eq!(["stale+active+clean", "activating", ""].map(is_serving), [false; 3]);
    }
}
