// The calls that open, read, write and sync files.

#include <fcntl.h>
#include <sys/file.h>
#include <sys/sendfile.h>
#include <unistd.h>

#include "disk.h"

/// Stands for the descriptor's own position in place of an offset, as in `preadv2`.
constexpr int64_t AT_POSITION = -1;
/// `F_SETSIG` takes numbers below this.
constexpr uint64_t SIGNAL_NUMBERS = 64;

typedef ssize_t Transfer(int descriptor, struct iovec part, int64_t offset);

static int fail_in_file(int descriptor, int error) {
    reach_in_file(error == ENOSPC ? "enospc" : "eio", descriptor);
    return failure(error);
}

/// Linux reports a failed sync once to each file description that was open at that time. This returns
/// whether one is due, and marks it as reported. The kernel keeps that mark for the library, in the
/// description's signal number, which no program uses for a regular file.
static bool take_failed_sync(const Inode *inode, int descriptor) {
    if (inode->syncs_failed == 0) return false;
    int mark = (int)(inode->syncs_failed % SIGNAL_NUMBERS);
    bool is_due = REAL(fcntl)(descriptor, F_GETSIG) != mark;
    REAL(fcntl)(descriptor, F_SETSIG, mark);
    return is_due;
}

/// The greatest length for which the disk has room.
static int64_t length_limit(const Inode *inode) {
    if (!is_fallible(inode->disk)) return INT64_MAX;
    return whole_pages(inode->length) + (free_bytes(inode->disk) / PAGE_BYTES * PAGE_BYTES);
}

/// A shorter length is durable at once, and with it all earlier changes of names. A longer one takes
/// space, as if no file had holes.
static int resize(Inode *inode, int descriptor, int64_t length) {
    wait_for_thaw(inode->disk);
    if (fails_in_file(inode->disk, DISK_WRITE, descriptor)) return fail_in_file(descriptor, errno);
    if (length > length_limit(inode)) return fail_in_file(descriptor, ENOSPC);
    if (REAL(ftruncate)(descriptor, length) != 0) return -1;
    note("resize", inode->number, length);
    bool shrinks = length < inode->length;
    set_length(inode, length);
    inode->modified = wall_clock();
    if (shrinks) {
        commit_changes(inode->disk, UINT64_MAX);
        truncate_saved_pages(inode);
        if (inode->bad_page_end > length) inode->bad_page_end = 0;
    }
    return 0;
}

static int open_unnamed(int directory, const char *path, int flags, mode_t mode) {
    struct stat status;
    if (REAL(fstatat)(directory, path, &status, 0) != 0) return -1;
    const Inode *parent = find_inode(status.st_dev, status.st_ino);
    int descriptor = REAL(openat)(directory, path, flags, mode);
    if (descriptor >= 0 && REAL(fstat)(descriptor, &status) == 0) {
        add_inode(parent ? parent->disk : disk_of_host(0), &status);
    }
    return descriptor;
}

static int create(Entry *entry, int flags, mode_t mode) {
    if (fails_at_path(entry->disk, DISK_WRITE, entry->path)) return -1;
    int descriptor = REAL(openat)(AT_FDCWD, entry->path, flags, mode);
    if (descriptor < 0 || REAL(fstat)(descriptor, &entry->status) != 0) return -1;
    entry->inode = add_inode(entry->disk, &entry->status);
    record_change(CHANGE_CREATION, entry, nullptr);
    return descriptor;
}

int file_open(int directory, const char *path, int flags, mode_t mode) {
    step();
    if ((flags & O_TMPFILE) == O_TMPFILE) return open_unnamed(directory, path, flags, mode);
    if ((flags & O_ACCMODE) != O_RDONLY || (flags & O_CREAT)) {
        Entry entry;
        find_entry(&entry, directory, path);
        // The library reads a page through this descriptor before the page is written.
        if (is_fallible(entry.disk) && (flags & O_ACCMODE) == O_WRONLY) flags ^= O_WRONLY | O_RDWR;
        if ((flags & O_CREAT) && !entry.status.st_mode) return create(&entry, flags, mode);
    }
    int descriptor = REAL(openat)(directory, path, flags & ~O_TRUNC, mode);
    if (descriptor < 0) return -1;
    struct stat status;
    const Inode *inode = inode_of_descriptor(descriptor, &status);
    if (inode) take_failed_sync(inode, descriptor);
    bool truncates = (flags & O_TRUNC) && S_ISREG(status.st_mode) && status.st_size > 0;
    if (truncates && ftruncate(descriptor, 0) != 0) {
        REAL(close)(descriptor);
        return -1;
    }
    return descriptor;
}

