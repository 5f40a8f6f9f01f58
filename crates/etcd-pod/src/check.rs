//! The part of `helm test` that a member's health does not show: pods that wait, and authentication that is off.

use etcd_cli::{Failure, ParsedArgs};
use etcd_client_core::config::{Config, Credentials};

use super::names::{Names, Pod};
use super::objects::Container;
use super::{authentication, kubernetes};
use crate::Result;

/// Checks the pods of a release.
///
/// # Errors
/// A pod waits, or authentication is off although `config` has a password.
pub async fn check(args: &ParsedArgs, config: &Config) -> Result {
    let names = Names { statefulset: args.text("statefulset"), ..Names::default() };
    let mut problems = Vec::new();
    for pod in Pod::voters().chain(Pod::replicas()) {
        problems.extend(problem(&names, pod).await.map_err(Failure::error)?);
    }
    if !problems.is_empty() {
        return Err(Failure::error(problems.join("\n")));
    }
    if matches!(config.credentials, Credentials::Password { .. })
        && !authentication::is_enabled(config).await?
    {
        return Err(Failure::error("auth.enabled is set, but authentication is off"));
    }
    Ok(())
}

async fn problem(names: &Names, pod: Pod) -> Result<Option<String>, kubernetes::Error> {
    let name = names.name(pod);
    let Some(object) = kubernetes::pod(&name).await? else { return Ok(None) };
    let state = match &object.container {
        _ if object.grace_period.is_some() => "is terminating".to_owned(),
        Container::Stuck(reason) => format!("does not run ({reason})"),
        _ if !object.is_ready => "is not ready".to_owned(),
        _ => return Ok(None),
    };
    let reason = kubernetes::waiting(&name, &object).await?;
    Ok(Some(format!("{name} {state}: {}", reason.as_deref().unwrap_or("see kubectl describe pod"))))
}
