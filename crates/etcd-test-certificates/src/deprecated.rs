//! Earlier names of public items.

use std::path::Path;

use crate::{Authority, Identity};

/// The earlier name of [`PARTIAL_HANDSHAKE`](crate::PARTIAL_HANDSHAKE).
#[deprecated(note = "renamed to `PARTIAL_HANDSHAKE`")]
pub const BEGUN_HANDSHAKE: [u8; 5] = crate::PARTIAL_HANDSHAKE;

/// The earlier name of [`raise_open_file_limit`](crate::raise_open_file_limit).
#[deprecated(note = "renamed to `raise_open_file_limit`")]
pub fn allows_files(needed: u64) -> bool {
    crate::raise_open_file_limit(needed)
}

/// The earlier name of [`self_signed`](crate::self_signed).
#[deprecated(note = "renamed to `self_signed`")]
pub fn own_authority(directory: &Path, names: &[&str]) -> Identity {
    crate::self_signed(directory, names)
}

impl Authority {
    /// The earlier name of [`Authority::revocation_list`].
    #[deprecated(note = "renamed to `revocation_list`")]
    pub fn list(&self, serial: u64) -> Vec<u8> {
        self.revocation_list(serial)
    }
}
