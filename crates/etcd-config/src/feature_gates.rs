//! Feature gates: switches for alpha and beta features, written as `Name=true,Other=false`.

use etcd_input::quote;
use serde::Serialize;

use crate::number::parse_bool;

/// Which feature gates are enabled.
///
/// `AllAlpha` and `AllBeta` are already applied to the gates of their stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(try_from = "String", rename_all = "PascalCase")]
pub struct FeatureGates {
    /// The leader compares the followers' compaction hashes with its own.
    pub compact_hash_check: bool,
    /// Responses have the headers of etcd 3.8. etcd has no such gate.
    pub extended_response_headers: bool,
    /// Renewing a lease does not wait for the applied index.
    pub fast_lease_keep_alive: bool,
    /// The data is compared with the peers' before the member serves.
    pub initial_corrupt_check: bool,
    /// The leader replicates the remaining TTLs of leases.
    pub lease_checkpoint: bool,
    /// Remaining TTLs are persisted; requires `lease_checkpoint`.
    pub lease_checkpoint_persist: bool,
    /// Some requests, such as revoking a lease, have priority under overload.
    pub priority_request: bool,
    /// Only root reads compacted history from the backup's archive. etcd has no such gate.
    pub root_only_archive: bool,
    /// Peers are dialed from the first advertised peer address that is an IP.
    pub set_member_local_addr: bool,
    /// The health service reports NOT_SERVING while the backend is defragmented.
    #[serde(rename = "StopGRPCServiceOnDefrag")]
    pub stop_grpc_service_on_defrag: bool,
    /// Write transactions read through a shared buffer.
    pub txn_mode_write_with_shared_buffer: bool,
    /// After a progress request, a watch stream gets further progress notifications for a moment
    /// without asking. etcd has no such gate.
    pub watch_progress_push: bool,
    /// The values of `AllAlpha` and `AllBeta`.
    #[serde(skip)]
    stage_gates: (bool, bool),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Alpha,
    Beta,
    /// Neither `AllAlpha` nor `AllBeta` affects such a gate.
    Stable,
}

impl Stage {
    /// The gate that switches all gates of this stage.
    fn gate(self) -> Option<&'static str> {
        match self {
            Stage::Alpha => Some(ALL_ALPHA),
            Stage::Beta => Some(ALL_BETA),
            Stage::Stable => None,
        }
    }
}

/// One gate: its name, its stage, whether it is enabled by default, and its field.
type Gate = (&'static str, Stage, bool, fn(&mut FeatureGates) -> &mut bool);

const ALL_ALPHA: &str = "AllAlpha";
const ALL_BETA: &str = "AllBeta";

const GATES: &[Gate] = &[
    ("CompactHashCheck", Stage::Alpha, false, |gates| &mut gates.compact_hash_check),
    ("ExtendedResponseHeaders", Stage::Stable, true, |gates| &mut gates.extended_response_headers),
    ("FastLeaseKeepAlive", Stage::Beta, true, |gates| &mut gates.fast_lease_keep_alive),
    ("InitialCorruptCheck", Stage::Alpha, false, |gates| &mut gates.initial_corrupt_check),
    ("LeaseCheckpoint", Stage::Alpha, false, |gates| &mut gates.lease_checkpoint),
    ("LeaseCheckpointPersist", Stage::Alpha, false, |gates| &mut gates.lease_checkpoint_persist),
    ("PriorityRequest", Stage::Alpha, false, |gates| &mut gates.priority_request),
    ("RootOnlyArchive", Stage::Stable, true, |gates| &mut gates.root_only_archive),
    ("SetMemberLocalAddr", Stage::Alpha, false, |gates| &mut gates.set_member_local_addr),
    ("StopGRPCServiceOnDefrag", Stage::Alpha, false, |gates| {
        &mut gates.stop_grpc_service_on_defrag
    }),
    ("TxnModeWriteWithSharedBuffer", Stage::Beta, true, |gates| {
        &mut gates.txn_mode_write_with_shared_buffer
    }),
    ("WatchProgressPush", Stage::Stable, true, |gates| &mut gates.watch_progress_push),
];

impl FeatureGates {
    /// Parses `Name=true,Other=false`. `AllAlpha` and `AllBeta` apply to the gates of their stage
    /// that are not set explicitly. The error is etcd's message.
    pub(crate) fn parse(text: &str) -> Result<FeatureGates, String> {
        let assigned = assignments(text)?;
        let given = |name: &str| {
            assigned.iter().rev().find(|(given, _)| *given == name).map(|(_, enabled)| *enabled)
        };
        let mut gates = FeatureGates::default();
        for (name, stage, default, field) in GATES {
            let stage_value = stage.gate().and_then(given);
            *field(&mut gates) = given(name).or(stage_value).unwrap_or(*default);
        }
        let is_enabled = |name| given(name).unwrap_or(false);
        gates.stage_gates = (is_enabled(ALL_ALPHA), is_enabled(ALL_BETA));
        Ok(gates)
    }

    /// Joins two valid values of the flag into one. As in etcd, the later one adds to the earlier, and
    /// its `AllAlpha` or `AllBeta` leaves the gates alone that the earlier one has set in any way.
    pub(crate) fn join(earlier: &str, later: &str) -> String {
        let assigned = assignments(earlier).unwrap_or_default();
        let by_stage = GATES.iter().filter_map(|(name, stage, ..)| {
            let (_, enabled) = assigned.iter().rfind(|(given, _)| Some(*given) == stage.gate())?;
            Some(format!("{name}={enabled},"))
        });
        format!("{}{earlier},{later}", by_stage.collect::<String>())
    }

    /// Lists the name, stage and value of every gate, including `AllAlpha` and `AllBeta`.
    pub fn list(&self) -> Vec<(&'static str, &'static str, bool)> {
        let mut gates = self.clone();
        let list = GATES.iter().map(|(name, stage, _, field)| {
            let stage = match stage {
                Stage::Alpha => "ALPHA",
                Stage::Beta => "BETA",
                Stage::Stable => "",
            };
            (*name, stage, *field(&mut gates))
        });
        let (alpha, beta) = self.stage_gates;
        list.chain([(ALL_ALPHA, "ALPHA", alpha), (ALL_BETA, "BETA", beta)]).collect()
    }

    /// The names of the gates that differ from their defaults.
    pub(crate) fn changed(&self) -> Vec<&'static str> {
        let mut gates = self.clone();
        let changed = GATES.iter().filter(|(_, _, default, field)| *field(&mut gates) != *default);
        changed.map(|(name, ..)| *name).collect()
    }
}

