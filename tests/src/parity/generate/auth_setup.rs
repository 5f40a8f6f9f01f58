//! The first steps of a sequence with authentication: they create users and roles, and log in.

use super::users::{PASSWORD, ROLES, USERS, grant_permission};
use crate::parity::call::Call;
use crate::parity::caller::Caller;
use crate::parity::operation::{Operation, Step};
use etcd_proto::etcdserverpb as pb;
use proptest::prelude::*;

/// The number of random permissions that are granted.
const PERMISSIONS: usize = 6;

/// Returns the setup steps. The store may still hold users and roles of earlier sequences.
pub(super) fn steps() -> Vec<BoxedStrategy<Step>> {
    let step = |operation: Call| {
        let operation = Operation::Call(operation);
        Just(Step { member: 0, caller: Caller::Anonymous, operation }).boxed()
    };
    let mut steps: Vec<BoxedStrategy<Step>> = Vec::new();
    // Recreates root, since an earlier sequence may have changed its password.
    steps.push(step(Call::UserDelete(pb::AuthUserDeleteRequest { name: "root".to_owned() })));
    steps.push(step(add("root")));
    steps.push(step(grant("root", "root")));
    for name in ROLES.map(str::to_owned) {
        steps.push(step(Call::RoleDelete(pb::AuthRoleDeleteRequest { role: name.clone() })));
        steps.push(step(Call::RoleAdd(pb::AuthRoleAddRequest { name })));
    }
    let permission = grant_permission().prop_map(|call| Step {
        member: 0,
        caller: Caller::Anonymous,
        operation: Operation::Call(call),
    });
    let permission = permission.boxed();
    steps.extend(std::iter::repeat_with(|| permission.clone()).take(PERMISSIONS));
    for (user, role) in USERS.into_iter().zip(ROLES) {
        steps.push(step(add(user)));
        steps.push(step(grant(user, role)));
    }
    steps.push(step(Call::AuthEnable));
    for (slot, name) in ["root"].into_iter().chain(USERS).enumerate() {
        let (name, password) = (name.to_owned(), PASSWORD.to_owned());
        let login = pb::AuthenticateRequest { name, password };
        steps.push(step(Call::Authenticate(slot, login)));
    }
    steps
}

fn add(name: &str) -> Call {
    let (name, password) = (name.to_owned(), PASSWORD.to_owned());
    Call::UserAdd(pb::AuthUserAddRequest { name, password, ..Default::default() })
}

fn grant(user: &str, role: &str) -> Call {
    let (user, role) = (user.to_owned(), role.to_owned());
    Call::UserGrantRole(pb::AuthUserGrantRoleRequest { user, role })
}
