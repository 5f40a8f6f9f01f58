//! Checks a change of a password, and chooses its hash.
//!
//! All of that happens before the proposal. A new rule for the command itself would make members of different releases
//! diverge.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use etcd_auth::{ROOT, password};
use etcd_proto::etcdserverpb::AuthUserChangePasswordRequest;

use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::{Error, Limits};

const ADD_AGAIN: &str = "delete the user, add it with a password, and grant its roles again";
/// Root cannot be deleted while authentication is enabled.
const ADD_ANOTHER: &str = "add another user with a password, and grant it the role root";

/// Replaces the password of a request by its hash. Without a password the request's own hash stays, as in etcd.
///
/// The same password keeps its stored hash, because a new hash ends the user's watches.
///
/// # Errors
/// The caller is no administrator, or the change would leave the user without a password that works.
pub(super) async fn prepare(
    authorizer: &Authorizer,
    limits: &Limits,
    caller: &Caller,
    mut request: AuthUserChangePasswordRequest,
) -> Result<AuthUserChangePasswordRequest, Error> {
    let authentication = &authorizer.authentication;
    let new_password = std::mem::take(&mut request.password);
    let has_password = !password::is_empty(&new_password);
    if has_password {
        let hash = authentication.hash(new_password.clone()).await?;
        request.hashed_password = BASE64_STANDARD.encode(hash);
    }
    // The user may just have been added through another member.
    let deadline = caller.deadline(limits);
    make_linearizable(&authorizer.raft, deadline).await?;
    // Nobody else may learn anything about the stored password.
    authorizer.permit_admin(caller, deadline).await?;
    let store = authorizer.auth().store();
    let stored_hash = store.password_hash(&request.name).ok_or(Error::UserNotFound)?;
    if request.hashed_password.is_empty() {
        return Err(Error::EmptyPassword);
    }
    if store.lacks_password(&request.name) {
        let is_needed = store.is_enabled() && request.name == ROOT;
        return Err(Error::UserWithoutPassword(if is_needed { ADD_ANOTHER } else { ADD_AGAIN }));
    }
    if has_password && authentication.is_hash_of(new_password, stored_hash.clone()).await? {
        request.hashed_password = BASE64_STANDARD.encode(stored_hash);
    }
    Ok(request)
}
