//! Validates the certificate policies of a chain (RFC 5280, 6.1).
//!
//! A member asks for no particular policy. So it only matters whether the RFC's policy tree is empty
//! in the end, and its deepest level is enough to know that.

use std::collections::BTreeSet;

use crate::Certificate;

const ANY_POLICY: &[u8] = b"\x55\x1d\x20\x00";

/// Whether a chain, leaf first, has a policy throughout or needs none. The trusted certificate at its
/// end takes no part.
pub(crate) fn are_valid(chain: &[&Certificate]) -> bool {
    let [leaf, intermediates @ .., _] = chain else { return true };
    let mut expected = BTreeSet::from([ANY_POLICY]);
    let mut all_have_policies = true;
    // How many more certificates may do without a policy, map policies, and use `anyPolicy`.
    let (mut explicit, mut mapping, mut any) = (u64::MAX, u64::MAX, u64::MAX);
    for authority in intermediates.iter().rev() {
        let extensions = &authority.extensions;
        let is_self_issued = authority.issuer == authority.subject;
        all_have_policies &= !extensions.policies.is_empty();
        let valid = next_level(authority, &expected, if is_self_issued { u64::MAX } else { any });
        expected.clone_from(&valid);
        for (from, _) in &extensions.policy_mappings {
            expected.remove(&from[..]);
        }
        if mapping > 0 && all_have_policies {
            for (from, to) in &extensions.policy_mappings {
                if from == ANY_POLICY || to == ANY_POLICY {
                    return false;
                }
                if valid.contains(&from[..]) || valid.contains(ANY_POLICY) {
                    expected.insert(to);
                }
            }
        }
        for (left, limit) in [
            (&mut explicit, extensions.require_explicit_policy),
            (&mut mapping, extensions.inhibit_policy_mapping),
            (&mut any, extensions.inhibit_any_policy),
        ] {
            *left = left.saturating_sub(u64::from(!is_self_issued)).min(limit.unwrap_or(u64::MAX));
        }
    }
    let needs_policy = explicit <= 1 || leaf.extensions.require_explicit_policy == Some(0);
    !needs_policy || !next_level(leaf, &expected, any).is_empty()
}

/// The expected policies that a certificate has.
fn next_level<'c>(
    certificate: &'c Certificate,
    expected: &BTreeSet<&'c [u8]>,
    any_policies_left: u64,
) -> BTreeSet<&'c [u8]> {
    let mut valid = BTreeSet::new();
    for policy in &certificate.extensions.policies {
        match &policy[..] {
            ANY_POLICY if any_policies_left > 0 => valid.extend(expected),
            ANY_POLICY => {}
            policy if expected.contains(policy) || expected.contains(ANY_POLICY) => {
                valid.insert(policy);
            }
            _ => {}
        }
    }
    valid
}
