// The calls that create, remove and rename the entries of directories.

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "disk.h"

/// Returns whether an entry may be changed. If not, it sets `errno`.
static bool may_change(const Entry *entry) {
    return !fails_at_path(entry->disk, DISK_WRITE, entry->path);
}

/// Notes a new directory or symbolic link, if the call with this result has made one.
static int record_creation(Entry *entry, int result) {
    if (result != 0 || REAL(lstat)(entry->path, &entry->status) != 0) return -1;
    entry->inode = add_inode(entry->disk, &entry->status);
    record_change(CHANGE_CREATION, entry, nullptr);
    return 0;
}

int mkdirat(int directory, const char *path, mode_t mode) {
    if (!is_simulated()) return REAL(mkdirat)(directory, path, mode);
    step();
    Entry entry;
    find_entry(&entry, directory, path);
    if (entry.status.st_mode) return failure(EEXIST);
    if (is_fallible(entry.disk) && free_bytes(entry.disk) < PAGE_BYTES) return failure(ENOSPC);
    if (!may_change(&entry)) return -1;
    return record_creation(&entry, REAL(mkdirat)(directory, path, mode));
}

int symlinkat(const char *target, int directory, const char *path) {
    if (!is_simulated()) return REAL(symlinkat)(target, directory, path);
    step();
    Entry entry;
    find_entry(&entry, directory, path);
    if (!may_change(&entry)) return -1;
    return record_creation(&entry, REAL(symlinkat)(target, directory, path));
}

int unlinkat(int directory, const char *path, int flags) {
    if (!is_simulated()) return REAL(unlinkat)(directory, path, flags);
    step();
    Entry entry;
    find_entry(&entry, directory, path);
    if (entry.status.st_mode && !may_change(&entry)) return -1;
    prepare_change(&entry);
    if (REAL(unlinkat)(directory, path, flags) != 0) {
        cancel_change(&entry);
        return -1;
    }
    record_change(CHANGE_REMOVAL, &entry, nullptr);
    return 0;
}

/// Looks up both entries of a link or a rename. Returns whether that may go on, or sets `errno`.
static bool find_pair(Entry *source, int from_directory, const char *from, Entry *entry,
                      int to_directory, const char *to) {
    // Only this lookup waits if both are on one disk, so no thread runs between the two.
    find_entry(source, from_directory, from);
    find_entry(entry, to_directory, to);
    if (!source->status.st_mode || !entry->has_directory) return true;
    if (source->disk == entry->disk) return may_change(entry);
    errno = EXDEV;
    return false;
}

int linkat(int from_directory, const char *from, int to_directory, const char *to, int flags) {
    if (!is_simulated()) return REAL(linkat)(from_directory, from, to_directory, to, flags);
    step();
    Entry source;
    Entry entry;
    if (!find_pair(&source, from_directory, from, &entry, to_directory, to)) return -1;
    if (REAL(linkat)(from_directory, from, to_directory, to, flags) != 0) return -1;
    entry.inode = source.inode;
    if (entry.inode) set_links(entry.inode, entry.inode->links + 1);
    record_change(CHANGE_CREATION, &entry, nullptr);
    return 0;
}

int renameat2(int from_directory, const char *from, int to_directory, const char *to, unsigned flags) {
    if (!is_simulated()) return REAL(renameat2)(from_directory, from, to_directory, to, flags);
    step();
    Entry source;
    Entry entry;
    if (!find_pair(&source, from_directory, from, &entry, to_directory, to)) return -1;
    bool is_same_file = entry.status.st_mode && entry.status.st_ino == source.status.st_ino;
    bool replaces = !(flags & RENAME_EXCHANGE) && !is_same_file;
    if (replaces) prepare_change(&entry);
    if (REAL(renameat2)(from_directory, from, to_directory, to, flags) != 0) {
        if (replaces) cancel_change(&entry);
        return -1;
    }
    if (!is_same_file) record_change(replaces ? CHANGE_RENAME : CHANGE_EXCHANGE, &entry, &source);
    return 0;
}

int mkdir(const char *path, mode_t mode) { return mkdirat(AT_FDCWD, path, mode); }

int symlink(const char *target, const char *path) { return symlinkat(target, AT_FDCWD, path); }

int unlink(const char *path) { return unlinkat(AT_FDCWD, path, 0); }

int rmdir(const char *path) { return unlinkat(AT_FDCWD, path, AT_REMOVEDIR); }

int link(const char *from, const char *to) { return linkat(AT_FDCWD, from, AT_FDCWD, to, 0); }

int rename(const char *from, const char *to) { return renameat2(AT_FDCWD, from, AT_FDCWD, to, 0); }

int renameat(int from_directory, const char *from, int to_directory, const char *to) {
    return renameat2(from_directory, from, to_directory, to, 0);
}
