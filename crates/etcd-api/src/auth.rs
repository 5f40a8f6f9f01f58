//! The Auth service.

pub(crate) mod login;
mod password_change;
pub(crate) mod service;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use self::login::Login;
use self::service::AuthService;
use crate::components::Components;

/// Builds the service.
pub(crate) fn service(member: &Components) -> Arc<AuthService> {
    let login = Arc::new(Login {
        raft: member.raft.clone(),
        views: member.views.clone(),
        limits: member.limits.clone(),
        authentication: member.authentication.clone(),
        headers: member.headers.clone(),
        proposer: member.proposer.clone(),
    });
    Arc::new(AuthService {
        views: member.views.clone(),
        limits: member.limits.clone(),
        authentication: member.authentication.clone(),
        headers: member.headers.clone(),
        authorizer: member.authorizer.clone(),
        admission: member.admission.clone(),
        writer: member.writer.clone(),
        login: login.clone(),
    })
}
