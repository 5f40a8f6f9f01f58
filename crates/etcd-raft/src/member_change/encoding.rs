//! Encodes changes of the members and their results.

use bytes::Bytes;
use etcd_membership::{Change, Error, Member, MemberId};
use etcd_proto::raftpb::member_change::Kind;
use etcd_proto::raftpb::{MemberChange, MemberRecord, Message};
use prost::Message as _;

/// A request to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ChangeRequest {
    Change(Change),
    /// Adds a learner that the leader promotes.
    AddAutoPromoted(Member),
    /// Commits an entry without a member that has lost data.
    RejoinPoint(MemberId),
}

/// The leader's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ChangeResult {
    /// The leader has applied the entry at this index, which makes the change.
    Applied(u64),
    /// The current members do not allow it.
    Rejected(etcd_membership::Error),
    /// This member does not lead. It has done nothing.
    NotLeader,
}

/// The result is unknown: the change may be made.
const UNKNOWN: u8 = 0;
/// The member does not lead.
const NOT_LEADER: u8 = 1;
/// The numbers of errors.
const ERRORS: [(u8, Error); 7] = [
    (2, Error::IdRemoved),
    (3, Error::IdExists),
    (4, Error::IdNotFound),
    (5, Error::PeerUrlExists),
    (6, Error::NotLearner),
    (7, Error::TooManyLearners),
    (8, Error::LastVoter),
];

/// The `context` of a message with a request.
pub(crate) fn request_to_wire(request: &ChangeRequest) -> Bytes {
    let (kind, record) = match request {
        ChangeRequest::Change(change) => change_record(change),
        ChangeRequest::AddAutoPromoted(member) => {
            (Kind::AddAutoPromoted, change_record(&Change::Add(member.clone())).1)
        }
        ChangeRequest::RejoinPoint(id) => (
            Kind::RejoinPoint,
            MemberRecord { id: id.0, awaits_vote: true, ..MemberRecord::default() },
        ),
    };
    MemberChange { kind: kind.into(), member: Some(record) }.encode_to_vec().into()
}

fn change_record(change: &Change) -> (Kind, MemberRecord) {
    let mut record = MemberRecord { id: change.member().0, ..MemberRecord::default() };
    let kind = match change {
        Change::Add(member) => {
            record.peer_urls.clone_from(&member.peer_urls);
            record.is_learner = member.is_learner;
            Kind::Add
        }
        Change::Remove(_) => Kind::Remove,
        Change::UpdatePeerUrls(_, peer_urls) => {
            record.peer_urls.clone_from(peer_urls);
            Kind::UpdatePeerUrls
        }
        Change::Promote(_) => Kind::Promote,
    };
    (kind, record)
}

/// The reverse of [`request_to_wire`].
pub(crate) fn request_from_wire(context: &[u8]) -> Option<ChangeRequest> {
    let MemberChange { kind, member } = MemberChange::decode(context).ok()?;
    let MemberRecord { id, peer_urls, is_learner, awaits_vote } = member?;
    let id = MemberId(id);
    let member = |is_learner, urls| Member { is_learner, ..Member::unstarted(id, urls) };
    Some(match Kind::try_from(kind).ok()? {
        Kind::Add => ChangeRequest::Change(Change::Add(member(is_learner, peer_urls))),
        Kind::Remove => ChangeRequest::Change(Change::Remove(id)),
        Kind::UpdatePeerUrls => ChangeRequest::Change(Change::UpdatePeerUrls(id, peer_urls)),
        Kind::Promote => ChangeRequest::Change(Change::Promote(id)),
        Kind::RejoinPoint => awaits_vote.then_some(ChangeRequest::RejoinPoint(id))?,
        Kind::AddAutoPromoted => ChangeRequest::AddAutoPromoted(member(true, peer_urls)),
    })
}

/// The fields of a message with the result; `None` if it is unknown.
pub(crate) fn result_to_wire(result: Option<ChangeResult>) -> Message {
    let reject = |reason: u8| {
        let context = Bytes::copy_from_slice(&[reason]);
        Message { reject: true, context, ..Message::default() }
    };
    match result {
        Some(ChangeResult::Applied(index)) => Message { index, ..Message::default() },
        Some(ChangeResult::NotLeader) => reject(NOT_LEADER),
        Some(ChangeResult::Rejected(error)) => {
            let known = ERRORS.iter().find(|(_, known)| *known == error);
            reject(known.map_or(UNKNOWN, |(number, _)| *number))
        }
        None => reject(UNKNOWN),
    }
}

/// The reverse of [`result_to_wire`].
pub(crate) fn result_from_wire(message: &Message) -> Option<ChangeResult> {
    if !message.reject {
        return Some(ChangeResult::Applied(message.index));
    }
    match *message.context {
        [NOT_LEADER] => Some(ChangeResult::NotLeader),
        [number] => {
            let known = ERRORS.iter().find(|(known, _)| *known == number);
            known.map(|(_, error)| ChangeResult::Rejected(error.clone()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_decoded_as_encoded() {
        let (id, urls) = (MemberId(7), vec!["http://a:1".to_owned(), "http://b:1".to_owned()]);
        let member = Member { is_learner: true, ..Member::unstarted(id, urls.clone()) };
        let changes = [
            Change::Add(member.clone()),
            Change::Remove(id),
            Change::UpdatePeerUrls(id, urls),
            Change::Promote(id),
        ];
        for request in changes
            .map(ChangeRequest::Change)
            .into_iter()
            .chain([ChangeRequest::RejoinPoint(id), ChangeRequest::AddAutoPromoted(member)])
        {
            assert_eq!(request_from_wire(&request_to_wire(&request)), Some(request));
        }
        assert_eq!(request_from_wire(b"\xff"), None);
    }

    #[test]
    fn results_are_decoded_as_encoded() {
        let rejected = ERRORS.map(|(_, error)| ChangeResult::Rejected(error));
        let others = [ChangeResult::Applied(7), ChangeResult::NotLeader];
        for result in others.into_iter().chain(rejected).map(Some).chain([None]) {
            assert_eq!(result_from_wire(&result_to_wire(result.clone())), result);
        }
    }
}
