//! The commands below `kube`, which read and restore the objects of Kubernetes under kubectl's names.

mod selection;
mod get;
mod history;
mod undo;

use etcd_console::{Command, KEY_VALUE};

/// The command is hidden so that it is not suggested in place of etcd's commands.
pub const KUBE: Command = Command {
    name: "kube",
    about: "Shows the objects of Kubernetes as they were and who changed them, and takes changes back",
    examples: "  # What changed last night?
  etcdctl kube history --since 'yesterday 18:00'

  # What was deleted in a namespace, and when?
  etcdctl kube history -n prod --deleted --since 1h

  # An object as it was at three o'clock
  etcdctl kube get deploy/web -n prod --at 03:00

  # Bring a namespace back. First stop kube-controller-manager, AT ONCE, or its volumes are erased
  etcdctl kube undo namespace/prod

  # Take back a bad apply
  etcdctl kube undo -n prod --to 10m --manager helm",
    is_hidden: true,
    group: KEY_VALUE,
    subcommands: &[get::GET, history::HISTORY, undo::UNDO],
    ..Command::EMPTY
};
