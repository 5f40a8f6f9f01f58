// Lists directories in an order that the seed chooses, since that of a file system is arbitrary.

#include <dirent.h>
#include <fcntl.h>
#include <string.h>

#include "disk.h"

constexpr int MAX_LISTINGS = 32;
constexpr int MAX_ENTRIES = 4096;

/// The entries that a directory had at the first `readdir` of a stream.
typedef struct {
    /// Null if the listing is unused.
    DIR *stream;
    /// The entries that were not returned yet. They come first.
    int count;
    struct dirent entries[MAX_ENTRIES];
} Listing;

/// Each process has its own. Only touched pages take memory.
static Listing listings[MAX_LISTINGS];

static Listing *find_listing(const DIR *stream) {
    for (int at = 0; at < MAX_LISTINGS; at++) {
        if (listings[at].stream == stream) return &listings[at];
    }
    return nullptr;
}

/// Sorts by name, so that the order of the real file system has no effect.
static void insert(Listing *listing, const struct dirent *found, dev_t device) {
    if (listing->count == MAX_ENTRIES) fail("a directory has over %d entries", MAX_ENTRIES);
    int at = listing->count++;
    for (; at > 0 && strcmp(listing->entries[at - 1].d_name, found->d_name) > 0; at--) {
        listing->entries[at] = listing->entries[at - 1];
    }
    const Inode *inode = find_inode(device, found->d_ino);
    struct dirent *entry = &listing->entries[at];
    *entry = (struct dirent){
        .d_ino = inode ? inode->number : found->d_ino,
        .d_reclen = sizeof *entry,
        .d_type = found->d_type,
    };
    memcpy(entry->d_name, found->d_name, strlen(found->d_name));
}

static Listing *list(DIR *stream) {
    Listing *listing = find_listing(nullptr);
    if (!listing) fail("a process lists over %d directories at once", MAX_LISTINGS);
    listing->stream = stream;
    listing->count = 0;
    struct stat status = {};
    REAL(fstat)(dirfd(stream), &status);
    for (const struct dirent *found; (found = REAL(readdir)(stream));) {
        insert(listing, found, status.st_dev);
    }
    return listing;
}

static void forget_listing(const DIR *stream) {
    Listing *listing = find_listing(stream);
    if (listing) listing->stream = nullptr;
}

/// libc's own function would bypass the library's `open`.
DIR *opendir(const char *path) {
    int descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return descriptor < 0 ? nullptr : fdopendir(descriptor);
}

struct dirent *readdir(DIR *stream) {
    if (!is_simulated()) return REAL(readdir)(stream);
    Listing *listing = find_listing(stream);
    if (!listing) listing = list(stream);
    if (listing->count == 0) return nullptr;
    struct dirent *drawn = &listing->entries[draw(DRAW_DISK, listing->count)];
    struct dirent *last = &listing->entries[--listing->count];
    struct dirent entry = *drawn;
    *drawn = *last;
    *last = entry;
    return last;
}

void rewinddir(DIR *stream) {
    forget_listing(stream);
    REAL(rewinddir)(stream);
}

int closedir(DIR *stream) {
    forget_listing(stream);
    return REAL(closedir)(stream);
}

// On a 64-bit machine, it has the same structure under another name.
#pragma GCC diagnostic ignored "-Wattribute-alias"
ALIAS(readdir64, readdir);
