//! The commands with their flags, named and described as in etcd.

mod member;

use etcd_cli::{Action, Arguments, Candidates, Command, Flag, Format, Kind, Program};

/// What a command does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task {
    SnapshotRestore,
    SnapshotStatus,
    BackupDescribe,
    BackupVerify,
    BackupRestore,
    BackupRun,
    Compare,
    HashKv,
    Salvage,
    Verify,
    Defrag,
    Migrate,
    Export,
    Follow,
    Preflight,
    Rollback,
    MemberRestore,
    MemberForceNewCluster,
    MemberEmpty,
}

/// The flags that every command has.
const GLOBAL_FLAGS: &[Flag] = &[
    Flag::new(
        "timeout",
        Kind::Duration,
        "10s",
        "time to wait to obtain a file lock on db file, 0 to block indefinitely",
    ),
    Format::FLAG,
];

/// The heading of the commands that etcd's program lacks. They are hidden from abbreviations and
/// suggestions, so that `ver` still stands for `version`.
const ADDITIONS: &str = "Additional Commands:";

/// The command tree.
pub(crate) const PROGRAM: &Program<Task> = &Program { root: ROOT };

pub(crate) const MEMBER_WAL_DIR: Flag =
    Flag::new("wal-dir", Kind::Text, "", "Path to the log, if the member had a --wal-dir")
        .candidates(Candidates::Directories);

const UNIT: Flag =
    Flag::new("unit", Kind::Text, "", "Take the member's settings from this systemd unit");
const MANIFEST: Flag =
    Flag::new("manifest", Kind::Text, "", "Take the member's settings from this static pod")
        .candidates(Candidates::Files);

const SALVAGE: Command<Task> = Command {
    name: "salvage",
    synopsis: "salvage <data dir> --to {snapshot file} [flags]",
    about: "Makes a snapshot of all that is readable of a stopped member, and lists what is lost",
    action: Action::Run(Task::Salvage),
    flags: &[
        Flag::new("to", Kind::Text, "", "Path to the new snapshot file").required(),
        Flag::new(
            "auth",
            Kind::Text,
            "",
            "Authentication in the snapshot, on or off; needed if the damage hides which it was",
        )
        .candidates(Candidates::Values(&["on", "off"])),
        MANIFEST,
        UNIT,
        MEMBER_WAL_DIR,
    ],
    ..VERIFY
};

const VERIFY: Command<Task> = Command {
    name: "verify",
    synopsis: "verify <data dir> [flags]",
    about: "Reads all files of a stopped member, and lists their damage",
    action: Action::Run(Task::Verify),
    arguments: Arguments::Any,
    is_hidden: true,
    group: ADDITIONS,
    flags: &[MANIFEST, UNIT, MEMBER_WAL_DIR],
    ..Command::EMPTY
};

const COMPARE: Command<Task> = Command {
    name: "compare",
    synopsis: "compare <data dir, snapshot file or backup URL>... [flags]",
    about: "Says which copy of the data has the most writes, and how to recover from it",
    action: Action::Run(Task::Compare),
    arguments: Arguments::Any,
    flags: &[KEY_FILE, MANIFEST, UNIT, MEMBER_WAL_DIR],
    ..VERIFY
};

const PREFLIGHT: Command<Task> = Command {
    name: "preflight",
    synopsis: "preflight [--unit {name} | --manifest {file}] [-- {etcd's flags}]",
    about: "Checks beside a running etcd whether etcd-rust can take its place",
    action: Action::Run(Task::Preflight),
    is_hidden: true,
    group: ADDITIONS,
    flags: &[MANIFEST, UNIT],
    ..Command::EMPTY
};

const TARGET_VERSION: Flag = Flag::new(
    "target-version",
    Kind::Text,
    "",
    "The etcd to write for, 3.4 to 3.7 (default the one that the data came from)",
);

