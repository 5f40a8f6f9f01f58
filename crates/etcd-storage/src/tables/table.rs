//! The tables of the state, and the key prefixes that separate them in RocksDB.

/// A table of the state. There is one for each of etcd's buckets, and some more.
///
/// The value is the first byte of the table's keys in RocksDB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// Revisions of keys (etcd's bucket `key`).
    Key = 0x10,
    /// Compaction marks (etcd's bucket `meta`).
    Meta = 0x20,
    /// Granted leases.
    Lease = 0x21,
    /// Active alarms.
    Alarm = 0x22,
    /// Whether authentication is on, and its revision.
    Auth = 0x23,
    /// Users.
    AuthUsers = 0x24,
    /// Roles.
    AuthRoles = 0x25,
    /// Members of the cluster.
    Members = 0x26,
    /// Ids of removed members, which cannot be added again.
    MembersRemoved = 0x27,
    /// Cluster version and downgrade.
    Cluster = 0x28,
    /// The applied position and the membership at it.
    Raft = 0x30,
}

impl Table {
    /// Every table, in the order of the prefixes.
    pub const ALL: [Table; 11] = [
        Table::Key,
        Table::Meta,
        Table::Lease,
        Table::Alarm,
        Table::Auth,
        Table::AuthUsers,
        Table::AuthRoles,
        Table::Members,
        Table::MembersRemoved,
        Table::Cluster,
        Table::Raft,
    ];

    /// The name of the table as a bucket in snapshots and hashes: etcd's name if etcd has the
    /// bucket.
    pub fn name(self) -> &'static str {
        match self {
            Table::Key => "key",
            Table::Meta => "meta",
            Table::Lease => "lease",
            Table::Alarm => "alarm",
            Table::Auth => "auth",
            Table::AuthUsers => "authUsers",
            Table::AuthRoles => "authRoles",
            Table::Members => "members",
            Table::MembersRemoved => "members_removed",
            Table::Cluster => "cluster",
            Table::Raft => "raft",
        }
    }
}

/// A table: one of [`Table`], or one that a program defines for a state machine of its own.
///
/// ```
/// use etcd_storage::TableId;
///
/// const COUNTERS: TableId = TableId::custom(0);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableId(u8);

impl TableId {
    /// The maximum number of tables that a program can define.
    pub const MAX_CUSTOM: u8 = 64;
    /// The key prefix of the first custom table.
    const FIRST_CUSTOM: u8 = 0x80;

    /// The journal of the continuous backup. It does not count as [in use](crate::Sizes::in_use).
    pub const JOURNAL: TableId = TableId::custom(9);
    /// The times and authors of revisions. They do not count as [in use](crate::Sizes::in_use).
    pub const AUTHORS: TableId = TableId::custom(10);

    /// The custom table with this number.
    ///
    /// # Panics
    /// If `number` is not below [`TableId::MAX_CUSTOM`]. In a constant this is a compile error.
    pub const fn custom(number: u8) -> TableId {
        assert!(number < TableId::MAX_CUSTOM, "a custom table's number must be below MAX_CUSTOM");
        TableId(TableId::FIRST_CUSTOM + number)
    }

    /// Whether it is [`Table::Key`], which is not in RocksDB.
    pub(crate) fn has_revisions(self) -> bool {
        self.0 == Table::Key as u8
    }

    /// Whether it holds what etcd does not store, so that it must not count against the quota.
    pub(crate) fn is_uncounted(self) -> bool {
        matches!(self, TableId::JOURNAL | TableId::AUTHORS)
    }

    /// Whether it is [`Table::Raft`].
    pub(crate) fn is_raft(self) -> bool {
        self.0 == Table::Raft as u8
    }

    /// The key in RocksDB of the row with this key.
    pub(crate) fn row(self, key: &[u8]) -> Vec<u8> {
        let mut row = Vec::with_capacity(key.len() + 1);
        row.push(self.0);
        row.extend_from_slice(key);
        row
    }

    /// The table of a key in RocksDB.
    pub(crate) fn of_row(row: &[u8]) -> TableId {
        TableId(row[0])
    }

    /// The first key in RocksDB after the table.
    pub(crate) fn end(self) -> Vec<u8> {
        vec![self.0 + 1]
    }

    /// The key in RocksDB at which a range of the table ends. An empty `end` means the table's end.
    pub(crate) fn range_end(self, end: &[u8]) -> Vec<u8> {
        if end.is_empty() { self.end() } else { self.row(end) }
    }
}

impl From<Table> for TableId {
    fn from(table: Table) -> TableId {
        TableId(table as u8)
    }
}
