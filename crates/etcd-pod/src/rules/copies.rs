//! Whether the pods' copies of the data allow a recovery: which has the most writes, and which lacks room.

use etcd_client_core::metrics::Completeness;

/// A pod's data, as its metrics show them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Data {
    pub(crate) log: Completeness,
    pub(crate) revision: u64,
    /// The newest one that this member knows to be in the continuous backup.
    pub(crate) backup_revision: u64,
    pub(crate) size_bytes: u64,
    pub(crate) free_bytes: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct PodCopy {
    pub(crate) name: String,
    pub(crate) is_replica: bool,
    /// Whether Kubernetes has lost contact with its node.
    pub(crate) is_on_dead_node: bool,
    /// The pod whose unfinished force keeps this one from starting. Their data were compared for that order.
    pub(crate) held_for: Option<String>,
    /// `None` if the pod may have data, and does not show them.
    pub(crate) data: Option<Data>,
}

/// The pods that cannot keep their data beside new ones.
pub(crate) fn without_room(copies: &[PodCopy]) -> Vec<&str> {
    let sizes = copies.iter().filter_map(|copy| Some(copy.data?.size_bytes));
    let needed = sizes.max().unwrap_or(0).saturating_mul(2);
    let is_full = |copy: &&PodCopy| {
        copy.data.and_then(|data| data.free_bytes).is_some_and(|free| free < needed)
    };
    copies.iter().filter(is_full).map(|copy| copy.name.as_str()).collect()
}

/// Each reason why a cluster that is forced from this pod may lose writes.
pub(crate) fn losses(copies: &[PodCopy], forced: &str) -> Vec<String> {
    let more = format!("more writes than {forced}");
    let unknown =
        |name| format!("the data of {name} cannot be compared, so a copy may have {more}");
    let own = copies.iter().find(|copy| copy.name == forced);
    // A pod that waits for its own order shows no data, so any that others show count as more.
    let is_held = own.is_some_and(|own| own.held_for.as_deref() == Some(forced));
    let Some(own) = own.and_then(|own| own.data).or(is_held.then(Data::default)) else {
        return vec![unknown(forced)];
    };
    let mut losses = Vec::new();
    for PodCopy { name, is_replica, is_on_dead_node, held_for, data } in copies {
        match data {
            None if held_for.as_deref() == Some(forced) => {}
            None if !is_on_dead_node => losses.push(unknown(name)),
            Some(data) if data.log > own.log => {
                let remark = if *is_replica { ", but is no voter" } else { "" };
                losses.push(format!("{name} (revision {}) has {more}{remark}", data.revision));
            }
            _ => {}
        }
    }
    let backup = copies.iter().filter_map(|copy| Some(copy.data?.backup_revision)).max();
    if let Some(revision) = backup.filter(|revision| *revision > own.revision) {
        losses.push(format!("the continuous backup (revision {revision}) has {more}"));
    }
    losses
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(committed_index: u64, last_index: u64) -> Data {
        Data {
            log: Completeness { committed_index, last_index },
            revision: committed_index,
            ..Data::default()
        }
    }

    fn pod(name: &str, data: Option<Data>) -> PodCopy {
        let is_replica = name.contains("replica");
        PodCopy { name: name.to_owned(), is_replica, is_on_dead_node: false, held_for: None, data }
    }

    #[test]
    fn a_pod_is_forced_only_if_no_copy_may_have_more() {
        let on_dead_node = |data| PodCopy { is_on_dead_node: true, ..pod("b", data) };
        let held = |name: &str, data| PodCopy { held_for: Some(name.to_owned()), ..pod("b", data) };
        let with_backup = |backup_revision| Some(Data { backup_revision, ..at(1, 1) });
        for (other, expected) in [
            (pod("b", Some(at(5, 7))), ""),
            (pod("b", Some(Data::default())), ""),
            (pod("b", Some(at(4, 9))), ""),
            (pod("b", Some(at(5, 8))), "b (revision 5) has more writes than a"),
            (pod("b", Some(at(6, 6))), "b (revision 6) has more writes than a"),
            (
                pod("replica", Some(at(6, 6))),
                "replica (revision 6) has more writes than a, but is no voter",
            ),
            (
                pod("b", None),
                "the data of b cannot be compared, so a copy may have more writes than a",
            ),
            (on_dead_node(None), ""),
            (on_dead_node(Some(at(6, 6))), "b (revision 6) has more writes than a"),
            (held("a", None), ""),
            (held("a", Some(at(6, 6))), "b (revision 6) has more writes than a"),
            (
                held("c", None),
                "the data of b cannot be compared, so a copy may have more writes than a",
            ),
            (pod("b", with_backup(5)), ""),
            (pod("b", with_backup(6)), "the continuous backup (revision 6) has more writes than a"),
        ] {
            assert_eq!(losses(&[pod("a", Some(at(5, 7))), other], "a").join("\n"), expected);
        }
    }

    #[test]
    fn a_pod_that_shows_no_data_is_not_the_best() {
        for copies in [vec![], vec![PodCopy { is_on_dead_node: true, ..pod("a", None) }]] {
            assert!(losses(&copies, "a")[0].starts_with("the data of a cannot be compared"));
        }
    }

    #[test]
    fn an_interrupted_force_goes_on_while_all_pods_wait_for_it() {
        let held = |name| PodCopy { held_for: Some("a".to_owned()), ..pod(name, None) };
        assert_eq!(losses(&[held("a"), held("b")], "a"), [""; 0]);
        assert_eq!(losses(&[held("a"), pod("b", Some(at(1, 1)))], "a").len(), 1);
    }

    #[test]
    fn each_pod_needs_room_for_twice_the_largest_data() {
        let sized = |size_bytes, free_bytes| Some(Data { size_bytes, free_bytes, ..at(1, 1) });
        let copies = [
            pod("a", sized(10, Some(0))),
            pod("b", sized(1, Some(19))),
            pod("c", sized(1, Some(20))),
            pod("d", sized(0, None)),
            pod("e", None),
        ];
        assert_eq!(without_room(&copies), ["a", "b"]);
    }
}
