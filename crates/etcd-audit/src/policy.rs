//! Decides which requests are logged.

use std::sync::Arc;

use etcd_input::quote_list;

use crate::{Class, Error, Record};

#[derive(Debug, Default)]
pub(crate) struct Policy {
    classes: Vec<Class>,
    selects_denied: bool,
    pub(crate) prefixes: Arc<[String]>,
}

impl Policy {
    pub(crate) fn new(events: &[String], prefixes: &[String]) -> Result<Policy, Error> {
        let prefixes = prefixes.iter().flat_map(|text| meant_prefixes(text)).collect();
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
            record.omitted_ranges > 0 || record.ranges.iter().any(|it| it.overlaps(prefix))
        };
        self.classes.contains(&record.class)
            || self.selects_denied && record.is_denied
            || self.prefixes.iter().any(may_touch)
    }
}

/// Splits `text` at spaces, and cuts each word at its first `*`, since keys seldom contain either.
/// The resulting prefixes also match keys that do.
fn meant_prefixes(text: &str) -> Vec<String> {
    let before_star = |word: &str| word.split('*').next().unwrap_or_default().to_owned();
    let prefixes = Vec::from_iter(text.split_whitespace().map(before_star));
    if prefixes.iter().any(|prefix| prefix != text.trim()) {
        tracing::warn!(
            text,
            prefixes = %quote_list(&prefixes),
            "--audit-prefixes takes no spaces or wildcards, so these prefixes are audited"
        );
    }
    prefixes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_and_spaces_audit_what_was_meant() {
        let policy =
            Policy::new(&[], &["/s/*", " /t/", "/u/ /v/*/w", ""].map(str::to_owned)).unwrap();
        assert_eq!(*policy.prefixes, ["/s/", "/t/", "/u/", "/v/"]);
    }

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
