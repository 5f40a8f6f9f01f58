//! The commands with their flags, named and described as in etcd.

use crate::flag::{Candidates, Flag};
use crate::flag_value::Kind;

/// A command, which has either a task or subcommands.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) name: &'static str,
    pub(crate) alias: Option<&'static str>,
    /// The command with its arguments, as the help shows it.
    pub(crate) synopsis: &'static str,
    pub(crate) about: &'static str,
    pub(crate) task: Option<Task>,
    pub(crate) arguments: Arguments,
    pub(crate) flags: &'static [Flag],
    /// In alphabetical order.
    pub(crate) subcommands: &'static [Command],
}

/// What a command does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task {
    SnapshotRestore,
    SnapshotStatus,
    HashKv,
    Defrag,
    Migrate,
    Export,
    Follow,
    Version,
    Completion,
    Help,
    /// Prints completion candidates for a shell.
    Complete,
}

/// Which arguments a command takes beside its flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arguments {
    Any,
    One,
    OneOf(&'static [&'static str]),
    /// All remaining arguments go to the task unparsed, including flags.
    Verbatim,
}

/// The output formats.
const FORMATS: &[&str] = &["fields", "json", "protobuf", "simple", "table"];
/// The shells that there are completions for.
const SHELLS: &[&str] = &["bash", "zsh", "fish", "powershell"];

/// The flags that every command has.
pub(crate) const GLOBAL_FLAGS: &[Flag] = &[
    Flag::new(
        "timeout",
        Kind::Duration,
        "10s",
        "time to wait to obtain a file lock on db file, 0 to block indefinitely",
    ),
    Flag::new(
        "write-out",
        Kind::Text,
        "simple",
        "set the output format (fields, json, protobuf, simple, table)",
    )
    .shorthand('w')
    .candidates(Candidates::Values(FORMATS)),
];

const LEAF: Command = Command {
    name: "",
    alias: None,
    synopsis: "",
    about: "",
    task: None,
    arguments: Arguments::Any,
    flags: &[],
    subcommands: &[],
};

/// The root of the command tree.
pub(crate) const ROOT: &Command = &Command {
    name: "etcdutl",
    synopsis: "etcdutl",
    about: "An administrative command line tool for etcd3.",
    subcommands: &[
        Command {
            name: "__complete",
            alias: Some("__completeNoDesc"),
            synopsis: "__complete [command-line]",
            about: "Request shell completion choices for the specified command-line",
            task: Some(Task::Complete),
            arguments: Arguments::Verbatim,
            ..LEAF
        },
        Command {
            name: "completion",
            synopsis: "completion [bash|zsh|fish|powershell]",
            about: "Generate completion script",
            task: Some(Task::Completion),
            arguments: Arguments::OneOf(SHELLS),
            ..LEAF
        },
        Command {
            name: "defrag",
            synopsis: "defrag [flags]",
            about: "Defragments the storage of the etcd",
            task: Some(Task::Defrag),
            flags: &[Flag::new(
                "data-dir",
                Kind::Text,
                "",
                "Required. Defragments a data directory not in use by etcd.",
            )
            .required()
            .candidates(Candidates::Directories)],
            ..LEAF
        },
        Command {
            name: "export",
            synopsis: "export --data-dir {data dir} --to {output dir} [flags]",
            about: "Makes the data directory of an etcd from this server's",
            task: Some(Task::Export),
            flags: EXPORT_FLAGS,
            ..LEAF
        },
        Command {
            name: "follow",
            synopsis: "follow --from {client URLs} --data-dir {output dir} [flags]",
            about: "Copies a running etcd and follows it, until a new cluster takes its place",
            task: Some(Task::Follow),
            flags: FOLLOW_FLAGS,
            ..LEAF
        },
        Command {
            name: "hashkv",
            synopsis: "hashkv <filename> [flags]",
            about: "Prints the KV history hash of a given file",
            task: Some(Task::HashKv),
            arguments: Arguments::One,
            flags: &[Flag::new(
                "rev",
                Kind::Int,
                "0",
                "maximum revision to hash (default: latest revision)",
            )],
            ..LEAF
        },
        Command {
            name: "help",
            synopsis: "help [command] [flags]",
            about: "Help about any command",
            task: Some(Task::Help),
            ..LEAF
        },
        Command {
            name: "migrate",
            synopsis: "migrate [flags]",
            about: "Migrates schema of etcd data dir files to make them compatible with different \
                    etcd version",
            task: Some(Task::Migrate),
            flags: MIGRATE_FLAGS,
            ..LEAF
        },
        Command {
            name: "snapshot",
            synopsis: "snapshot <subcommand>",
            about: "Manages etcd node snapshots",
            subcommands: &[
                Command {
                    name: "restore",
                    synopsis: "restore <filename> --data-dir {output dir} [options] [flags]",
                    about: "Restores an etcd member snapshot to an etcd directory",
                    task: Some(Task::SnapshotRestore),
                    flags: RESTORE_FLAGS,
                    ..LEAF
                },
                Command {
                    name: "status",
                    synopsis: "status <filename> [flags]",
                    about: "Gets backend snapshot status of a given file",
                    task: Some(Task::SnapshotStatus),
                    ..LEAF
                },
            ],
            ..LEAF
        },
        Command {
            name: "version",
            synopsis: "version [flags]",
            about: "Prints the version of etcdutl",
            task: Some(Task::Version),
            ..LEAF
        },
    ],
    ..LEAF
};

