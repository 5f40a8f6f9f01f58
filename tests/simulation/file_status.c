// What programs learn about files and file systems. The kernel's numbers and times differ between
// runs, so programs get those of the simulation.

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>

#include "disk.h"

constexpr int64_t INODES = 1 << 24;
constexpr int NAME_BYTES = 255;
/// With the major number zero, which has no device, RocksDB looks nothing up in `/sys`.
constexpr unsigned FIRST_MINOR = 1000;

static int simulate_status(int result, struct stat *status) {
    if (result != 0) return result;
    const Inode *inode = find_inode(status->st_dev, status->st_ino);
    struct timespec modified = inode ? inode->modified : (struct timespec){};
    status->st_atim = status->st_mtim = status->st_ctim = modified;
    if (!inode) return 0;
    status->st_dev = makedev(0, FIRST_MINOR + host_of_disk(inode->disk));
    status->st_ino = inode->number;
    if (S_ISDIR(status->st_mode)) {
        status->st_size = PAGE_BYTES;
    } else {
        status->st_nlink = inode->links;
    }
    status->st_blksize = PAGE_BYTES;
    status->st_blocks = whole_pages(status->st_size) / SECTOR_BYTES;
    return 0;
}

int fstatat(int directory, const char *path, struct stat *status, int flags) {
    if (!is_simulated()) return REAL(fstatat)(directory, path, status, flags);
    step();
    return simulate_status(REAL(fstatat)(directory, path, status, flags), status);
}

int stat(const char *path, struct stat *status) { return fstatat(AT_FDCWD, path, status, 0); }

int lstat(const char *path, struct stat *status) {
    return fstatat(AT_FDCWD, path, status, AT_SYMLINK_NOFOLLOW);
}

int fstat(int descriptor, struct stat *status) {
    return descriptor < 0 ? failure(EBADF) : fstatat(descriptor, "", status, AT_EMPTY_PATH);
}

int statx(int directory, const char *path, int flags, unsigned mask, struct statx *extended) {
    if (!is_simulated()) return REAL(statx)(directory, path, flags, mask, extended);
    struct stat status;
    if (fstatat(directory, path, &status, flags & ~AT_STATX_SYNC_TYPE) != 0) return -1;
    struct statx_timestamp modified = {status.st_mtim.tv_sec, status.st_mtim.tv_nsec, 0};
    *extended = (struct statx){
        .stx_mask = STATX_BASIC_STATS,
        .stx_blksize = status.st_blksize,
        .stx_nlink = status.st_nlink,
        .stx_uid = status.st_uid,
        .stx_gid = status.st_gid,
        .stx_mode = status.st_mode,
        .stx_ino = status.st_ino,
        .stx_size = status.st_size,
        .stx_blocks = status.st_blocks,
        .stx_atime = modified,
        .stx_ctime = modified,
        .stx_mtime = modified,
        .stx_dev_major = major(status.st_dev),
        .stx_dev_minor = minor(status.st_dev),
    };
    return 0;
}

/// Returns null, and sets `errno`, if there is no such file.
static const Disk *find_disk(int directory, const char *path) {
    step();
    struct stat status;
    if (REAL(fstatat)(directory, path, &status, AT_EMPTY_PATH) != 0) return nullptr;
    const Inode *inode = find_inode(status.st_dev, status.st_ino);
    return inode ? inode->disk : disk_of_host(0);
}

static int describe_to_statfs(const Disk *disk, struct statfs *status) {
    if (!disk) return -1;
    *status = (struct statfs){
        .f_type = EXT4_SUPER_MAGIC,
        .f_bsize = PAGE_BYTES,
        .f_frsize = PAGE_BYTES,
        .f_blocks = disk->capacity / PAGE_BYTES,
        .f_bfree = free_bytes(disk) / PAGE_BYTES,
        .f_bavail = free_bytes(disk) / PAGE_BYTES,
        .f_files = INODES,
        .f_ffree = INODES,
        .f_namelen = NAME_BYTES,
    };
    return 0;
}

static int describe_to_statvfs(const Disk *disk, struct statvfs *status) {
    if (!disk) return -1;
    *status = (struct statvfs){
        .f_bsize = PAGE_BYTES,
        .f_frsize = PAGE_BYTES,
        .f_blocks = disk->capacity / PAGE_BYTES,
        .f_bfree = free_bytes(disk) / PAGE_BYTES,
        .f_bavail = free_bytes(disk) / PAGE_BYTES,
        .f_files = INODES,
        .f_ffree = INODES,
        .f_favail = INODES,
        .f_namemax = NAME_BYTES,
    };
    return 0;
}

int statfs(const char *path, struct statfs *status) {
    if (!is_simulated()) return REAL(statfs)(path, status);
    return describe_to_statfs(find_disk(AT_FDCWD, path), status);
}

int fstatfs(int descriptor, struct statfs *status) {
    if (!is_simulated()) return REAL(fstatfs)(descriptor, status);
    return describe_to_statfs(find_disk(descriptor, ""), status);
}

int statvfs(const char *path, struct statvfs *status) {
    if (!is_simulated()) return REAL(statvfs)(path, status);
    return describe_to_statvfs(find_disk(AT_FDCWD, path), status);
}

int fstatvfs(int descriptor, struct statvfs *status) {
    if (!is_simulated()) return REAL(fstatvfs)(descriptor, status);
    return describe_to_statvfs(find_disk(descriptor, ""), status);
}

// On a 64-bit machine, these have the same structures under other names.
#pragma GCC diagnostic ignored "-Wattribute-alias"
ALIAS(fstatat64, fstatat);
ALIAS(stat64, stat);
ALIAS(lstat64, lstat);
ALIAS(fstat64, fstat);
ALIAS(statfs64, statfs);
ALIAS(fstatfs64, fstatfs);
ALIAS(statvfs64, statvfs);
ALIAS(fstatvfs64, fstatvfs);