static ssize_t read_part(int descriptor, struct iovec part, int64_t offset) {
    struct stat status;
    const Inode *inode = inode_of_descriptor(descriptor, &status);
    if (!inode) return REAL(preadv2)(descriptor, &part, 1, offset, 0);
    if (fails_in_file(inode->disk, DISK_READ, descriptor)) return fail_in_file(descriptor, errno);
    if (inode->bad_page_end > 0 && is_fallible(inode->disk)) {
        int64_t start = offset == AT_POSITION ? lseek(descriptor, 0, SEEK_CUR) : offset;
        int64_t readable = inode->bad_page_end - PAGE_BYTES - start;
        if (readable > 0) {
            part.iov_len = smaller((int64_t)part.iov_len, readable);
        } else if (start < smaller(inode->bad_page_end, inode->length)) {
            return fail_in_file(descriptor, EIO);
        }
    }
    return REAL(preadv2)(descriptor, &part, 1, offset, 0);
}

static ssize_t write_part(int descriptor, struct iovec part, int64_t offset) {
    struct stat status;
    Inode *inode = inode_of_descriptor(descriptor, &status);
    if (!inode || part.iov_len == 0) return REAL(pwritev2)(descriptor, &part, 1, offset, 0);
    wait_for_thaw(inode->disk);
    if (fails_in_file(inode->disk, DISK_WRITE, descriptor)) return fail_in_file(descriptor, errno);
    int flags = REAL(fcntl)(descriptor, F_GETFL);
    if (flags & O_DSYNC) fail("a file is open with O_SYNC or O_DSYNC, which are not simulated");
    int64_t start = offset == AT_POSITION ? lseek(descriptor, 0, SEEK_CUR) : offset;
    if (flags & O_APPEND) start = inode->length;
    int64_t end = smaller(start + (int64_t)part.iov_len, length_limit(inode));
    if (end <= start) return fail_in_file(descriptor, ENOSPC);
    if (is_fallible(inode->disk) && status.st_nlink > 0) save_pages(inode, descriptor, start, end);
    part.iov_len = end - start;
    ssize_t written = REAL(pwritev2)(descriptor, &part, 1, offset, 0);
    if (written <= 0) return written;
    note_bytes("write file", part.iov_base, written);
    end = start + written;
    if (end > inode->length) set_length(inode, end);
    // A disk replaces a bad sector when that is written.
    if (start < inode->bad_page_end && end > inode->bad_page_end - PAGE_BYTES) inode->bad_page_end = 0;
    inode->modified = wall_clock();
    return written;
}

/// Reads or writes the parts one by one, until one is short or fails.
static ssize_t transfer(Transfer *transfer_part, int descriptor, const struct iovec *parts, int count) {
    step();
    ssize_t total = 0;
    for (int at = 0; at < count; at++) {
        ssize_t done = transfer_part(descriptor, parts[at], AT_POSITION);
        if (done < 0) return total > 0 ? total : -1;
        total += done;
        if ((size_t)done < parts[at].iov_len) break;
    }
    return total;
}

ssize_t file_read(int descriptor, const struct iovec *parts, int count) {
    return transfer(read_part, descriptor, parts, count);
}

ssize_t file_write(int descriptor, const struct iovec *parts, int count) {
    return transfer(write_part, descriptor, parts, count);
}

ssize_t pread(int descriptor, void *bytes, size_t length, off_t offset) {
    if (!is_simulated() || offset < 0) return REAL(pread)(descriptor, bytes, length, offset);
    step();
    return read_part(descriptor, (struct iovec){bytes, length}, offset);
}

