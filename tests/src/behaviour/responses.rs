//! Prints responses in script format. Fields that are zero are omitted.
//!
//! A complete header is printed as `rev=5`, since its ids and term differ between runs. Any other
//! header lists its fields: `header{rev=5}` has only a revision. A key is printed as `a=value
//! create=2 mod=3 version=2 lease=5`.

use super::literal::{ALARMS, name_of, show_bytes};
use super::output::{Output, Show, show_status};
use anyhow::Result;
use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::event::EventType;
use etcd_proto::mvccpb::{Event, KeyValue};
use pb::response_op::Response;
use prost::Message;
use tonic::Status;

/// Formats the response messages of a call, and its status if it failed.
///
/// # Errors
///
/// When a message is not of the method's type.
pub fn show_call(method: &str, messages: &[Bytes], failure: Option<&Status>) -> Result<String> {
    let mut output = Output::default();
    for message in messages {
        show_message(method, message, &mut output)?;
    }
    if let Some(status) = failure {
        output.line(show_status(status));
    }
    Ok(output.text())
}

fn show_message(method: &str, message: &Bytes, output: &mut Output) -> Result<()> {
    fn decoded<T: Message + Default + Show>(message: &Bytes, output: &mut Output) -> Result<()> {
        T::decode(message.clone())?.show(output);
        Ok(())
    }
    match method {
        "KV/Range" => decoded::<pb::RangeResponse>(message, output),
        "KV/RangeStream" => decoded::<pb::RangeStreamResponse>(message, output),
        "KV/Put" => decoded::<pb::PutResponse>(message, output),
        "KV/DeleteRange" => decoded::<pb::DeleteRangeResponse>(message, output),
        "KV/Txn" => decoded::<pb::TxnResponse>(message, output),
        "KV/Compact" => decoded::<pb::CompactionResponse>(message, output),
        "Maintenance/HashKV" => decoded::<pb::HashKvResponse>(message, output),
        "Maintenance/Alarm" => decoded::<pb::AlarmResponse>(message, output),
        "Maintenance/Status" => decoded::<pb::StatusResponse>(message, output),
        "Lease/LeaseGrant" => decoded::<pb::LeaseGrantResponse>(message, output),
        "Lease/LeaseRevoke" => decoded::<pb::LeaseRevokeResponse>(message, output),
        "Watch/Watch" => decoded::<pb::WatchResponse>(message, output),
        // Its only field is a header, which etcd 3.7 does not set.
        "Maintenance/Defragment" => {
            pb::DefragmentResponse::decode(message.clone())?;
            output.line(show_bytes(&[]));
            Ok(())
        }
        _ => {
            output.line(show_bytes(message));
            Ok(())
        }
    }
}

/// A builder for a line that omits zero fields.
#[derive(Default)]
struct Line(Vec<String>);

impl Line {
    fn with(header: Option<&pb::ResponseHeader>) -> Line {
        Line(vec![show_header(header)])
    }

    fn word(mut self, word: impl Into<String>) -> Line {
        self.0.push(word.into());
        self
    }

    fn number(self, name: &str, number: i64) -> Line {
        if number == 0 { self } else { self.word(format!("{name}={number}")) }
    }

    fn flag(self, name: &str, is_set: bool) -> Line {
        if is_set { self.word(name) } else { self }
    }

    fn end(self, output: &mut Output) {
        output.line(self.0.join(" "));
    }
}

fn show_header(header: Option<&pb::ResponseHeader>) -> String {
    let Some(header) = header else { return "no-header".to_owned() };
    if header.cluster_id != 0 && header.member_id != 0 && header.raft_term != 0 {
        return format!("rev={}", header.revision);
    }
    let mut line = Line::default();
    line = line.number("rev", header.revision);
    line = line.flag("cluster", header.cluster_id != 0).flag("member", header.member_id != 0);
    format!("header{{{}}}", line.flag("term", header.raft_term != 0).0.join(" "))
}

impl Show for KeyValue {
    fn show(&self, output: &mut Output) {
        Line::default()
            .word(format!("{}={}", show_bytes(&self.key), show_bytes(&self.value)))
            .number("create", self.create_revision)
            .number("mod", self.mod_revision)
            .number("version", self.version)
            .number("lease", self.lease)
            .end(output);
    }
}

/// Prints a key-value pair with `word` before it.
fn show_pair(word: &str, pair: &KeyValue, output: &mut Output) {
    pair.show(output);
    output.prefix_line(output.len() - 1, word);
}

impl Show for pb::RangeResponse {
    fn show(&self, output: &mut Output) {
        Line::with(self.header.as_ref())
            .number("count", self.count)
            .flag("more", self.more)
            .end(output);
        output.list(&self.kvs, Show::show);
    }
}

