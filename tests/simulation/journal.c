// The changes of names that are not durable yet.
//
// As in the journal of a file system, they become durable in their order. The sync of a directory
// commits them up to the last one among its entries. Until its removal is durable, a file keeps a link
// beside the disk's root.

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "disk.h"

/// A full journal commits its oldest change.
constexpr uint64_t MAX_CHANGES = 1024;
constexpr int KEPT_PATH_BYTES = PATH_BYTES + 32;

typedef struct {
    ChangeKind kind;
    char path[PATH_BYTES];
    char source[PATH_BYTES];
    /// The mode of what the change has removed or replaced, or zero.
    mode_t removed;
} Change;

typedef struct {
    /// Invariant: `committed <= recorded <= committed + MAX_CHANGES`.
    uint64_t committed;
    uint64_t recorded;
    Change changes[MAX_CHANGES];
} Journal;

static Journal *journals;

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    journals = share(MAX_HOSTS * sizeof *journals);
}

static Journal *journal_of(const Disk *disk) { return &journals[host_of_disk(disk)]; }

/// Whether the mode is that of anything but a directory, which is empty when it is removed.
static bool is_linkable(mode_t mode) { return mode != 0 && !S_ISDIR(mode); }

static void kept_path(char path[KEPT_PATH_BYTES], const Disk *disk, uint64_t change) {
    snprintf(path, KEPT_PATH_BYTES, "%s.removed-%" PRIu64, disk->root, change);
}

static void require(int result, const char *action, const char *path) {
    if (result != 0) fail("cannot %s %s: errno %d", action, path, errno);
}

void prepare_change(const Entry *entry) {
    if (!is_fallible(entry->disk) || !is_linkable(entry->status.st_mode)) return;
    char kept[KEPT_PATH_BYTES];
    kept_path(kept, entry->disk, journal_of(entry->disk)->recorded);
    require(REAL(link)(entry->path, kept), "keep", entry->path);
}

/// Removes the link that `prepare_change` has made.
static void remove_kept(const Disk *disk, uint64_t change) {
    char kept[KEPT_PATH_BYTES];
    kept_path(kept, disk, change);
    struct stat status;
    require(REAL(lstat)(kept, &status), "find", kept);
    Inode *inode = find_inode(status.st_dev, status.st_ino);
    if (inode && status.st_nlink == 1) forget_saved_pages(inode);
    require(REAL(unlink)(kept), "remove", kept);
}

void cancel_change(const Entry *entry) {
    if (!is_fallible(entry->disk) || !is_linkable(entry->status.st_mode)) return;
    int error = errno;
    remove_kept(entry->disk, journal_of(entry->disk)->recorded);
    errno = error;
}

static void mark_changed(const Entry *entry, uint64_t count) {
    if (!entry->directory) return;
    entry->directory->changed_by = count;
    entry->directory->modified = wall_clock();
}

void record_change(ChangeKind kind, const Entry *entry, const Entry *source) {
    Journal *journal = journal_of(entry->disk);
    bool removes = kind == CHANGE_REMOVAL || kind == CHANGE_RENAME;
    note("change name", kind, entry->directory ? entry->directory->number : 0);
    if (removes && entry->inode) set_links(entry->inode, entry->inode->links - 1);
    if (is_fallible(entry->disk)) {
        bool is_full = journal->recorded - journal->committed == MAX_CHANGES;
        if (is_full) commit_changes(entry->disk, journal->committed + 1);
        Change *change = &journal->changes[journal->recorded++ % MAX_CHANGES];
        *change = (Change){.kind = kind, .removed = removes ? entry->status.st_mode : 0};
        memcpy(change->path, entry->path, PATH_BYTES);
        if (source) memcpy(change->source, source->path, PATH_BYTES);
    } else {
        commit_changes(entry->disk, UINT64_MAX);
        if (entry->inode && entry->inode->links == 0) forget_saved_pages(entry->inode);
    }
    mark_changed(entry, journal->recorded);
    if (source) mark_changed(source, journal->recorded);
}

uint64_t count_changes(const Disk *disk) { return journal_of(disk)->recorded; }

void commit_changes(Disk *disk, uint64_t count) {
    Journal *journal = journal_of(disk);
    for (; journal->committed < count && journal->committed < journal->recorded; journal->committed++) {
        const Change *change = &journal->changes[journal->committed % MAX_CHANGES];
        if (is_linkable(change->removed)) remove_kept(disk, journal->committed);
    }
}

static void restore_removed(Disk *disk, const Change *change, uint64_t number) {
    if (S_ISDIR(change->removed)) {
        struct stat status;
        require(REAL(mkdir)(change->path, change->removed), "restore", change->path);
        require(REAL(stat)(change->path, &status), "find", change->path);
        add_inode(disk, &status);
    } else {
        char kept[KEPT_PATH_BYTES];
        kept_path(kept, disk, number);
        require(REAL(rename)(kept, change->path), "restore", change->path);
    }
}

static void undo(Disk *disk, uint64_t number) {
    const Change *change = &journal_of(disk)->changes[number % MAX_CHANGES];
    switch (change->kind) {
    case CHANGE_CREATION:
        require(REAL(remove)(change->path), "remove", change->path);
        break;
    case CHANGE_REMOVAL:
        reach("undone-removal");
        break;
    case CHANGE_RENAME:
    case CHANGE_EXCHANGE:
        unsigned flags = change->kind == CHANGE_EXCHANGE ? RENAME_EXCHANGE : RENAME_NOREPLACE;
        int result = REAL(renameat2)(AT_FDCWD, change->path, AT_FDCWD, change->source, flags);
        require(result, "move back", change->path);
        reach("undone-rename");
        break;
    }
    if (change->removed) restore_removed(disk, change, number);
}

void lose_changes(Disk *disk) {
    Journal *journal = journal_of(disk);
    uint64_t recorded = journal->recorded;
    uint64_t kept = draw_between(DRAW_DISK, journal->committed, recorded);
    if (draw(DRAW_DISK, 2) == 0) kept = journal->committed;
    note("lose changes", kept, recorded);
    for (uint64_t number = recorded; number > kept; number--) undo(disk, number - 1);
    commit_changes(disk, kept);
    // No number is used twice, because the inodes still have those of undone changes.
    journal->committed = recorded;
}
