// The commands with which the driver sets up and disturbs the disks:
//
//     disk HOST root PATH                   the empty directory PATH becomes the host's disk
//     disk HOST capacity BYTES
//     disk HOST sync MIN_US MAX_US          how long a sync takes
//     disk HOST freeze                      writes neither succeed nor fail
//     disk HOST hang CHANGES                once so many more names have changed, no sync ends
//     disk HOST thaw                        ends both
//     disk HOST leave BYTES | all           another program takes all other free space, or none
//     disk HOST fail read|write|sync PER_MILLE EIO|ENOSPC PART_OF_PATH
//     disk HOST bad-page OFFSET PATH        reads of that page fail until it is written
//     disk HOST cut-power                   once no process uses the disk

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "disk.h"

static const char *path_at(const Command *command, int index, struct stat *status) {
    const char *path = index < command->count ? command->words[index] : "";
    if (path[0] != '/' || strlen(path) >= PATH_BYTES || REAL(stat)(path, status) != 0) {
        fail("a command for a disk needs the absolute path of a file, not \"%s\"", path);
    }
    return path;
}

static void set_root(Disk *disk, const Command *command) {
    struct stat status;
    snprintf(disk->root, PATH_BYTES, "%s", path_at(command, 3, &status));
    add_inode(disk, &status);
}

static void leave_space(Disk *disk, const Command *command) {
    disk->taken = 0;
    if (!is_word(command, 3, "all")) disk->taken = larger(0, free_bytes(disk) - number_at(command, 3));
}

static void set_failures(Disk *disk, const Command *command) {
    static const char *const NAMES[DISK_OPERATIONS] = {"read", "write", "sync"};
    for (int operation = 0; operation < DISK_OPERATIONS; operation++) {
        if (!is_word(command, 3, NAMES[operation])) continue;
        Failures *failures = &disk->failures[operation];
        failures->per_mille = number_at(command, 4);
        failures->error = is_word(command, 5, "ENOSPC") ? ENOSPC : EIO;
        if (command->count <= 6) fail("a command for failures lacks their files");
        snprintf(failures->files, sizeof failures->files, "%s", command->words[6]);
        return;
    }
    fail("a disk cannot fail to %s", command->words[3]);
}

static void set_bad_page(const Command *command) {
    struct stat status;
    const char *path = path_at(command, 4, &status);
    Inode *inode = find_inode(status.st_dev, status.st_ino);
    if (!inode) fail("%s is on no simulated disk", path);
    inode->bad_page_end = whole_pages(number_at(command, 3) + 1);
}

static void forget_names(Inode *inode) { set_links(inode, 0); }

static void mark_durable(Inode *inode) {
    forget_saved_pages(inode);
    inode->durable_length = inode->length;
}

static void lose_writes_of_file(int directory, const char *name, const struct stat *status) {
    Inode *inode = find_inode(status->st_dev, status->st_ino);
    if (!inode) return;
    set_links(inode, status->st_nlink);
    if (!S_ISREG(status->st_mode)) return;
    int descriptor = REAL(openat)(directory, name, O_RDWR | O_CLOEXEC);
    if (descriptor < 0) fail("cannot open %s: errno %d", name, errno);
    lose_writes(inode, descriptor);
    // It may have further names.
    mark_durable(inode);
    REAL(close)(descriptor);
}

// NOLINTNEXTLINE(misc-no-recursion): the length of a path bounds the depth.
static void lose_writes_below(int parent, const char *name) {
    int directory = REAL(openat)(parent, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *stream = directory < 0 ? nullptr : fdopendir(directory);
    if (!stream) fail("cannot list %s: errno %d", name, errno);
    for (const struct dirent *entry; (entry = readdir(stream));) {
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
        struct stat status;
        if (REAL(fstatat)(directory, entry->d_name, &status, AT_SYMLINK_NOFOLLOW) != 0) continue;
        lose_writes_of_file(directory, entry->d_name, &status);
        if (S_ISDIR(status.st_mode)) lose_writes_below(directory, entry->d_name);
    }
    closedir(stream);
}

static void cut_power(Disk *disk) {
    lose_changes(disk);
    // The walk counts the names that are left.
    for_each_inode(disk, forget_names);
    lose_writes_below(AT_FDCWD, disk->root);
    for_each_inode(disk, mark_durable);
}

static void run_command(const Command *command) {
    int host = host_at(command, 1);
    Disk *disk = disk_of_host(host);
    if (is_word(command, 2, "root")) {
        set_root(disk, command);
    } else if (is_word(command, 2, "capacity")) {
        disk->capacity = number_at(command, 3);
    } else if (is_word(command, 2, "sync")) {
        disk->shortest_sync = number_at(command, 3) * MICROSECOND;
        disk->longest_sync = number_at(command, 4) * MICROSECOND;
    } else if (is_word(command, 2, "freeze")) {
        disk->is_frozen = true;
    } else if (is_word(command, 2, "hang")) {
        disk->hangs_at_change = count_changes(disk) + number_at(command, 3);
    } else if (is_word(command, 2, "thaw")) {
        disk->is_frozen = false;
        disk->hangs_at_change = UINT64_MAX;
        wake(WAIT_DISK, host, INT_MAX);
    } else if (is_word(command, 2, "leave")) {
        leave_space(disk, command);
    } else if (is_word(command, 2, "fail")) {
        set_failures(disk, command);
    } else if (is_word(command, 2, "bad-page")) {
        set_bad_page(command);
    } else if (is_word(command, 2, "cut-power")) {
        cut_power(disk);
    } else {
        fail("a disk has no command %s", command->words[2]);
    }
}

[[gnu::constructor(PREPARATION)]] static void prepare(void) { add_command("disk", run_command); }