impl Show for pb::RangeStreamResponse {
    fn show(&self, output: &mut Output) {
        match &self.range_response {
            Some(part) => part.show(output),
            None => output.line("nothing"),
        }
    }
}

impl Show for pb::PutResponse {
    fn show(&self, output: &mut Output) {
        Line::with(self.header.as_ref()).end(output);
        output.indented(|output| {
            self.prev_kv.iter().for_each(|pair| show_pair("prev", pair, output));
        });
    }
}

impl Show for pb::DeleteRangeResponse {
    fn show(&self, output: &mut Output) {
        let header = Line::with(self.header.as_ref());
        header.word(format!("deleted={}", self.deleted)).end(output);
        output.list(&self.prev_kvs, |pair, output| show_pair("prev", pair, output));
    }
}

impl Show for pb::TxnResponse {
    fn show(&self, output: &mut Output) {
        let outcome = if self.succeeded { "succeeded" } else { "failed" };
        Line::with(self.header.as_ref()).word(outcome).end(output);
        output.list(&self.responses, Show::show);
    }
}

impl Show for pb::ResponseOp {
    fn show(&self, output: &mut Output) {
        let start = output.len();
        let name = match &self.response {
            None => return output.line("nothing"),
            Some(Response::ResponseRange(response)) => {
                response.show(output);
                "range"
            }
            Some(Response::ResponsePut(response)) => {
                response.show(output);
                "put"
            }
            Some(Response::ResponseDeleteRange(response)) => {
                response.show(output);
                "delete"
            }
            Some(Response::ResponseTxn(response)) => {
                response.show(output);
                "txn"
            }
        };
        output.prefix_line(start, name);
    }
}

impl Show for pb::CompactionResponse {
    fn show(&self, output: &mut Output) {
        Line::with(self.header.as_ref()).end(output);
    }
}

impl Show for pb::HashKvResponse {
    fn show(&self, output: &mut Output) {
        Line::with(self.header.as_ref())
            .word(format!("hash={}", self.hash))
            .number("compact_revision", self.compact_revision)
            .number("hash_revision", self.hash_revision)
            .end(output);
    }
}

impl Show for pb::LeaseGrantResponse {
    fn show(&self, output: &mut Output) {
        let line = Line::with(self.header.as_ref()).number("id", self.id).number("ttl", self.ttl);
        let line = if self.error.is_empty() { line } else { line.word(&self.error) };
        line.end(output);
    }
}

impl Show for pb::LeaseRevokeResponse {
    fn show(&self, output: &mut Output) {
        Line::with(self.header.as_ref()).end(output);
    }
}

impl Show for pb::AlarmResponse {
    fn show(&self, output: &mut Output) {
        let own = self.header.as_ref().map_or(0, |header| header.member_id);
        Line::with(self.header.as_ref()).end(output);
        output.list(&self.alarms, |alarm, output| {
            let member = if alarm.member_id == own {
                "of the member that answers".to_owned()
            } else {
                format!("of member {}", alarm.member_id)
            };
            output.line(format!("{} {member}", name_of(ALARMS, alarm.alarm)));
        });
    }
}

/// Omits sizes, raft's indexes and term, and the storage version, which depend on timing.
impl Show for pb::StatusResponse {
    fn show(&self, output: &mut Output) {
        let own = self.header.as_ref().map_or(0, |header| header.member_id);
        Line::with(self.header.as_ref())
            .word(format!("version={}", self.version))
            .flag("leader", self.leader == own)
            .flag("learner", self.is_learner)
            .number("db_size_quota", self.db_size_quota)
            .end(output);
        output.list(&self.errors, |error, output| {
            // Go puts one or two spaces between fields, so that nobody relies on the text.
            let error = error.replace(&own.to_string(), "OWN").replace("  ", " ");
            output.line(format!("error {error}"));
        });
    }
}

impl Show for pb::WatchResponse {
    fn show(&self, output: &mut Output) {
        let line = Line::with(self.header.as_ref())
            .word(format!("id={}", self.watch_id))
            .flag("created", self.created)
            .flag("canceled", self.canceled)
            .number("compact_revision", self.compact_revision)
            .flag("fragment", self.fragment);
        let line = match self.cancel_reason.as_str() {
            "" => line,
            reason => line.word(format!("reason: {reason}")),
        };
        line.end(output);
        output.list(&self.events, Show::show);
    }
}

impl Show for Event {
    fn show(&self, output: &mut Output) {
        let name = match EventType::try_from(self.r#type) {
            Ok(EventType::Put) => "put".to_owned(),
            Ok(EventType::Delete) => "delete".to_owned(),
            Err(_) => format!("?{}", self.r#type),
        };
        match &self.kv {
            Some(pair) => show_pair(&name, pair, output),
            None => output.line(name),
        }
        output.indented(|output| {
            self.prev_kv.iter().for_each(|pair| show_pair("prev", pair, output));
        });
    }
}