const ROLLBACK: Command<Task> = Command {
    name: "rollback",
    synopsis: "rollback (--unit {name} | --data-dir {data dir}) [flags]",
    about: "Turns the data directory of a stopped member into one of etcd",
    action: Action::Run(Task::Rollback),
    is_hidden: true,
    group: ADDITIONS,
    flags: &[
        Flag::new("data-dir", Kind::Text, "", "Path to the data directory")
            .candidates(Candidates::Directories),
        Flag::new("dry-run", Kind::Bool, "false", "Only check that it would succeed"),
        TARGET_VERSION,
        Flag::new(
            "to-original",
            Kind::Bool,
            "false",
            "Drop all writes since the migration from etcd, or since the last restore",
        ),
        UNIT,
        MEMBER_WAL_DIR,
    ],
    ..Command::EMPTY
};

const TIMELINE: Flag = Flag::new("timeline", Kind::Text, "", "The only timeline to read");
const TO_INDEX: Flag =
    Flag::new("to-index", Kind::Uint, "0", "Restore exactly the state that a dry run has named");
const TO_REVISION: Flag =
    Flag::new("to-revision", Kind::Int, "0", "Restore the state just after this revision");
const TO_TIME: Flag = Flag::new(
    "to-time",
    Kind::Text,
    "",
    "Restore the state at this time; local unless it has a zone",
);
const ACCEPT_DOUBTFUL: Flag = Flag::new(
    "accept-doubtful",
    Kind::Bool,
    "false",
    "Also restore a state of a backup that may come from an outvoted member",
);
const BUMP_REVISION: Flag = Flag::new(
    "bump-revision",
    Kind::Uint,
    "0",
    "Raise the revision by this, mark it compacted, and give leases new ids; 0 does none of that. Unless given, the new revision follows from the clock",
);
const OLD_USERS: Flag = Flag::new(
    "old-users",
    Kind::Bool,
    "false",
    "Restore users, roles and authentication as they were, even if that opens access",
);
const USERS_INDEX: Flag = Flag::new(
    "users-index",
    Kind::Uint,
    "0",
    "Take exactly the users and roles that the first host has named",
);
const KEY_FILE: Flag =
    Flag::new("backup-key-file", Kind::Text, "", "File with the keys of the archive");