const EXPORT_FLAGS: &[Flag] = &[
    Flag::new("data-dir", Kind::Text, "", "Path to the data directory of a stopped member")
        .required()
        .candidates(Candidates::Directories),
    Flag::new("member", Kind::Text, "", "Name or ID of the member to export (default its own)"),
    Flag::new("to", Kind::Text, "", "Path to the output data directory")
        .required()
        .candidates(Candidates::Directories),
    Flag::new("wal-dir", Kind::Text, "", "Path to the log, if the member had a --wal-dir")
        .candidates(Candidates::Directories),
];

const FOLLOW_FLAGS: &[Flag] = &[
    Flag::new("cacert", Kind::Text, "", "Verify certificates of the source using this CA bundle"),
    Flag::new("cert", Kind::Text, "", "Identify to the source using this TLS certificate file"),
    Flag::new("cut-over", Kind::Bool, "false", "Cut over as soon as the copy has caught up"),
    Flag::new("data-dir", Kind::Text, "", "Path to the output data directory")
        .required()
        .candidates(Candidates::Directories),
    Flag::new("from", Kind::Text, "", "Client URLs of the etcd to follow").required(),
    Flag::new(
        "ignore-auth-changes",
        Kind::Bool,
        "false",
        "Keep the copy though users or roles were changed since it was begun",
    ),
    Flag::new(
        "initial-advertise-peer-urls",
        Kind::Text,
        "",
        "List of this member's peer URLs to advertise to the rest of the cluster",
    ),
    Flag::new("initial-cluster", Kind::Text, "", "Initial configuration of the new cluster"),
    Flag::new(
        "initial-cluster-token",
        Kind::Text,
        "etcd-cluster",
        "Initial cluster token for the new cluster",
    ),
    Flag::new(
        "insecure-skip-tls-verify",
        Kind::Bool,
        "false",
        "Take any certificate of the source",
    ),
    Flag::new("key", Kind::Text, "", "Identify to the source using this TLS key file"),
    Flag::new("name", Kind::Text, "", "The only member that gets a data directory (default all)"),
    Flag::new("password", Kind::Text, "", "Password of the user, if --user has none"),
    Flag::new("user", Kind::Text, "", "username[:password] with the role root"),
    Flag::new("verify", Kind::Bool, "false", "Compare the hash of all keys with the source's"),
];

const MIGRATE_FLAGS: &[Flag] = &[
    Flag::new("data-dir", Kind::Text, "", "Path to the etcd data dir")
        .required()
        .candidates(Candidates::Directories),
    Flag::new(
        "force",
        Kind::Bool,
        "false",
        "Ignore migration failure and forcefully override storage version. Not recommended.",
    ),
    Flag::new(
        "target-version",
        Kind::Text,
        "",
        "Target etcd version to migrate contents of data dir. Minimal value 3.5. Format \"X.Y\" \
         for example 3.6.",
    )
    .required(),
];

const RESTORE_FLAGS: &[Flag] = &[
    Flag::new(
        "bump-revision",
        Kind::Uint,
        "0",
        "How much to increase the latest revision after restore",
    ),
    Flag::new("data-dir", Kind::Text, "", "Path to the output data directory")
        .candidates(Candidates::Directories),
    Flag::new(
        "initial-advertise-peer-urls",
        Kind::Text,
        "http://localhost:2380",
        "List of this member's peer URLs to advertise to the rest of the cluster",
    ),
    Flag::new(
        "initial-cluster",
        Kind::Text,
        "default=http://localhost:2380",
        "Initial cluster configuration for restore bootstrap",
    ),
    Flag::new(
        "initial-cluster-token",
        Kind::Text,
        "etcd-cluster",
        "Initial cluster token for the etcd cluster during restore bootstrap",
    ),
    Flag::new(
        "initial-memory-map-size",
        Kind::Uint,
        "10737418240",
        "Initial memory map size of the database in bytes. It uses the default value if not \
         defined or defined to 0",
    ),
    Flag::new(
        "mark-compacted",
        Kind::Bool,
        "false",
        "Mark the latest revision after restore as the point of scheduled compaction (required if \
         --bump-revision > 0, disallowed otherwise)",
    ),
    Flag::new("name", Kind::Text, "default", "Human-readable name for this member"),
    Flag::new(
        "skip-hash-check",
        Kind::Bool,
        "false",
        "Ignore snapshot integrity hash value (required if copied from data directory)",
    ),
    Flag::new(
        "wal-dir",
        Kind::Text,
        "",
        "Path to the WAL directory (use --data-dir if none given)",
    )
    .candidates(Candidates::Directories),
];

impl Command {
    /// Finds a subcommand by its name, its alias, or an unambiguous prefix.
    pub(crate) fn subcommand(&self, name: &str) -> Option<&'static Command> {
        let is_called = |command: &Command| command.name == name || command.alias == Some(name);
        let begins =
            |command: &&Command| command.names().any(|full_name| full_name.starts_with(name));
        let exact = self.subcommands.iter().find(|command| is_called(command));
        let mut similar = self.subcommands.iter().filter(begins);
        exact.or_else(|| similar.next().filter(|_| similar.next().is_none()))
    }

    /// Whether the help and completions leave it out.
    pub(crate) fn is_hidden(&self) -> bool {
        // etcd's program has neither `export` nor `follow`, and the lists of commands must match.
        matches!(self.task, Some(Task::Complete | Task::Export | Task::Follow))
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        [self.name].into_iter().chain(self.alias)
    }
}
