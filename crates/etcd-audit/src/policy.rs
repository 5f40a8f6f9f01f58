//! Decides which requests are logged.

use crate::record::Range;
use crate::{Class, Error, Record};

#[derive(Debug, Default)]
pub(crate) struct Policy {
    classes: Vec<Class>,
    selects_denied: bool,
    prefixes: Vec<String>,
}

impl Policy {
    pub(crate) fn new(events: &[String], prefixes: &[String]) -> Result<Policy, Error> {
        let prefixes = prefixes.iter().filter(|prefix| !prefix.is_empty()).cloned().collect();
        let mut policy = Policy { prefixes, ..Policy::default() };
        for event in events {
            match event.trim() {
                "writes" => policy.classes.push(Class::Write),
                "admin" => policy.classes.push(Class::Admin),
                "logins" => policy.classes.push(Class::Login),
                "reads" => policy.classes.push(Class::Read),
                "denied" => policy.selects_denied = true,
                "" => {}
                _ => return Err(Error::UnknownEvent(event.clone())),
            }
        }
        Ok(policy)
    }

    pub(crate) fn has_prefixes(&self) -> bool {
        !self.prefixes.is_empty()
    }

    pub(crate) fn selects(&self, record: &Record) -> bool {
        let may_touch = |prefix: &String| {
            record.omitted_ranges > 0
                || record.ranges.iter().any(|it| overlaps(it, prefix.as_bytes()))
        };
        self.classes.contains(&record.class)
            || self.selects_denied && record.is_denied
            || self.prefixes.iter().any(may_touch)
    }
}

fn overlaps(Range { key, end, .. }: &Range, prefix: &[u8]) -> bool {
    key.starts_with(prefix) || &key[..] < prefix && (end[..] == [0] || &end[..] > prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_selected_if_its_range_overlaps_a_prefix() {
        let policy = Policy::new(&[], &["/s/".to_owned()]).unwrap();
        let selects = |(key, end): (&'static str, &'static str)| {
            let mut record = Record::new("Range", Class::Read);
            record.add_range("read", &key.into(), &end.into());
            policy.selects(&record)
        };
        assert_eq!(
            [("/s/a", ""), ("\0", "\0"), ("/", "0"), ("/a", "/s/\0")].map(selects),
            [true; 4]
        );
        assert_eq!(
            [("/s", ""), ("/a", "/s/"), ("/s0", "\0"), ("/t", "/u")].map(selects),
            [false; 4]
        );
    }
}