const BACKUP: Command<Task> = Command {
    name: "backup",
    synopsis: "backup <subcommand>",
    about: "Manages the archive of a continuous backup",
    is_hidden: true,
    group: ADDITIONS,
    subcommands: &[
        Command {
            name: "describe",
            synopsis: "describe <URL> [flags]",
            about: "Says from when to when an archive can restore",
            action: Action::Run(Task::BackupDescribe),
            arguments: Arguments::One,
            flags: &[TIMELINE],
            ..Command::EMPTY
        },
        Command {
            name: "restore",
            synopsis: "restore <URL> --data-dir {output dir} [flags]",
            about: "Restores the latest state of an archive, or an earlier one",
            action: Action::Run(Task::BackupRestore),
            arguments: Arguments::One,
            flags: BACKUP_RESTORE_FLAGS,
            ..Command::EMPTY
        },
        Command {
            name: "run",
            synopsis: "run <URL> --from {client URLs} --data-dir {work dir} [flags]",
            about: "Uploads all changes of a running etcd to an archive",
            action: Action::Run(Task::BackupRun),
            arguments: Arguments::One,
            flags: BACKUP_RUN_FLAGS,
            ..Command::EMPTY
        },
        Command {
            name: "verify",
            synopsis: "verify <URL> [flags]",
            about: "Reads and checks all objects of an archive",
            action: Action::Run(Task::BackupVerify),
            arguments: Arguments::One,
            flags: &[
                KEY_FILE,
                Flag::new(
                    "max-age",
                    Kind::Duration,
                    "0s",
                    "Also fail if the backup lacks more than this time, has a new gap, or is about to shrink",
                ),
                Flag::new(
                    "timeline",
                    Kind::Text,
                    "",
                    "The only timeline to read; 'live' leaves out those that have ended",
                ),
            ],
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

const BACKUP_RESTORE_FLAGS: &[Flag] = &[
    ACCEPT_DOUBTFUL,
    KEY_FILE,
    BUMP_REVISION,
    Flag::new("data-dir", Kind::Text, "", "Path to the output data directory")
        .candidates(Candidates::Directories),
    Flag::new("dry-run", Kind::Bool, "false", "Read all that the restore needs, and write nothing"),
    INITIAL_ADVERTISE_PEER_URLS,
    INITIAL_CLUSTER,
    INITIAL_CLUSTER_TOKEN,
    NAME,
    OLD_USERS,
    TIMELINE,
    TO_INDEX,
    TO_REVISION,
    Flag::new("to-snapshot", Kind::Text, "", "Write this snapshot file, not a data directory"),
    TO_TIME,
    USERS_INDEX,
    NEW_WAL_DIR,
];

const BACKUP_RUN_FLAGS: &[Flag] = &[
    Flag::new("backup-interval", Kind::Text, "1s", "Time between two uploads of changes"),
    KEY_FILE,
    Flag::new(
        "backup-retention",
        Kind::Text,
        "14d",
        "How far back a restore can go; 0 is for ever",
    ),
    CACERT,
    CERT,
    Flag::new("data-dir", Kind::Text, "", "Empty directory for a working copy of the source")
        .required()
        .candidates(Candidates::Directories),
    FROM,
    INSECURE_SKIP_TLS_VERIFY,
    KEY,
    PASSWORD,
    PASSWORD_FILE,
    USER,
];

const ROOT: Command<Task> = Command {
    name: "etcdutl",
    synopsis: "etcdutl",
    about: "An administrative command line tool for etcd3.",
    flags: GLOBAL_FLAGS,
    groups: &[Command::<Task>::EMPTY.group, ADDITIONS],
    subcommands: &[
        Command::COMPLETE,
        Command::COMPLETION,
        BACKUP,
        COMPARE,
        member::MEMBER,
        SALVAGE,
        VERIFY,
        PREFLIGHT,
        ROLLBACK,
        Command {
            name: "defrag",
            synopsis: "defrag [flags]",
            about: "Defragments the storage of the etcd",
            action: Action::Run(Task::Defrag),
            flags: &[Flag::new(
                "data-dir",
                Kind::Text,
                "",
                "Required. Defragments a data directory not in use by etcd.",
            )
            .required()
            .candidates(Candidates::Directories)],
            ..Command::EMPTY
        },
        Command {
            name: "export",
            synopsis: "export --data-dir {data dir} --to {output dir} [flags]",
            about: "Makes the data directory of an etcd from etcd-rust's",
            action: Action::Run(Task::Export),
            is_hidden: true,
            group: ADDITIONS,
            flags: EXPORT_FLAGS,
            ..Command::EMPTY
        },
        Command {
            name: "follow",
            synopsis: "follow --from {client URLs} --data-dir {output dir} (--fence | --copy-only) (--trigger-file {file} | --cut-over) [flags]",
            about: "Copies a running etcd and follows it, until a new cluster takes its place",
            action: Action::Run(Task::Follow),
            is_hidden: true,
            group: ADDITIONS,
            flags: FOLLOW_FLAGS,
            ..Command::EMPTY
        },
        Command {
            name: "hashkv",
            synopsis: "hashkv <filename> [flags]",
            about: "Prints the KV history hash of a given file",
            action: Action::Run(Task::HashKv),
            arguments: Arguments::One,
            flags: &[Flag::new(
                "rev",
                Kind::Int,
                "0",
                "maximum revision to hash (default: latest revision)",
            )],
            ..Command::EMPTY
        },
        Command::HELP,
        Command {
            name: "migrate",
            synopsis: "migrate [flags]",
            about: "Migrates schema of etcd data dir files to make them compatible with different \
                    etcd version",
            action: Action::Run(Task::Migrate),
            flags: MIGRATE_FLAGS,
            ..Command::EMPTY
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
                    action: Action::Run(Task::SnapshotRestore),
                    flags: RESTORE_FLAGS,
                    ..Command::EMPTY
                },
                Command {
                    name: "status",
                    synopsis: "status <filename> [flags]",
                    about: "Gets backend snapshot status of a given file",
                    action: Action::Run(Task::SnapshotStatus),
                    ..Command::EMPTY
                },
            ],
            ..Command::EMPTY
        },
        Command {
            name: "version",
            synopsis: "version [flags]",
            about: "Prints the version of etcdutl",
            action: Action::Version,
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

const EXPORT_FLAGS: &[Flag] = &[
    Flag::new("data-dir", Kind::Text, "", "Path to the data directory of a stopped member")
        .required()
        .candidates(Candidates::Directories),
    Flag::new("member", Kind::Text, "", "Name or ID of the member to export (default its own)"),
    TARGET_VERSION,
    Flag::new("to", Kind::Text, "", "Path to the output data directory")
        .required()
        .candidates(Candidates::Directories),
    Flag::new("wal-dir", Kind::Text, "", "Path to the log, if the member had a --wal-dir")
        .candidates(Candidates::Directories),
];

// The flags of a running source and of a new cluster.
const CACERT: Flag =
    Flag::new("cacert", Kind::Text, "", "Verify certificates of the source using this CA bundle");
const CERT: Flag =
    Flag::new("cert", Kind::Text, "", "Identify to the source using this TLS certificate file");
const FROM: Flag =
    Flag::new("from", Kind::Text, "", "Client URLs of the etcd to follow").required();
const INITIAL_ADVERTISE_PEER_URLS: Flag = Flag::new(
    "initial-advertise-peer-urls",
    Kind::Text,
    "",
    "List of this member's peer URLs to advertise to the rest of the cluster",
);
const INITIAL_CLUSTER: Flag =
    Flag::new("initial-cluster", Kind::Text, "", "Initial configuration of the new cluster");
const INITIAL_CLUSTER_TOKEN: Flag = Flag::new(
    "initial-cluster-token",
    Kind::Text,
    "etcd-cluster",
    "Initial cluster token for the new cluster",
);
const INSECURE_SKIP_TLS_VERIFY: Flag = Flag::new(
    "insecure-skip-tls-verify",
    Kind::Bool,
    "false",
    "Take any certificate of the source",
);
const KEY: Flag =
    Flag::new("key", Kind::Text, "", "Identify to the source using this TLS key file");
const NAME: Flag =
    Flag::new("name", Kind::Text, "", "The only member that gets a data directory (default all)");
const PASSWORD: Flag =
    Flag::new("password", Kind::Text, "", "Password of the user, if --user has none");
const PASSWORD_FILE: Flag = Flag::new(
    "password-file",
    Kind::Text,
    "",
    "File whose first line is the password (default $ETCDCTL_PASSWORD)",
);
const USER: Flag = Flag::new("user", Kind::Text, "", "username[:password] with the role root");
const NEW_WAL_DIR: Flag =
    Flag::new("wal-dir", Kind::Text, "", "Path to the output log, if the member gets a --wal-dir")
        .candidates(Candidates::Directories);

const FOLLOW_FLAGS: &[Flag] = &[
    CACERT,
    CERT,
    Flag::new(
        "copy-only",
        Kind::Bool,
        "false",
        "Make only a copy: the source keeps taking writes, which the copy lacks",
    ),
    Flag::new("cut-over", Kind::Bool, "false", "Cut over as soon as the copy has caught up"),
    Flag::new("data-dir", Kind::Text, "", "Path to the output data directory")
        .required()
        .candidates(Candidates::Directories),
    Flag::new("fence", Kind::Bool, "false", "Make the source refuse writes from the cut-over on"),
    FROM,
    Flag::new(
        "ignore-auth-changes",
        Kind::Bool,
        "false",
        "Keep the copy though users or roles were changed since it was begun",
    ),
    INITIAL_ADVERTISE_PEER_URLS,
    INITIAL_CLUSTER,
    INITIAL_CLUSTER_TOKEN,
    INSECURE_SKIP_TLS_VERIFY,
    KEY,
    NAME,
    PASSWORD,
    PASSWORD_FILE,
    Flag::new("target-version", Kind::Text, "", "Write for this etcd, 3.4 to 3.7, not etcd-rust"),
    Flag::new("trigger-file", Kind::Text, "", "Cut over when this file is created")
        .candidates(Candidates::Files),
    USER,
    Flag::new("verify", Kind::Bool, "false", "Compare the hash of all keys with the source's"),
    NEW_WAL_DIR,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_but_the_one_for_completion_scripts_is_listed() {
        let mut commands = vec![&ROOT];
        while let Some(parent) = commands.pop() {
            for command in parent.subcommands.iter().filter(|it| it.name != "__complete") {
                assert!(!command.is_hidden || command.group == ADDITIONS, "{}", command.name);
                assert!(parent.groups.contains(&command.group), "{}", command.name);
                commands.push(command);
            }
        }
    }
}
