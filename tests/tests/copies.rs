//! A copy of the data, or a rehearsal of a restore, never harms the real cluster or misleads its clients.

mod volumes;
mod pasts;
mod terms;
mod outvoted;
mod rehearsal;
