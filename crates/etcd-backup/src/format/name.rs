//! The names of objects.

use std::fmt;
use std::str::FromStr;

use etcd_input::quote;

use crate::Error;

/// One past of one cluster: a folder of the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimelineId {
    /// Derived from the cluster's id and its history.
    pub(crate) owner: u64,
    /// From 1 on. It grows if the owner's data were rolled back or copied.
    pub(crate) fork: u32,
}

/// The place of an upload in a timeline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sequence {
    /// Each gap begins a new chain.
    pub(crate) chain: u32,
    pub(crate) number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub(crate) timeline: TimelineId,
    /// The last upload in an object of changes, or the last one before a base was begun.
    pub(crate) sequence: Sequence,
    pub(crate) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Invariant: `uploads` is a power of two, and divides the number of the first one. So two
    /// objects are disjoint, or one contains the other.
    Changes {
        uploads: u64,
    },
    Part {
        base: u32,
        number: u32,
    },
    /// Completes a base.
    Manifest {
        base: u32,
        parts: u32,
    },
}

impl TimelineId {
    /// The history id of a timeline that is written from a copy of the cluster, and not by a
    /// member.
    pub(crate) const HISTORY_OF_COPY: u64 = u64::MAX;
}

impl Sequence {
    pub(crate) fn next(self) -> Sequence {
        Sequence { number: self.number + 1, ..self }
    }
}

impl Name {
    pub(crate) fn upload(timeline: TimelineId, sequence: Sequence) -> Name {
        Name { timeline, sequence, kind: Kind::Changes { uploads: 1 } }
    }

    /// Returns `None` for every name that no uploader writes.
    pub(crate) fn parse(text: &str) -> Option<Name> {
        let (timeline, file) = text.split_once('/')?;
        let words: Vec<_> = file.split('-').collect();
        let [chain, number, rest @ ..] = &words[..] else { return None };
        let sequence = Sequence { chain: chain.parse().ok()?, number: number.parse().ok()? };
        let (end, _) = (sequence.number.checked_add(1)?, sequence.chain.checked_add(1)?);
        let hex = |word| u32::from_str_radix(word, 16).ok();
        let kind = match *rest {
            ["changes", count] => {
                let is_aligned = |it: &u64| it.is_power_of_two() && end.is_multiple_of(*it);
                Kind::Changes { uploads: count.parse().ok().filter(is_aligned)? }
            }
            ["base", id, "part", n] => Kind::Part { base: hex(id)?, number: n.parse().ok()? },
            ["base", id, "total", n] => Kind::Manifest { base: hex(id)?, parts: n.parse().ok()? },
            _ => return None,
        };
        let name = Name { timeline: timeline.parse().ok()?, sequence, kind };
        (name.to_string() == text).then_some(name)
    }

    /// The first upload in an object of changes.
    pub(crate) fn first(self) -> Sequence {
        let Kind::Changes { uploads } = self.kind else { return self.sequence };
        Sequence { number: self.sequence.number + 1 - uploads, ..self.sequence }
    }

    /// The id of the base to which it belongs.
    pub(crate) fn base(self) -> Option<u32> {
        match self.kind {
            Kind::Part { base, .. } | Kind::Manifest { base, .. } => Some(base),
            Kind::Changes { .. } => None,
        }
    }

    /// The parts that a manifest completes.
    pub(crate) fn parts(self) -> impl Iterator<Item = Name> + Send {
        let (base, parts) = match self.kind {
            Kind::Manifest { base, parts } => (base, parts),
            _ => (0, 0),
        };
        (0..parts).map(move |number| Name { kind: Kind::Part { base, number }, ..self })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}-", self.timeline, self.sequence)?;
        match self.kind {
            Kind::Changes { uploads } => write!(formatter, "changes-{uploads:06}"),
            Kind::Part { base, number } => write!(formatter, "base-{base:08x}-part-{number:06}"),
            Kind::Manifest { base, parts } => write!(formatter, "base-{base:08x}-total-{parts:06}"),
        }
    }
}

impl fmt::Display for Sequence {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:06}-{:012}", self.chain, self.number)
    }
}

impl fmt::Display for TimelineId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}-{}", self.owner, self.fork)
    }
}

impl FromStr for TimelineId {
    type Err = Error;

    fn from_str(text: &str) -> Result<TimelineId, Error> {
        let parsed = text.split_once('-').and_then(|(owner, fork)| {
            let owner = u64::from_str_radix(owner, 16).ok()?;
            Some(TimelineId { owner, fork: fork.parse().ok()? })
        });
        parsed.filter(|id| id.to_string() == text).ok_or_else(|| {
            Error::Options(format!(
                "{} is no timeline: `etcdutl backup describe` lists them",
                quote(text)
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_an_uploader_writes_are_parsed() {
        for (file, is_ours) in [
            ("000001-000000000007-changes-000004", true),
            ("000001-000000000007-base-0000abcd-part-000000", true),
            ("000001-000000000007-base-0000abcd-total-000001", true),
            ("000001-000000000006-changes-000004", false),
            ("000001-000000000007-changes-000000", false),
            ("000001-000000000007-changes-000004.bak", false),
            ("1-7-changes-4", false),
        ] {
            let name = Name::parse(&format!("00000000000000ab-1/{file}"));
            assert_eq!(name.is_some(), is_ours, "{file}");
        }
    }
}
