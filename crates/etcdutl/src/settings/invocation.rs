//! How a member is started: by a unit, by a static pod, or with the flags and variables of this command.

use std::path::Path;
use std::{env, fs};

use etcd_cli::{Failure, ParsedArgs};
use etcd_config::{Action, ServerConfig};

use super::manifest;
use super::unit::Unit;

/// The arguments and the environment of a server.
pub(crate) struct Invocation {
    pub(super) arguments: Vec<String>,
    pub(super) environment: Vec<(String, String)>,
}

impl Invocation {
    /// Reads `--unit` or `--manifest`, or else this process's variables. `flags` come after the member's own.
    pub(crate) fn of(
        parsed: &ParsedArgs,
        flags: &[String],
    ) -> Result<(Invocation, Option<Unit>), Failure> {
        let unit = parsed.is_set("unit").then(|| Unit::show(&parsed.text("unit"))).transpose()?;
        let (mut arguments, environment) = match (&unit, parsed.is_set("manifest")) {
            (Some(_), true) => {
                return Err(Failure::bad_arguments("give only one of --unit and --manifest"));
            }
            (Some(unit), false) => (unit.flags()?, Vec::from_iter(unit.variables.clone())),
            (None, true) => {
                let path = parsed.text("manifest");
                let yaml = fs::read_to_string(&path);
                let yaml = yaml.map_err(|error| Failure::io("open", Path::new(&path), &error))?;
                manifest::read(&yaml).map_err(|it| Failure::error(format!("{path}: {it}")))?
            }
            (None, false) => {
                let variables = env::vars_os()
                    .filter_map(|(name, it)| name.into_string().ok().zip(it.into_string().ok()));
                (Vec::new(), variables.collect())
            }
        };
        arguments.extend_from_slice(flags);
        Ok((Invocation { arguments, environment }, unit))
    }

    pub(crate) fn load(&self) -> Result<Action, etcd_config::Error> {
        let environment = self.environment.iter().map(|(name, value)| (name.into(), value.into()));
        ServerConfig::load(self.arguments.iter().map(Into::into), environment, || None)
    }
}
