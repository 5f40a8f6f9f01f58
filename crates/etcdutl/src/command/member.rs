//! The commands that replace the data of a stopped member.

use etcd_cli::{Action, Command, Flag, Kind};

use super::{
    ACCEPT_DOUBTFUL, ADDITIONS, BUMP_REVISION, MANIFEST, OLD_USERS, TIMELINE, TO_INDEX,
    TO_REVISION, TO_TIME, Task, UNIT, USERS_INDEX,
};

pub(super) const MEMBER: Command<Task> = Command {
    name: "member",
    synopsis: "member <subcommand>",
    about: "Replaces the data of a stopped member in place, and keeps the old ones",
    is_hidden: true,
    group: ADDITIONS,
    subcommands: &[EMPTY, FORCE_NEW_CLUSTER, RESTORE],
    ..Command::EMPTY
};

const ACCEPT_SECOND_CLUSTER: Flag = Flag::new(
    "accept-second-cluster",
    Kind::Bool,
    "false",
    "Go on although a former peer leads a cluster without this member",
);

const EMPTY: Command<Task> = Command {
    name: "empty",
    synopsis: "empty [--unit {name} | --manifest {file}] [flags] [-- {etcd's flags}]",
    about: "Makes a member join its running cluster without data",
    action: Action::Run(Task::MemberEmpty),
    flags: &[
        MANIFEST,
        Flag::new(
            "peer-urls",
            Kind::Text,
            "",
            "Peer URLs of other members (default those that the data and the settings name)",
        ),
        UNIT,
    ],
    ..Command::EMPTY
};

const FORCE_NEW_CLUSTER: Command<Task> = Command {
    name: "force-new-cluster",
    synopsis: "force-new-cluster [--unit {name} | --manifest {file}] [flags] [-- {etcd's flags}]",
    about: "Makes a member a cluster of one, with all its data",
    action: Action::Run(Task::MemberForceNewCluster),
    flags: &[ACCEPT_SECOND_CLUSTER, BUMP_REVISION, MANIFEST, OLD_USERS, UNIT],
    ..Command::EMPTY
};

const RESTORE: Command<Task> = Command {
    name: "restore",
    synopsis: "restore [snapshot, data dir or backup URL] [--unit {name} | --manifest {file}] [flags] [-- {etcd's flags}]",
    about: "Restores a member from a copy of the data, by default from its continuous backup",
    action: Action::Run(Task::MemberRestore),
    flags: &[
        ACCEPT_DOUBTFUL,
        ACCEPT_SECOND_CLUSTER,
        BUMP_REVISION,
        Flag::new(
            "initial-cluster",
            Kind::Text,
            "",
            "The members that are restored together (default the voters in this member's data, or those in its settings)",
        ),
        Flag::new(
            "initial-cluster-token",
            Kind::Text,
            "",
            "A new token, the same for all members. Without it, one is drawn, and the command for the other hosts is printed",
        ),
        MANIFEST,
        OLD_USERS,
        TIMELINE,
        TO_INDEX,
        TO_REVISION,
        TO_TIME,
        UNIT,
        USERS_INDEX,
    ],
    ..Command::EMPTY
};
