//! The features of a state that not every release can apply.

use std::sync::Arc;

use parking_lot::Mutex;

/// A feature whose commands an earlier release would skip, so that its state would come to differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicatedFeature {
    /// Completes the sentence "this release lacks".
    pub name: &'static str,
    /// The first protocol between members that has the feature (`peers/gate/handshake.rs`).
    pub protocol: u32,
}

/// The features that a state uses. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct UsedFeatures {
    /// A member that has this one has all others too.
    newest: Arc<Mutex<Option<ReplicatedFeature>>>,
}

impl UsedFeatures {
    /// Notes that the state uses a feature. From now on, members of an earlier protocol are refused.
    pub fn add(&self, feature: ReplicatedFeature) {
        let mut newest = self.newest.lock();
        if newest.is_none_or(|newest| newest.protocol < feature.protocol) {
            *newest = Some(feature);
        }
    }

    /// A feature in use that a member of this protocol lacks.
    pub(crate) fn lacked_by(&self, protocol: u32) -> Option<ReplicatedFeature> {
        self.newest.lock().filter(|newest| protocol < newest.protocol)
    }
}
