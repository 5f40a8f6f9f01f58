//! How a member is started: by a unit, by a static pod, or with the flags and variables of this command.

use std::env;
use std::path::{Path, PathBuf};

use etcd_cli::{Failure, ParsedArgs};
use etcd_config::{Action, ServerConfig};
use etcd_input::{MAX_FILE_BYTES, read_text};
use etcd_migration::DataPaths;

use super::manifest::{self, Container};
use super::unit::Unit;

const ALL_FLAGS: &str = "--data-dir DIR, and the other flags that etcd gets";
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// The arguments and the environment of a server.
pub(crate) struct Invocation {
    pub(super) arguments: Vec<String>,
    pub(super) environment: Vec<(String, String)>,
    /// The directories of the host that a pod has.
    volumes: Option<Vec<PathBuf>>,
    /// Whether the unit starts etcd in a way that hides its flags.
    is_opaque: bool,
}

impl Invocation {
    /// Reads `--unit` or `--manifest`, or else this process's variables. `flags` come after the member's own.
    pub(crate) fn of(
        parsed: &ParsedArgs,
        flags: &[String],
    ) -> Result<(Invocation, Option<Unit>), Failure> {
        let unit = parsed.is_set("unit").then(|| Unit::show(&parsed.text("unit"))).transpose()?;
        let mut invocation = match (&unit, parsed.is_set("manifest")) {
            (Some(_), true) => {
                return Err(Failure::bad_arguments("give only one of --unit and --manifest"));
            }
            (Some(unit), false) => {
                let arguments = match unit.flags() {
                    Err(reason)
                        if !has_flag_for(flags, "ETCD_DATA_DIR")
                            && !has_flag_for(flags, "ETCD_CONFIG_FILE") =>
                    {
                        return Err(unknown(&reason, ALL_FLAGS));
                    }
                    arguments => arguments,
                };
                Invocation {
                    is_opaque: arguments.is_err(),
                    arguments: arguments.unwrap_or_default(),
                    environment: Vec::from_iter(unit.variables.clone()),
                    volumes: None,
                }
            }
            (None, true) => {
                let path = parsed.text("manifest");
                let yaml = read_text(&path, MAX_FILE_BYTES);
                let yaml = yaml.map_err(|error| Failure::io("open", Path::new(&path), &error))?;
                let Container { arguments, environment, volumes } =
                    manifest::read(&yaml).map_err(|it| Failure::error(format!("{path}: {it}")))?;
                Invocation { arguments, environment, volumes: Some(volumes), is_opaque: false }
            }
            (None, false) => {
                let variables = env::vars_os()
                    .filter_map(|(name, it)| name.into_string().ok().zip(it.into_string().ok()));
                let (arguments, environment) = (flags.to_vec(), variables.collect());
                return Ok((
                    Invocation { arguments, environment, volumes: None, is_opaque: false },
                    None,
                ));
            }
        };
        invocation.environment.retain(|(name, _)| !has_flag_for(flags, name));
        invocation.arguments.extend_from_slice(flags);
        Ok((invocation, unit))
    }

    /// Fails if a setting that was read from a unit or a manifest is only a guess. Those in `flags` never are.
    pub(super) fn confirm(
        &self,
        config: &ServerConfig,
        paths: &DataPaths,
        flags: &[String],
    ) -> Result<(), Failure> {
        let directories = [
            ("ETCD_DATA_DIR", "--data-dir DIR", Some(&paths.data_dir)),
            ("ETCD_WAL_DIR", "--wal-dir DIR", paths.wal_dir.as_ref()),
        ];
        for (variable, flag, path) in directories {
            let Some(path) = path.filter(|_| !has_flag_for(flags, variable)) else { continue };
            let doubt = if path.to_string_lossy().contains('$') {
                "has a variable that gets its value only when the member starts"
            } else if self
                .volumes
                .as_ref()
                .is_some_and(|all| !all.iter().any(|it| path.starts_with(it)))
            {
                "is in no hostPath volume"
            } else if *path == paths.data_dir
                && config.member.data_dir.is_relative()
                && !paths.member().exists()
            {
                "has no data, and the settings do not name it in full"
            } else {
                continue;
            };
            return Err(unknown(&format!("the directory {} {doubt}", path.display()), flag));
        }
        if config.clustering.initial_advertise_peer_urls.iter().any(|it| it.as_str().contains('$'))
        {
            let reason =
                "the peer URLs have a variable that gets its value only when the member starts";
            return Err(unknown(reason, "--initial-advertise-peer-urls URLS"));
        }
        let lacks_log = paths.state().exists() && !paths.log().exists();
        if self.is_opaque
            && lacks_log
            && paths.wal_dir.is_none()
            && !has_flag_for(flags, "ETCD_WAL_DIR")
        {
            return Err(unknown(
                "the data have no log",
                "--data-dir DIR --wal-dir DIR, or --wal-dir= if the member has none",
            ));
        }
        Ok(())
    }

    /// Whether the peer URL is the default, though the unit may give etcd another one.
    pub(super) fn guesses_peer_url(&self, config: &ServerConfig, flags: &[String]) -> bool {
        let urls = &config.clustering.initial_advertise_peer_urls;
        self.is_opaque
            && urls.iter().all(|url| url.as_str() == DEFAULT_PEER_URL)
            && !has_flag_for(flags, "ETCD_INITIAL_ADVERTISE_PEER_URLS")
    }

    pub(crate) fn load(&self) -> Result<Action, etcd_config::Error> {
        let environment = self.environment.iter().map(|(name, value)| (name.into(), value.into()));
        ServerConfig::load(self.arguments.iter().map(Into::into), environment, || None)
    }
}

/// Whether one of the flags is the setting of this variable.
pub(super) fn has_flag_for(flags: &[String], variable: &str) -> bool {
    let names = flags.iter().filter_map(|flag| flag.strip_prefix('-')?.split('=').next());
    let mut variables =
        names.map(|name| name.trim_start_matches('-').to_uppercase().replace('-', "_"));
    variables.any(|it| variable.strip_prefix("ETCD_") == Some(&it))
}

fn unknown(reason: &str, flags: &str) -> Failure {
    Failure::error(format!("{reason}, so nothing was changed. End this command with -- {flags}"))
}
