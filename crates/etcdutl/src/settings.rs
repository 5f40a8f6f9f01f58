//! The settings of the member that a command works on.

mod manifest;
pub(crate) mod unit;
pub(crate) mod invocation;

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use etcd_cli::{Failure, ParsedArgs};
use etcd_config::{Action, ServerConfig};
use etcd_migration::{DataPaths, Recovery};

use self::invocation::Invocation;
use self::unit::Unit;
use crate::command::{MEMBER_WAL_DIR, Task};

/// The variables from which commands learn where a member's copies of the data are.
const COPIES: [&str; 4] =
    ["ETCD_DATA_DIR", "ETCD_WAL_DIR", "ETCD_BACKUP_URL", "ETCD_BACKUP_KEY_FILE"];

pub(crate) struct Settings {
    pub(crate) config: ServerConfig,
    pub(crate) paths: DataPaths,
    unit: Option<Unit>,
}

impl Settings {
    /// Loads the settings, and gives this process the member's variables. To get them it may start anew, so call this
    /// before anything that has an effect.
    pub(crate) fn adopt(parsed: &ParsedArgs, flags: &[String]) -> Result<Settings, Failure> {
        let (mut invocation, unit) = Invocation::of(parsed, flags)?;
        if !names_member(parsed) {
            let is_given = |name: &str| env::var_os(name).is_some_and(|it| !it.is_empty());
            if flags.is_empty() && !["ETCD_DATA_DIR", "ETCD_CONFIG_FILE"].into_iter().any(is_given)
            {
                return Err(Failure::bad_arguments(
                    "name the member: give --unit etcd, --manifest FILE, its flags after --, or its \
                     variables with ETCD_DATA_DIR",
                ));
            }
            // Drop the variables that this process has derived from the flags before it restarted
            // itself.
            invocation.environment.retain(|(name, _)| !is_copy_of_flag(name, flags));
        }
        let config = match invocation.load() {
            Ok(Action::Run { config, .. }) => *config,
            Ok(_) => return Err(Failure::bad_arguments("these flags start no member")),
            Err(error) => {
                let lines: Vec<_> = error.diagnostics().iter().map(ToString::to_string).collect();
                return Err(Failure::error(format!("the member's settings: {}", lines.join("\n"))));
            }
        };
        let directory = unit.as_ref().map_or(Path::new(""), |unit| &unit.directory);
        let paths = DataPaths {
            data_dir: directory.join(&config.member.data_dir),
            wal_dir: config.member.wal_dir.as_ref().map(|it| directory.join(it)),
        };
        let copies: [OsString; 4] = [
            paths.data_dir.clone().into(),
            paths.wal_dir.clone().unwrap_or_default().into(),
            config.backup.backup_url.clone().into(),
            config
                .backup
                .backup_key_file
                .as_ref()
                .map(|it| directory.join(it))
                .unwrap_or_default()
                .into(),
        ];
        let others = invocation.environment.into_iter().filter(|(name, _)| {
            !name.starts_with("ETCD_") && !name.is_empty() && !name.contains('=') && name != "PATH"
        });
        let others = others.map(|(name, value)| (name, value.into()));
        restart_with(&others.chain(COPIES.map(str::to_owned).into_iter().zip(copies)).collect())?;
        Ok(Settings { config, paths, unit })
    }

    /// Begins to replace the data, unless the member runs or is about to.
    pub(crate) fn begin_recovery(&self, parsed: &ParsedArgs) -> Result<Recovery, Failure> {
        if let Some(Unit { name, is_stopped: false, .. }) = &self.unit {
            return Err(Failure::error(format!(
                "the member runs, so nothing was changed. If you mean to replace its data, first run \
                 `systemctl stop {name}`"
            )));
        }
        let owner = self.unit.as_ref().map(Unit::owner).transpose()?.flatten();
        Ok(Recovery::begin(&self.paths, owner, parsed.time_limit("timeout"))?)
    }
}

/// Gives `compare`, `salvage` or `verify` the copies of the member that `--unit` or `--manifest` names.
pub(crate) fn with_copies(task: Task, mut parsed: ParsedArgs) -> Result<ParsedArgs, Failure> {
    if names_member(&parsed) {
        let Settings { config, paths, .. } = Settings::adopt(&parsed, &[])?;
        let url =
            Some(config.backup.backup_url).filter(|it| task == Task::Compare && !it.is_empty());
        parsed.arguments.splice(..0, [paths.data_dir.display().to_string()].into_iter().chain(url));
        if let Some(wal_dir) = paths.wal_dir.filter(|_| !parsed.is_set("wal-dir")) {
            parsed.set(&MEMBER_WAL_DIR, &wal_dir.to_string_lossy()).map_err(Failure::error)?;
        }
    }
    match (task, parsed.arguments.len()) {
        (Task::Compare, _) | (_, 1) => Ok(parsed),
        _ => Err(Failure::error("name one data directory, or give --unit or --manifest")),
    }
}

fn names_member(parsed: &ParsedArgs) -> bool {
    parsed.is_set("unit") || parsed.is_set("manifest")
}

fn is_copy_of_flag(variable: &str, flags: &[String]) -> bool {
    let names = flags.iter().filter_map(|flag| flag.strip_prefix('-')?.split('=').next());
    let mut variables =
        names.map(|name| name.trim_start_matches('-').to_uppercase().replace('-', "_"));
    COPIES.contains(&variable) && variables.any(|it| variable.strip_prefix("ETCD_") == Some(&it))
}

/// Runs this command anew with these variables, unless it has them. The clients of buckets read their credentials from
/// the environment, which a process cannot change safely.
fn restart_with(variables: &BTreeMap<String, OsString>) -> Result<(), Failure> {
    if variables.iter().all(|(name, value)| env::var_os(name).unwrap_or_default() == *value) {
        return Ok(());
    }
    let program = env::current_exe().map_err(Failure::error)?;
    let error = Command::new(&program).args(env::args_os().skip(1)).envs(variables).exec();
    Err(Failure::io("exec", &program, &error))
}