ssize_t pwrite(int descriptor, const void *bytes, size_t length, off_t offset) {
    if (!is_simulated() || offset < 0) return REAL(pwrite)(descriptor, bytes, length, offset);
    step();
    return write_part(descriptor, (struct iovec){(void *)bytes, length}, offset);
}

int ftruncate(int descriptor, off_t length) {
    if (!is_simulated()) return REAL(ftruncate)(descriptor, length);
    step();
    struct stat status;
    Inode *inode = inode_of_descriptor(descriptor, &status);
    return inode ? resize(inode, descriptor, length) : REAL(ftruncate)(descriptor, length);
}

/// Only counts the space. A real allocation would fill memory with zeros at each start of a member.
int fallocate(int descriptor, int mode, off_t offset, off_t length) {
    if (!is_simulated()) return REAL(fallocate)(descriptor, mode, offset, length);
    if (mode == FALLOC_FL_KEEP_SIZE) return 0;
    if (mode != 0) return failure(EOPNOTSUPP);
    step();
    struct stat status;
    Inode *inode = inode_of_descriptor(descriptor, &status);
    if (!inode) return REAL(fallocate)(descriptor, mode, offset, length);
    wait_for_thaw(inode->disk);
    return offset + length > inode->length ? resize(inode, descriptor, offset + length) : 0;
}

/// A sync covers what was written before it began, and nothing is durable before it has ended. As
/// fsync(2) warns, only the sync of a directory covers names.
static int sync_file(int descriptor) {
    step();
    struct stat status;
    Inode *inode = inode_of_descriptor(descriptor, &status);
    if (!inode || !is_fallible(inode->disk)) return 0;
    Disk *disk = inode->disk;
    uint64_t sync = inode->syncs_begun++;
    int64_t length = inode->length;
    uint64_t changes = inode->changed_by;
    sleep_until(now() + draw_between(DRAW_DISK, disk->shortest_sync, disk->longest_sync));
    while (disk->is_frozen || count_changes(disk) >= disk->hangs_at_change) {
        block(WAIT_DISK, host_of_disk(disk), NEVER);
    }
    note("sync", inode->number, sync);
    if (fails_in_file(disk, DISK_SYNC, descriptor)) {
        inode->sync_error = errno;
        mark_pages_failed(inode, sync);
        inode->syncs_failed++;
    } else {
        mark_pages_durable(inode, sync);
        inode->durable_length = larger(inode->durable_length, smaller(length, inode->length));
        commit_changes(disk, changes);
    }
    return take_failed_sync(inode, descriptor) ? fail_in_file(descriptor, inode->sync_error) : 0;
}

int fsync(int descriptor) {
    return is_simulated() ? sync_file(descriptor) : REAL(fsync)(descriptor);
}

int fdatasync(int descriptor) {
    return is_simulated() ? sync_file(descriptor) : REAL(fdatasync)(descriptor);
}

/// Polls, because the end of a process releases a lock without any call.
int flock(int descriptor, int operation) {
    if (!is_simulated()) return REAL(flock)(descriptor, operation);
    step();
    while (REAL(flock)(descriptor, operation | LOCK_NB) != 0) {
        if (errno != EWOULDBLOCK || (operation & LOCK_NB)) return -1;
        sleep_until(now() + MILLISECOND);
    }
    return 0;
}

// Programs fall back on `read` and `write` if the kernel cannot copy for them.

ssize_t copy_file_range(int, off64_t *, int, off64_t *, size_t, unsigned) { return failure(ENOSYS); }

ssize_t sendfile(int, int, off_t *, size_t) { return failure(ENOSYS); }

ssize_t splice(int, off64_t *, int, off64_t *, size_t, unsigned) { return failure(ENOSYS); }

ALIAS(pread64, pread);
ALIAS(pwrite64, pwrite);
ALIAS(ftruncate64, ftruncate);
ALIAS(fallocate64, fallocate);
ALIAS(sendfile64, sendfile);
