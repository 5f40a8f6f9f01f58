//! The part of `helm test` that a member's health does not show: pods that wait, and authentication that is off.

use etcd_cli::{Failure, ParsedArgs};

use super::names::{Names, Pod};
use super::objects::Container;
use super::{authentication, kubernetes};
use crate::Result;
use crate::client::config::Credentials;
use crate::settings::Settings;
use crate::terminal::print;

pub(super) async fn run(args: &ParsedArgs) -> Result {
    let names = Names { statefulset: args.text("statefulset"), ..Names::default() };
    let mut problems = Vec::new();
    for pod in Pod::voters().chain(Pod::replicas()) {
        problems.extend(problem(&names, pod).await.map_err(Failure::error)?);
    }
    if !problems.is_empty() {
        return Err(Failure::error(problems.join("\n")));
    }
    let config = Settings::read(args).await?.config;
    if matches!(config.credentials, Credentials::Password { .. })
        && !authentication::is_enabled(&config).await?
    {
        return Err(Failure::error("auth.enabled is set, but authentication is off"));
    }
    print("No pod waits\n")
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
