// The state of each host's disk: its space, its speed and its faults.

#include "disk.h"

#include <stdio.h>
#include <string.h>

/// So large that a member sets no reserve aside.
constexpr int64_t USUAL_CAPACITY = 64LL << 30;

static Disk *disks;

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    disks = share(MAX_HOSTS * sizeof *disks);
}

Disk *disk_of_host(int host) {
    Disk *disk = &disks[host];
    if (disk->capacity == 0) *disk = (Disk){.capacity = USUAL_CAPACITY, .hangs_at_change = UINT64_MAX};
    return disk;
}

int host_of_disk(const Disk *disk) { return (int)(disk - disks); }

bool is_fallible(const Disk *disk) { return host_of_disk(disk) != 0 && own_host() != 0; }

bool wait_for_thaw(const Disk *disk) {
    if (!is_fallible(disk) || !disk->is_frozen) return false;
    while (disk->is_frozen) block(WAIT_DISK, host_of_disk(disk), NEVER);
    return true;
}

bool fails_at_path(const Disk *disk, DiskOperation operation, const char *path) {
    const Failures *failures = &disk->failures[operation];
    if (failures->per_mille == 0 || !is_fallible(disk) || !strstr(path, failures->files)) return false;
    if (draw(DRAW_DISK, 1000) >= failures->per_mille) return false;
    note("disk fails", operation, failures->error);
    errno = failures->error;
    return true;
}

bool fails_in_file(const Disk *disk, DiskOperation operation, int descriptor) {
    if (disk->failures[operation].per_mille == 0) return false;
    char path[PATH_BYTES];
    path_of_descriptor(descriptor, path);
    return fails_at_path(disk, operation, path);
}

int64_t free_bytes(const Disk *disk) {
    return larger(0, disk->capacity - disk->used - disk->taken);
}

void reach_in_file(const char *event, int descriptor) {
    static const struct {
        const char *part_of_name;
        const char *kind;
    } KINDS[] = {
        {".segment", "log"},
        {"/revisions-", "revisions"},
        {".sst", "rocksdb"},
        {"/MANIFEST-", "rocksdb"},
    };
    char path[PATH_BYTES];
    path_of_descriptor(descriptor, path);
    for (size_t at = 0; at < sizeof KINDS / sizeof *KINDS; at++) {
        if (!strstr(path, KINDS[at].part_of_name)) continue;
        char state[64];
        snprintf(state, sizeof state, "%s-in-%s", event, KINDS[at].kind);
        reach(state);
    }
}
