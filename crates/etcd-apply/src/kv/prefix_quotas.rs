//! Quotas of key prefixes. They count live keys and values, which are the same on every member.

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Reader};
use etcd_proto::etcdserverpb::PutRequest;
use etcd_storage::{Batch, Storage, Table};
use prost::Message;
use prost::encoding::{WireType, decode_key, message};

use crate::{Error, Refusal};

/// The field of the command that sets the quotas. `InternalRaftRequest` does not have it, as
/// programs construct that with all its fields.
const COMMAND_FIELD: u32 = 10_100;
/// The key of the quotas in [`Table::Cluster`].
const QUOTAS: &[u8] = b"prefixQuotas";

/// The quota of one prefix; zero means no limit.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PrefixQuota {
    /// The prefix.
    #[prost(bytes = "bytes", tag = "1")]
    pub prefix: Bytes,
    /// The maximum number of live keys.
    #[prost(int64, tag = "2")]
    pub max_keys: i64,
    /// The maximum length of these keys and their values.
    #[prost(int64, tag = "3")]
    pub max_bytes: i64,
}

/// All quotas of a cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PrefixQuotas {
    /// A key counts against each of these whose prefix it has.
    #[prost(message, repeated, tag = "1")]
    pub quotas: Vec<PrefixQuota>,
}

impl PrefixQuotas {
    /// The command that replaces all quotas.
    pub fn command(&self) -> Bytes {
        let mut command = Vec::new();
        message::encode(COMMAND_FIELD, self, &mut command);
        command.into()
    }

    pub(crate) fn of_command(mut command: &[u8]) -> Option<PrefixQuotas> {
        let is_own = decode_key(&mut command).ok()? == (COMMAND_FIELD, WireType::LengthDelimited);
        is_own.then(|| PrefixQuotas::decode_length_delimited(command).ok())?
    }
}

/// A quota, and how much of it is used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrefixUsage {
    /// The quota.
    pub quota: PrefixQuota,
    /// The live keys with the prefix.
    pub keys: i64,
    /// The length of these keys and their values.
    pub bytes: i64,
}

/// The usage of all quotas. Only the quotas are stored: the usage is counted when they are loaded.
#[derive(Debug, Default)]
pub(crate) struct QuotaTracker(pub(crate) Vec<PrefixUsage>);

impl QuotaTracker {
    pub(crate) fn load(storage: &Storage, reader: &Reader<'_>) -> Result<QuotaTracker, Error> {
        let stored = PrefixQuotas::decode(storage.get(Table::Cluster, QUOTAS)?.unwrap_or_default());
        let stored = stored
            .map_err(|error| Error::Damaged { table: "cluster", reason: error.to_string() })?;
        QuotaTracker::default().with(stored, reader)
    }

    /// Replaces the quotas.
    pub(crate) fn set(
        &mut self,
        quotas: PrefixQuotas,
        reader: &Reader<'_>,
        batch: &mut Batch,
    ) -> Result<(), Error> {
        match quotas.quotas.is_empty() {
            true => batch.delete(Table::Cluster, QUOTAS),
            false => batch.put(Table::Cluster, QUOTAS, &quotas.encode_to_vec()),
        }
        *self = self.with(quotas, reader)?;
        Ok(())
    }

    fn with(&self, quotas: PrefixQuotas, reader: &Reader<'_>) -> Result<QuotaTracker, Error> {
        let usage = |quota: PrefixQuota| {
            let (keys, bytes) = match self.0.iter().find(|known| known.quota.prefix == quota.prefix)
            {
                Some(known) => (known.keys, known.bytes),
                None => measure(reader, &quota.prefix, &KeyRange::From(Bytes::new()))?,
            };
            Ok(PrefixUsage { quota, keys, bytes })
        };
        quotas.quotas.into_iter().map(usage).collect::<Result<_, _>>().map(QuotaTracker)
    }

    /// Refuses puts that together grow a prefix beyond its quota.
    pub(crate) fn check(&self, reader: &Reader<'_>, puts: &[&PutRequest]) -> Result<(), Error> {
        for PrefixUsage { quota, keys, bytes } in &self.0 {
            let mut added = (0, 0);
            for put in
                puts.iter().filter(|put| !put.ignore_value && put.key.starts_with(&quota.prefix))
            {
                let (keys, bytes) = growth(reader, &put.key, &put.value)?;
                added = (added.0 + keys, added.1 + bytes);
            }
            let exceeds =
                |used: i64, added: i64, max: i64| max > 0 && added > 0 && used + added > max;
            if exceeds(*keys, added.0, quota.max_keys) || exceeds(*bytes, added.1, quota.max_bytes)
            {
                return Err(Refusal::PrefixQuota.into());
            }
        }
        Ok(())
    }

    /// Counts a put that is about to be executed.
    pub(crate) fn put(
        &mut self,
        reader: &Reader<'_>,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Error> {
        for usage in self.0.iter_mut().filter(|usage| key.starts_with(&usage.quota.prefix)) {
            let (keys, bytes) = growth(reader, key, value)?;
            usage.keys += keys;
            usage.bytes += bytes;
        }
        Ok(())
    }

    /// Counts a delete that is about to be executed.
    pub(crate) fn delete(&mut self, reader: &Reader<'_>, range: &KeyRange) -> Result<(), Error> {
        for usage in &mut self.0 {
            let (keys, bytes) = measure(reader, &usage.quota.prefix, range)?;
            usage.keys -= keys;
            usage.bytes -= bytes;
        }
        Ok(())
    }
}

/// The keys and the bytes that a put adds.
fn growth(reader: &Reader<'_>, key: &[u8], value: &[u8]) -> Result<(i64, i64), Error> {
    let (keys, bytes) = reader.measure(KeyRange::One(Bytes::copy_from_slice(key)))?;
    Ok((1 - keys as i64, (key.len() + value.len()) as i64 - bytes as i64))
}

/// The live keys of a range that have a prefix, and their bytes.
fn measure(reader: &Reader<'_>, prefix: &Bytes, range: &KeyRange) -> Result<(i64, i64), Error> {
    let prefix_end = || {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
        Some(Bytes::from([&prefix[..last], &[prefix[last] + 1]].concat()))
    };
    let within = |start: &Bytes, end: Option<Bytes>| {
        let start = start.max(prefix).clone();
        match end.into_iter().chain(prefix_end()).min() {
            Some(end) => (start < end).then_some(KeyRange::Span(start, end)),
            None => Some(KeyRange::From(start)),
        }
    };
    let range = match range {
        KeyRange::One(key) => key.starts_with(prefix).then(|| range.clone()),
        KeyRange::From(start) => within(start, None),
        KeyRange::Span(start, end) => within(start, Some(end.clone())),
    };
    let (keys, bytes) = range.map_or(Ok((0, 0)), |range| reader.measure(range))?;
    Ok((keys as i64, bytes as i64))
}
