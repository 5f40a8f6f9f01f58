//! Every message of the system, once.
//!
//! The modules are named like the protobuf packages: what clients say ([`etcdserverpb`],
//! [`v3lockpb`], [`v3electionpb`]), what is stored ([`mvccpb`], [`authpb`], [`leasepb`]), what the
//! replicated log holds ([`etcdserverpb::InternalRaftRequest`], the command, with
//! [`membershippb`]), what members say to each other ([`raftpb`]), and what etcd's own write-ahead
//! log and raft snapshot files hold ([`walpb`], [`snappb`]). Each service has a client stub,
//! such as `kv_client` in [`etcdserverpb`]. Only the services between members have a server stub too.
//!
//! The code is made by `cargo xtask codegen` from the .proto files and committed, so that the
//! crate builds without any protobuf compiler.
//!
//! The stubs' buffers begin small and make room for a message at once.
//!
//! [`grpc_framing`] and [`grpc_timeout`] have what a gRPC call consists of besides its messages, for code that
//! reads and writes calls without tonic.
//!
//! Messages with passwords or tokens are printed without them.
//!
//! Never in it: logic, I/O, hand-written messages.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]
#![allow(
    missing_docs,
    clippy::all,
    clippy::too_many_lines,
    reason = "all code here is generated; the .proto files say what needs saying"
)]

mod codec;
pub mod grpc_framing;
pub mod grpc_timeout;

pub use codec::buffer_settings;

/// The messages and services as a `google.protobuf.FileDescriptorSet`, with the fields' original
/// names: for those who learn at run time what messages look like.
pub const DESCRIPTORS: &[u8] = include_bytes!("gen/descriptors.bin");

/// The first three bytes of the member id in an alarm that is the fence of a live move, and no sign of corruption.
pub const FENCE_MARK: u64 = 0xfe_9ced;

/// Keys at their revisions, and events.
pub mod mvccpb {
    include!("gen/mvccpb.rs");
}

/// Users, roles and permissions.
pub mod authpb {
    include!("gen/authpb.rs");
}

/// Commands that change the cluster's own facts.
pub mod membershippb {
    include!("gen/membershippb.rs");
}

/// The client API, and the replicated command.
pub mod etcdserverpb {
    include!("gen/etcdserverpb.rs");
}

/// The backup archive, and the journal that feeds it.
pub mod backuppb {
    include!("gen/backuppb.rs");
}

/// Who is connected to a member.
pub mod clientspb {
    include!("gen/clientspb.rs");
}

/// Leases as they are stored.
pub mod leasepb {
    include!("gen/leasepb.rs");
}

/// Who changed which keys, and when.
pub mod historypb {
    include!("gen/historypb.rs");
}

/// Locks as a service.
pub mod v3lockpb {
    include!("gen/v3lockpb.rs");
}

/// Elections as a service.
pub mod v3electionpb {
    include!("gen/v3electionpb.rs");
}

/// gRPC's own health service.
pub mod healthpb {
    include!("gen/grpc.health.v1.rs");
}

/// What members say to each other, and what etcd's log keeps of raft.
pub mod raftpb {
    include!("gen/raftpb.rs");
}

/// The records of etcd's write-ahead log.
pub mod walpb {
    include!("gen/walpb.rs");
}

/// The frame of etcd's raft snapshot files.
pub mod snappb {
    include!("gen/snappb.rs");
}

mod secrets;

/// The member id in the alarm `CORRUPT` that a leader keeps raised while no majority has the same running checksum.
pub const CHECKSUM_ALARM_ID: u64 = 0xc4ec_5a11;

/// The length of the longest prefix of a keyspace.
pub const MAX_KEYSPACE_BYTES: usize = 128;

/// The shortest periodic retention with which a member creates the first keyspace. Kubernetes compacts every five
/// minutes, up to its previous compaction. So its clients expect ten minutes of history.
pub const MIN_KEYSPACE_RETENTION_SECONDS: i64 = 600;

/// The key in the bucket `meta` of a keyspace's snapshot, whose value is the id of the keyspace in eight bytes.
pub const KEYSPACE_ID_KEY: &[u8] = b"keyspaceId";

/// In the table or bucket `cluster`, the key of a keyspace's row is this and its prefix. That table is restored with the
/// keys, and not with the users.
pub const KEYSPACE_ROWS: &[u8] = b"keyspace/";

/// Why a member refuses a change for a restore that has lost its keyspace.
pub const RESTORE_SUPERSEDED: &str =
    "another restore of this keyspace has begun, or the keyspace was removed, so this restore ends";
