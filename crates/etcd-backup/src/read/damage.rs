//! The objects of a timeline that cannot be used.

use std::collections::{BTreeMap, BTreeSet};

use crate::Error;
use crate::error::COLD;
use crate::format::name::Name;

#[derive(Debug, Clone, Default)]
pub(crate) struct Damage {
    /// Each with a sentence that gives the reason.
    damaged: BTreeMap<Name, String>,
    /// Those in an archive tier. A lifecycle rule can move thousands there.
    cold: BTreeSet<Name>,
    /// Whether an object has vanished after its listing.
    pub(super) has_vanished: bool,
}

impl Damage {
    pub(crate) fn new() -> Damage {
        Damage::default()
    }

    pub(super) fn add(&mut self, name: Name, error: &Error) {
        self.has_vanished |= matches!(error, Error::Missing(_));
        if error.is_cold() {
            self.cold.insert(name);
        } else {
            self.damaged.insert(name, error.to_string());
        }
    }

    pub(super) fn contains(&self, name: &Name) -> bool {
        self.damaged.contains_key(name) || self.cold.contains(name)
    }

    pub(super) fn count(&self) -> usize {
        self.damaged.len() + self.cold.len()
    }

    pub(super) fn has_cold(&self) -> bool {
        !self.cold.is_empty()
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = String> {
        let cold = self.cold.first().map(|first| match self.cold.len() - 1 {
            0 => format!("{first} {COLD}"),
            more => format!("{first} {COLD}, and so are at least {more} more objects"),
        });
        self.damaged.values().cloned().chain(cold)
    }
}
