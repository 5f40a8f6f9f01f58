//! Asks systemd how it starts a service.

use std::collections::BTreeMap;
use std::env;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use etcd_cli::{Failure, quote};
use etcd_input::{MAX_FILE_BYTES, read_file};
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_gid, set_thread_groups, set_thread_uid};

use super::exec_start;

const PROPERTIES: &str = "--property=LoadState,ActiveState,Environment,EnvironmentFiles,ExecStart,User,\
                          WorkingDirectory,ReadWritePaths,NeedDaemonReload,FragmentPath,RootDirectory,\
                          RootImage,BindPaths,PassEnvironment,UnsetEnvironment";

/// A service, with the effects of all its drop-ins.
pub(crate) struct Unit {
    pub(super) name: String,
    pub(super) is_stopped: bool,
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) writable_paths: Vec<PathBuf>,
    pub(super) directory: PathBuf,
    /// The unit file, without the drop-ins.
    pub(crate) file: PathBuf,
    /// Each has the form `PATH (ignore_errors=yes)`.
    environment_files: Vec<String>,
    /// A property that gives the member other paths or variables than this process finds.
    hiding_property: Option<&'static str>,
    /// The names of the variables that environment files set.
    in_files: Vec<String>,
    /// `ExecStart=`, whose variables are not expanded.
    command: String,
    /// Empty for root.
    user: String,
}

impl Unit {
    pub(super) fn show(name: &str) -> Result<Unit, Failure> {
        let shown = output(Command::new("systemctl").args(["show", PROPERTIES, "--", name]))?;
        let all = |property: &'static str| {
            shown.lines().filter_map(move |line| line.strip_prefix(property)?.strip_prefix('='))
        };
        let one = |property| all(property).next().unwrap_or_default();
        let words = |property| shlex::split(one(property)).unwrap_or_default().into_iter();
        if one("LoadState") != "loaded" {
            let state = one("LoadState");
            return Err(Failure::error(format!(
                "systemd has no settings for {name}: the unit is {state}"
            )));
        }
        if one("NeedDaemonReload") == "yes" {
            return Err(Failure::error(format!(
                "the files of the unit {name} have changed: run `systemctl daemon-reload`, and repeat this command"
            )));
        }
        let pair = |word: String| word.split_once('=').map(|(it, value)| (it.into(), value.into()));
        let mut variables: BTreeMap<String, String> =
            words("Environment").filter_map(pair).collect();
        let mut in_files = Vec::new();
        for file in all("EnvironmentFiles") {
            for (name, value) in read_environment_file(file)? {
                in_files.push(name.clone());
                variables.insert(name, value);
            }
        }
        for unset in words("UnsetEnvironment") {
            variables.retain(|name, value| unset != *name && unset != format!("{name}={value}"));
        }
        let mounts =
            ["RootDirectory", "RootImage", "BindPaths"].into_iter().find(|it| !one(it).is_empty());
        let passed = Some("PassEnvironment").filter(|it| one(it).contains("ETCD_"));
        let command = one("ExecStart").split_once(" ; argv[]=");
        let command = command.and_then(|(_, rest)| rest.split(" ; ignore_errors=").next());
        let path = |text: &str| Path::new("/").join(text.trim_start_matches(['-', '+', '!']));
        Ok(Unit {
            name: name.to_owned(),
            is_stopped: matches!(one("ActiveState"), "inactive" | "failed"),
            variables,
            writable_paths: words("ReadWritePaths").map(|it| path(&it)).collect(),
            directory: path(one("WorkingDirectory")),
            file: one("FragmentPath").into(),
            hiding_property: mounts.or(passed),
            environment_files: all("EnvironmentFiles").map(str::to_owned).collect(),
            in_files,
            command: command.unwrap_or_default().to_owned(),
            user: one("User").to_owned(),
        })
    }

    /// The server's flags, or why they are unknown.
    pub(super) fn flags(&self) -> Result<Vec<String>, String> {
        let Unit { name, command, .. } = self;
        if let Some(property) = self.hiding_property {
            return Err(format!(
                "the unit {name} has {property}=, which hides where etcd's data are"
            ));
        }
        exec_start::flags(command, &self.variables).ok_or_else(|| {
            format!("the unit {name} runs {}, which hides etcd's flags", quote(command))
        })
    }

    /// Whether this is one of its environment files.
    pub(crate) fn reads(&self, path: &str) -> bool {
        self.environment_files.iter().any(|file| file.split(' ').next() == Some(path))
    }

    /// Whether this is the first of its environment files.
    pub(crate) fn reads_first(&self, path: &str) -> bool {
        self.environment_files.first().is_some_and(|file| file.split(' ').next() == Some(path))
    }

    /// Whether an environment file sets this variable. Those override `Environment=`.
    pub(crate) fn is_in_files(&self, name: &str) -> bool {
        self.in_files.iter().any(|it| it == name)
    }

    /// The user and the group of the service; `None` for root.
    pub(super) fn owner(&self) -> Result<Option<(u32, u32)>, Failure> {
        if self.user.is_empty() {
            return Ok(None);
        }
        Ok(self.ids("-u")?.pop().zip(self.ids("-g")?.pop()))
    }

    /// Gives this thread the directory and the permissions of the service, for good. Returns a sentence about that.
    pub(crate) fn impersonate(&self) -> Result<String, String> {
        env::set_current_dir(&self.directory).map_err(|error| error.to_string())?;
        let (user, group) = self.owner().map_err(|it| it.message)?.unwrap_or_default();
        if geteuid().as_raw() != user {
            let groups = self.ids("-G").map_err(|it| it.message)?.into_iter().map(Gid::from_raw);
            set_thread_groups(&groups.collect::<Vec<_>>())
                .and_then(|()| set_thread_gid(Gid::from_raw(group)))
                .and_then(|()| set_thread_uid(Uid::from_raw(user)))
                .map_err(|error| format!("cannot act as user {user}: {error}; run this as root"))?;
        }
        Ok(format!("checking as user {user}, who runs the unit"))
    }

    /// `id` knows every source of users, which a static program does not.
    fn ids(&self, option: &str) -> Result<Vec<u32>, Failure> {
        let user = if self.user.is_empty() { "root" } else { &self.user };
        let ids = output(Command::new("id").args([option, "--", user]))?;
        ids.split_whitespace().map(|id| id.parse().map_err(Failure::error)).collect()
    }
}

/// `shown` has the form `PATH (ignore_errors=yes)`.
fn read_environment_file(shown: &str) -> Result<Vec<(String, String)>, Failure> {
    let (path, option) = shown.rsplit_once(" (ignore_errors=").unwrap_or((shown, ""));
    match read_file(path, MAX_FILE_BYTES) {
        Ok(bytes) => {
            Ok(etcd_config::variables_of_environment_file(&String::from_utf8_lossy(&bytes)))
        }
        Err(error)
            if error.kind() == ErrorKind::NotFound && option == "yes)" && !path.contains('*') =>
        {
            Ok(Vec::new())
        }
        Err(error) => Err(Failure::io("open", Path::new(path), &error)),
    }
}

fn output(command: &mut Command) -> Result<String, Failure> {
    let program = command.get_program().display().to_string();
    let output = command.output().map_err(|error| Failure::error(format!("{program}: {error}")))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(Failure::error(format!("{program}: {}", errors.trim_end()))),
    }
}
