// The simulated disks.
//
// Real files stand for the page cache. Beside them, the library keeps what it takes to undo all that
// no sync has made durable: the old contents of pages, and a journal of the changes of names. A power
// cut undoes a part of that. It loses only what no `fsync` has promised to keep.
//
// Host 0 stands for the operator. Its changes on any disk are durable at once, and never fail.

#pragma once

#include <sys/stat.h>

#include "world.h"

constexpr int64_t SECTOR_BYTES = 512;
constexpr int64_t PAGE_BYTES = 4096;
constexpr int PATH_BYTES = 512;

typedef enum { DISK_READ, DISK_WRITE, DISK_SYNC, DISK_OPERATIONS } DiskOperation;

/// Which calls of one operation fail.
typedef struct {
    uint64_t per_mille;
    int error;
    /// Only those on files whose path has this part.
    char files[32];
} Failures;

typedef struct {
    /// The directory of its files; empty if the host has no disk of its own.
    char root[PATH_BYTES];
    int64_t capacity;
    /// The bytes of all files that have a name.
    int64_t used;
    /// The bytes that other programs have taken.
    int64_t taken;
    Nanos shortest_sync;
    Nanos longest_sync;
    bool is_frozen;
    /// Once this many names have changed since the start of the run, no sync ends.
    uint64_t hangs_at_change;
    Failures failures[DISK_OPERATIONS];
} Disk;

typedef struct SavedPage SavedPage;

/// A file or a directory that a simulated process has created.
typedef struct Inode {
    struct Inode *next_in_bucket;
    dev_t real_device;
    ino_t real_number;
    /// The number that programs see.
    ino_t number;
    Disk *disk;
    struct timespec modified;
    /// The names that programs see. The journal has further links to removed files.
    nlink_t links;
    int64_t length;
    /// Invariant: at most `length`.
    int64_t durable_length;
    /// The newest first.
    SavedPage *saved_pages;
    uint64_t syncs_begun;
    uint64_t syncs_failed;
    /// The error of the last of those.
    int sync_error;
    /// How many changes of the journal must be durable for the entries of a directory. Zero for a file.
    uint64_t changed_by;
    /// The end of the page that cannot be read, or zero.
    int64_t bad_page_end;
} Inode;

/// An entry of a directory, which need not exist.
typedef struct {
    char path[PATH_BYTES];
    Disk *disk;
    bool has_directory;
    /// These two are null if no simulated process has created them.
    Inode *directory;
    Inode *inode;
    /// Its `st_mode` is zero if the entry does not exist.
    struct stat status;
} Entry;

typedef enum { CHANGE_CREATION, CHANGE_REMOVAL, CHANGE_RENAME, CHANGE_EXCHANGE } ChangeKind;

#pragma GCC visibility push(hidden)

// disk.c

/// The disk of host 0 has all files that are on no other disk.
Disk *disk_of_host(int host);
int host_of_disk(const Disk *disk);
/// Whether faults and power cuts affect what this process does on this disk.
bool is_fallible(const Disk *disk);
/// Waits while the disk is frozen. Returns whether it was.
bool wait_for_thaw(const Disk *disk);
/// These two draw whether an operation fails. If it does, they set `errno`.
bool fails_at_path(const Disk *disk, DiskOperation operation, const char *path);
bool fails_in_file(const Disk *disk, DiskOperation operation, int descriptor);
int64_t free_bytes(const Disk *disk);
/// Counts the state `EVENT-in-log`, `EVENT-in-revisions` or `EVENT-in-rocksdb`, by the kind of the file.
void reach_in_file(const char *event, int descriptor);

// inodes.c

Inode *add_inode(Disk *disk, const struct stat *status);
/// These two return null if no simulated process has created the file.
Inode *find_inode(dev_t real_device, ino_t real_number);
Inode *inode_of_descriptor(int descriptor, struct stat *status);
/// These two keep the count of the disk's used bytes.
void set_length(Inode *inode, int64_t length);
void set_links(Inode *inode, nlink_t links);
void for_each_inode(const Disk *disk, void (*visit)(Inode *));
void path_of_descriptor(int descriptor, char path[PATH_BYTES]);
/// Looks up an entry that is about to change, once its disk is not frozen.
void find_entry(Entry *entry, int directory, const char *path);

// saved_pages.c

/// Saves the pages that a write from `start` to `end` is about to change.
void save_pages(Inode *inode, int descriptor, int64_t start, int64_t end);
/// Notes the outcome of a sync, whose number is the value of `syncs_begun` before it began.
void mark_pages_durable(Inode *inode, uint64_t sync);
void mark_pages_failed(Inode *inode, uint64_t sync);
/// Makes a truncation to `inode->length` durable.
void truncate_saved_pages(Inode *inode);
void forget_saved_pages(Inode *inode);
/// Undoes none, some or all of the writes that are not durable.
void lose_writes(Inode *inode, int descriptor);

// journal.c

/// Keeps what a change is about to remove or replace. `cancel_change` or `record_change` must follow.
void prepare_change(const Entry *entry);
void cancel_change(const Entry *entry);
/// Notes that `entry` has changed. `source` is the other entry of a rename or a link, or null.
void record_change(ChangeKind kind, const Entry *entry, const Entry *source);
/// The number of changes since the start of the run.
uint64_t count_changes(const Disk *disk);
/// Makes the first `count` changes since the start of the run durable, or all if there are fewer.
void commit_changes(Disk *disk, uint64_t count);
/// Undoes any number of the newest changes that are not durable, and commits the others.
void lose_changes(Disk *disk);

#pragma GCC visibility pop

static inline int64_t smaller(int64_t one, int64_t other) { return one < other ? one : other; }

static inline int64_t larger(int64_t one, int64_t other) { return one > other ? one : other; }

static inline int64_t whole_pages(int64_t bytes) {
    return (bytes + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
}
