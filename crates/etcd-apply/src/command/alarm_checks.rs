//! Refuses commands while an alarm is active.

use etcd_proto::etcdserverpb::AlarmType;

use crate::command::Command;
use crate::{Cluster, Refusal};

/// Checks that no active alarm forbids a command. Reads only replicated state, so that the result is
/// the same on every member. As in etcd, the CORRUPT alarm has precedence, and permissions are checked
/// after the alarms.
pub(crate) fn check_alarms(cluster: &Cluster, command: &Command) -> Result<(), Refusal> {
    if cluster.alarms.has(AlarmType::Corrupt) && depends_on_data(command) {
        return Err(Refusal::Corrupt);
    }
    // Commands that free space have no cost.
    if cluster.alarms.has(AlarmType::Nospace) && command.cost() > 0 {
        return Err(Refusal::NoSpace);
    }
    Ok(())
}

/// Whether the result of a command depends on keys or leases, which may differ between members.
fn depends_on_data(command: &Command) -> bool {
    matches!(
        command,
        Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compaction(_)
            | Command::LeaseGrant(_)
            | Command::LeaseRevoke(_)
            | Command::LeaseExpire(_)
            | Command::Keyspace(_)
            | Command::Unsupported("range")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
    use etcd_proto::etcdserverpb::request_op::Request;
    use etcd_proto::etcdserverpb::{AlarmRequest, PutRequest, RequestOp, TxnRequest};
    use etcd_storage::Batch;

    fn cluster(alarms: &[AlarmType]) -> Cluster {
        let mut cluster = Cluster::default();
        for alarm in alarms {
            let action = AlarmAction::Activate as i32;
            let request = AlarmRequest { action, member_id: 1, alarm: *alarm as i32 };
            cluster.alarms.execute(&request, &mut Batch::new());
        }
        cluster
    }

    fn txn_with_put_in_failure() -> Command {
        let put = RequestOp { request: Some(Request::RequestPut(PutRequest::default())) };
        Command::Txn(TxnRequest { failure: vec![put], ..TxnRequest::default() }.into())
    }

    fn check(alarms: &[AlarmType], command: &Command, expected: Result<(), Refusal>) {
        assert_eq!(check_alarms(&cluster(alarms), command), expected, "{alarms:?} {command:?}");
    }

    #[test]
    fn a_nospace_alarm_refuses_only_commands_that_use_space() {
        let alarms = [AlarmType::Nospace];
        check(&alarms, &Command::Put(PutRequest::default()), Err(Refusal::NoSpace));
        check(&alarms, &txn_with_put_in_failure(), Err(Refusal::NoSpace));
        check(&alarms, &Command::LeaseGrant(Default::default()), Err(Refusal::NoSpace));
        check(&alarms, &Command::Txn(TxnRequest::default().into()), Ok(()));
        check(&alarms, &Command::DeleteRange(Default::default()), Ok(()));
        check(&alarms, &Command::Compaction(Default::default()), Ok(()));
        check(&alarms, &Command::LeaseRevoke(Default::default()), Ok(()));
        check(&alarms, &Command::LeaseExpire(Default::default()), Ok(()));
    }

    #[test]
    fn a_corrupt_alarm_refuses_commands_on_data_and_has_precedence() {
        let alarms = [AlarmType::Nospace, AlarmType::Corrupt];
        check(&alarms, &Command::Put(PutRequest::default()), Err(Refusal::Corrupt));
        check(&alarms, &Command::Txn(TxnRequest::default().into()), Err(Refusal::Corrupt));
        check(&alarms, &Command::DeleteRange(Default::default()), Err(Refusal::Corrupt));
        check(&alarms, &Command::Compaction(Default::default()), Err(Refusal::Corrupt));
        check(&alarms, &Command::LeaseGrant(Default::default()), Err(Refusal::Corrupt));
        check(&alarms, &Command::LeaseRevoke(Default::default()), Err(Refusal::Corrupt));
        check(&alarms, &Command::LeaseExpire(Default::default()), Err(Refusal::Corrupt));
        check(&alarms, &Command::Alarm(Default::default()), Ok(()));
        check(&alarms, &Command::SetVersion(Default::default()), Ok(()));
    }

    #[test]
    fn without_alarms_everything_passes() {
        check(&[], &Command::Put(PutRequest::default()), Ok(()));
        check(&[], &txn_with_put_in_failure(), Ok(()));
    }
}
