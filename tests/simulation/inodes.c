// The table of the files that simulated processes have created.
//
// A file is found by the kernel's number, so no descriptor needs to be tracked. That number differs
// between runs: nothing may depend on the order of the buckets.

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "disk.h"

constexpr size_t MAX_INODES = 1 << 20;
constexpr size_t BUCKETS = 1 << 14;

static struct {
    size_t count;
    Inode *buckets[BUCKETS];
    Inode all[MAX_INODES];
} *inodes;

[[gnu::constructor(PREPARATION)]] static void prepare(void) { inodes = share(sizeof *inodes); }

Inode *add_inode(Disk *disk, const struct stat *status) {
    if (inodes->count == MAX_INODES) fail("the run has created %zu files", MAX_INODES);
    Inode **bucket = &inodes->buckets[status->st_ino % BUCKETS];
    Inode *inode = &inodes->all[inodes->count++];
    // As the first of its bucket, it hides a removed file whose number the kernel has used again.
    *inode = (Inode){
        .next_in_bucket = *bucket,
        .real_device = status->st_dev,
        .real_number = status->st_ino,
        .number = inodes->count,
        .disk = disk,
        .modified = wall_clock(),
        .links = status->st_nlink,
    };
    *bucket = inode;
    return inode;
}

Inode *find_inode(dev_t real_device, ino_t real_number) {
    Inode *inode = inodes->buckets[real_number % BUCKETS];
    while (inode && (inode->real_device != real_device || inode->real_number != real_number)) {
        inode = inode->next_in_bucket;
    }
    return inode;
}

Inode *inode_of_descriptor(int descriptor, struct stat *status) {
    if (REAL(fstat)(descriptor, status) != 0) return nullptr;
    return find_inode(status->st_dev, status->st_ino);
}

static int64_t used_bytes(const Inode *inode) {
    return inode->links > 0 ? whole_pages(inode->length) : 0;
}

void set_length(Inode *inode, int64_t length) {
    inode->disk->used -= used_bytes(inode);
    inode->length = length;
    inode->disk->used += used_bytes(inode);
    bool is_durable = !is_fallible(inode->disk) || length < inode->durable_length;
    if (is_durable) inode->durable_length = length;
}

void set_links(Inode *inode, nlink_t links) {
    inode->disk->used -= used_bytes(inode);
    inode->links = links;
    inode->disk->used += used_bytes(inode);
}

void for_each_inode(const Disk *disk, void (*visit)(Inode *)) {
    for (size_t at = 0; at < inodes->count; at++) {
        if (inodes->all[at].disk == disk) visit(&inodes->all[at]);
    }
}

void path_of_descriptor(int descriptor, char path[PATH_BYTES]) {
    char link[32] = "/proc/self/cwd";
    if (descriptor != AT_FDCWD) snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    ssize_t length = REAL(readlink)(link, path, PATH_BYTES - 1);
    if (length < 0) fail("cannot read %s", link);
    path[length] = '\0';
}

static void make_absolute(char absolute[PATH_BYTES], int directory, const char *path) {
    char base[PATH_BYTES] = "";
    if (path[0] != '/') path_of_descriptor(directory, base);
    int length = snprintf(absolute, PATH_BYTES, "%s%s%s", base, base[0] ? "/" : "", path);
    if (length >= PATH_BYTES) fail("the path %s is too long", path);
    while (length > 1 && absolute[length - 1] == '/') absolute[--length] = '\0';
}

static void find_directory(Entry *entry) {
    char parent[PATH_BYTES];
    memcpy(parent, entry->path, PATH_BYTES);
    strrchr(parent, '/')[1] = '\0';
    struct stat status;
    entry->has_directory = REAL(stat)(parent, &status) == 0;
    if (entry->has_directory) entry->directory = find_inode(status.st_dev, status.st_ino);
    entry->disk = entry->directory ? entry->directory->disk : disk_of_host(0);
}

void find_entry(Entry *entry, int directory, const char *path) {
    do {
        *entry = (Entry){};
        make_absolute(entry->path, directory, path);
        find_directory(entry);
    } while (wait_for_thaw(entry->disk));
    if (REAL(lstat)(entry->path, &entry->status) == 0) {
        entry->inode = find_inode(entry->status.st_dev, entry->status.st_ino);
    }
}
