//! What a pod decides. What it has seen goes in, and what it does comes out: there is no clock, network or file here.

pub(super) mod copies;
pub(super) mod recovery;
pub(super) mod start;
pub(super) mod stop;
pub(super) mod update;
