//! A set of revisions, written like `7,9-12`.

use std::fmt;
use std::ops::RangeInclusive;

use etcd_cli::{Failure, quote};
use etcd_console::Result;

/// Invariant: the ranges ascend, and do not touch.
pub(super) struct Revisions(pub(super) Vec<RangeInclusive<i64>>);

impl Revisions {
    pub(super) fn parse(text: &str) -> Result<Revisions> {
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last) = (first.parse().ok()?, last.parse().ok()?);
            (0 < first && first <= last).then_some(first..=last)
        };
        let ranges = text.split(',').map(range).collect::<Option<_>>();
        ranges.map(Revisions::merge).ok_or_else(|| {
            Failure::bad_arguments(format!("bad --revision {}: write 7, or 7,9-12", quote(text)))
        })
    }

    pub(super) fn contains(&self, revision: i64) -> bool {
        let at = self.0.partition_point(|range| *range.end() < revision);
        self.0.get(at).is_some_and(|range| range.contains(&revision))
    }

    fn merge(mut ranges: Vec<RangeInclusive<i64>>) -> Revisions {
        ranges.sort_by_key(|range| *range.start());
        ranges.dedup_by(|next, kept| {
            let touches = next.start() - 1 <= *kept.end();
            if touches {
                *kept = *kept.start()..=*kept.end().max(next.end());
            }
            touches
        });
        Revisions(ranges)
    }
}

impl FromIterator<i64> for Revisions {
    fn from_iter<I: IntoIterator<Item = i64>>(revisions: I) -> Revisions {
        Revisions::merge(revisions.into_iter().map(|revision| revision..=revision).collect())
    }
}

impl fmt::Display for Revisions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.0.iter().map(|range| match (range.start(), range.end()) {
            (first, last) if first == last => first.to_string(),
            (first, last) => format!("{first}-{last}"),
        });
        f.write_str(&parts.collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_sorted_and_merged() {
        assert_eq!(Revisions::parse("9-12,7,10,13,7").unwrap().to_string(), "7,9-13");
        assert!(["", "0", "-1", "3-2", "1,", "x"].iter().all(|bad| Revisions::parse(bad).is_err()));
    }
}