impl Default for FeatureGates {
    fn default() -> FeatureGates {
        let mut gates = FeatureGates {
            compact_hash_check: false,
            extended_response_headers: false,
            fast_lease_keep_alive: false,
            initial_corrupt_check: false,
            lease_checkpoint: false,
            lease_checkpoint_persist: false,
            priority_request: false,
            root_only_archive: false,
            set_member_local_addr: false,
            stop_grpc_service_on_defrag: false,
            txn_mode_write_with_shared_buffer: false,
            watch_progress_push: false,
            stage_gates: (false, false),
        };
        for (_, _, enabled, field) in GATES {
            *field(&mut gates) = *enabled;
        }
        gates
    }
}

impl TryFrom<String> for FeatureGates {
    type Error = String;

    fn try_from(text: String) -> Result<FeatureGates, String> {
        FeatureGates::parse(&text)
    }
}

/// Parses the `Name=value` pairs in order. An unknown gate is an error.
fn assignments(text: &str) -> Result<Vec<(&str, bool)>, String> {
    let mut assigned = Vec::new();
    for item in text.split(',').filter(|item| !item.is_empty()) {
        let (name, value) = match item.split_once('=') {
            Some((name, value)) => (name.trim(), value.trim()),
            None => return Err(format!("missing bool value for {}", item.trim())),
        };
        let enabled = parse_bool(value).ok_or_else(|| {
            let reason = format!("strconv.ParseBool: parsing {}: invalid syntax", quote(value));
            format!("invalid value of {name}={value}, err: {reason}")
        })?;
        assigned.push((name, enabled));
    }
    let known = |name| {
        [ALL_ALPHA, ALL_BETA].contains(&name) || GATES.iter().any(|(gate, ..)| *gate == name)
    };
    match assigned.iter().find(|(name, _)| !known(*name)) {
        Some((name, _)) => Err(format!("unrecognized feature gate: {name}")),
        None => Ok(assigned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        FeatureGates::parse(text).expect_err("the gates are refused")
    }

    #[test]
    fn the_beta_gates_are_enabled_by_default() {
        let gates = FeatureGates::parse("").expect("no gates are named");
        assert_eq!(gates, FeatureGates::default());
        assert!(gates.fast_lease_keep_alive && gates.txn_mode_write_with_shared_buffer);
        assert!(!gates.lease_checkpoint);
    }

    #[test]
    fn a_stage_applies_to_the_gates_that_are_not_set_explicitly() {
        let gates = FeatureGates::parse("AllAlpha=true, LeaseCheckpoint=0").expect("valid gates");
        assert!(gates.initial_corrupt_check && gates.stop_grpc_service_on_defrag);
        assert!(!gates.lease_checkpoint);
        let gates = FeatureGates::parse("AllBeta=false,FastLeaseKeepAlive=T").expect("valid gates");
        assert!(gates.fast_lease_keep_alive && !gates.txn_mode_write_with_shared_buffer);
        assert!(gates.extended_response_headers);
    }

    #[test]
    fn all_gates_are_listed_with_their_stages() {
        let gates = FeatureGates::parse("AllAlpha=true,LeaseCheckpoint=false").expect("valid");
        let list = gates.list();
        assert_eq!(list.len(), GATES.len() + 2);
        for gate in [
            ("LeaseCheckpoint", "ALPHA", false),
            ("PriorityRequest", "ALPHA", true),
            ("FastLeaseKeepAlive", "BETA", true),
            ("AllAlpha", "ALPHA", true),
            ("AllBeta", "BETA", false),
        ] {
            assert!(list.contains(&gate), "{gate:?}");
        }
    }

    #[test]
    fn the_last_value_of_a_gate_wins() {
        let gates = FeatureGates::parse("PriorityRequest=true,PriorityRequest=false");
        assert!(!gates.expect("valid gates").priority_request);
    }

    #[test]
    fn bad_gates_get_etcds_messages() {
        assert_eq!(error("LeaseCheckpoint"), "missing bool value for LeaseCheckpoint");
        assert_eq!(error("Nope=true"), "unrecognized feature gate: Nope");
        assert_eq!(
            error("LeaseCheckpoint=yes"),
            "invalid value of LeaseCheckpoint=yes, err: \
             strconv.ParseBool: parsing \"yes\": invalid syntax"
        );
    }
}
