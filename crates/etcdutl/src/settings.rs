//! The settings of the member that a command works on.

mod manifest;
mod exec_start;
pub(crate) mod unit;
pub(crate) mod invocation;

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use etcd_cli::{Failure, ParsedArgs, quote, shell_word};
use etcd_config::{Action, InitialClusterState, ServerConfig};
use etcd_migration::{DataPaths, Recovery, known_peers};
use etcd_recovery::Host;

use self::invocation::{Invocation, has_flag_for};
use self::unit::Unit;
use crate::arguments::member_flag;
use crate::command::{MEMBER_WAL_DIR, Task};

/// The variables from which commands learn where a member's copies of the data are.
const COPIES: [&str; 4] =
    ["ETCD_DATA_DIR", "ETCD_WAL_DIR", "ETCD_BACKUP_URL", "ETCD_BACKUP_KEY_FILE"];

pub(crate) struct Settings {
    pub(crate) config: ServerConfig,
    pub(crate) paths: DataPaths,
    pub(crate) unit: Option<Unit>,
    /// Whether the unit hides the peer URL, so that `config` has the default.
    pub(crate) is_peer_url_guessed: bool,
    /// The `--unit` or `--manifest` of this command.
    pub(crate) member_flag: Option<String>,
    /// The flags that this command has after `--`.
    flags: Vec<String>,
}

impl Settings {
    /// Returns up to `most` arguments before `--`, and adopts the settings. The member's flags follow `--`.
    pub(crate) fn after_arguments(
        parsed: &ParsedArgs,
        most: usize,
    ) -> Result<(&[String], Settings), Failure> {
        let (own, flags) =
            parsed.arguments.split_at(parsed.separator.unwrap_or(parsed.arguments.len()));
        match own.get(most) {
            Some(surplus) => Err(Failure::bad_arguments(format!(
                "unexpected argument {}: the member's flags come after --",
                quote(surplus)
            ))),
            None => Ok((own, Settings::adopt(parsed, flags)?)),
        }
    }

    /// Loads the settings, and gives this process the member's variables. To get them it may start anew, so call this
    /// before anything that has an effect.
    fn adopt(parsed: &ParsedArgs, flags: &[String]) -> Result<Settings, Failure> {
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
            invocation
                .environment
                .retain(|(name, _)| !(COPIES.contains(&&**name) && has_flag_for(flags, name)));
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
        if names_member(parsed) {
            invocation.confirm(&config, &paths, flags)?;
        }
        let is_peer_url_guessed = invocation.guesses_peer_url(&config, flags);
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
        Ok(Settings {
            config,
            paths,
            unit,
            is_peer_url_guessed,
            member_flag: member_flag(parsed),
            flags: flags.to_vec(),
        })
    }

    /// What the settings and the note beside the data say of the member's cluster.
    pub(crate) fn host(&self) -> Host {
        let clustering = &self.config.clustering;
        let urls = clustering.initial_advertise_peer_urls.iter();
        Host {
            name: self.config.member.name.clone(),
            peer_urls: urls.map(|url| url.as_str().to_owned()).collect(),
            initial_cluster: clustering.initial_cluster.clone(),
            has_joined: clustering.initial_cluster_state == InitialClusterState::Existing,
            known_peers: known_peers(&self.paths),
            members: Vec::new(),
        }
    }

    /// The directory in which the member's relative paths begin.
    pub(crate) fn directory(&self) -> &Path {
        self.unit.as_ref().map_or(Path::new(""), |unit| &unit.directory)
    }

    /// The line that runs `etcdutl` with these words on this member, and then starts its unit.
    pub(crate) fn command_and_start(&self, words: &str) -> String {
        let mut line = vec![self.command(words)];
        line.extend((!self.flags.is_empty()).then(|| "--".to_owned()));
        line.extend(self.flags.iter().map(|flag| shell_word(flag.as_bytes())));
        line.join(" ") + &self.and_start()
    }

    /// The instruction to run these words on another member, and `then`. This member's flags do not fit there.
    pub(crate) fn command_for_others(&self, words: &str, then: &str) -> String {
        match self.flags.is_empty() {
            true => format!("run:\n  {}{then}", self.command(words)),
            false => format!("add that member's flags to:\n  {} --", self.command(words)),
        }
    }

    fn command(&self, words: &str) -> String {
        Vec::from_iter(["etcdutl", words].into_iter().chain(self.member_flag.as_deref())).join(" ")
    }

    /// The end of a command line that starts the unit, if there is one.
    pub(crate) fn and_start(&self) -> String {
        let name = self.unit.as_ref().map(|unit| shell_word(unit.name.as_bytes()));
        name.map(|it| format!(" && systemctl enable --now --no-block {it}")).unwrap_or_default()
    }

    /// Fails if systemd runs the member, or is about to.
    pub(crate) fn ensure_stopped(&self) -> Result<(), Failure> {
        if let Some(Unit { name, is_stopped: false, .. }) = &self.unit {
            return Err(Failure::error(format!(
                "the member runs, so nothing was changed. If you mean to replace its data, first run \
                 `systemctl stop {name}`"
            )));
        }
        Ok(())
    }

    /// Begins to replace the data, unless the member runs.
    pub(crate) fn begin_recovery(&self, parsed: &ParsedArgs) -> Result<Recovery, Failure> {
        self.ensure_stopped()?;
        let owner = self.unit.as_ref().map(Unit::owner).transpose()?.flatten();
        Ok(Recovery::begin(&self.paths, owner, parsed.time_limit("timeout"))?)
    }
}

/// Gives `compare`, `salvage` or `verify` the copies of the member that `--unit` or `--manifest` names. Also returns
/// its settings.
pub(crate) fn with_copies(
    task: Task,
    mut parsed: ParsedArgs,
) -> Result<(ParsedArgs, Option<Settings>), Failure> {
    let mut member = None;
    if names_member(&parsed) {
        // `--` may also stand before a source.
        let has_flags =
            |at: &usize| parsed.arguments.get(*at).is_some_and(|it| it.starts_with("--"));
        let end = parsed.separator.filter(has_flags).unwrap_or(parsed.arguments.len());
        let flags = parsed.arguments.split_off(end);
        let Settings { config, paths, .. } = member.insert(Settings::adopt(&parsed, &flags)?);
        let url = Some(config.backup.backup_url.clone())
            .filter(|it| task == Task::Compare && !it.is_empty());
        parsed.arguments.splice(..0, [paths.data_dir.display().to_string()].into_iter().chain(url));
        if let Some(wal_dir) = paths.wal_dir.as_ref().filter(|_| !parsed.is_set("wal-dir")) {
            parsed.set(&MEMBER_WAL_DIR, &wal_dir.to_string_lossy()).map_err(Failure::error)?;
        }
    }
    match (task, parsed.arguments.len()) {
        (Task::Compare, _) | (_, 1) => Ok((parsed, member)),
        _ => Err(Failure::error("name one data directory, or give --unit or --manifest")),
    }
}

fn names_member(parsed: &ParsedArgs) -> bool {
    parsed.is_set("unit") || parsed.is_set("manifest")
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
