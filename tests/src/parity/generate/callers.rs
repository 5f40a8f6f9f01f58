//! Generates the credentials of requests.

use crate::parity::caller::{Caller, TOKEN_SLOTS};
use proptest::prelude::*;

/// Tokens that no server issued. None has a raft index that members would wait for.
const FORGED: [&str; 4] = ["", "abcdefghijklmnop.1", "a.b.c", "no token"];

/// Mostly picks root's token, which is in slot 0, or a user's.
pub(super) fn caller() -> impl Strategy<Value = Caller> {
    prop_oneof![
        45 => Just(Caller::Token(0)),
        45 => (1..TOKEN_SLOTS).prop_map(Caller::Token),
        6 => Just(Caller::Anonymous),
        2 => prop::sample::select(FORGED.to_vec()).prop_map(Caller::Forged),
    ]
}
