// The old contents of pages that were written and are not durable yet.
//
// The kernel writes whole pages, at any time and in any order, and a disk writes only a sector
// atomically. So after a power cut, each sector may have any of its versions since the last sync.

#include <string.h>
#include <unistd.h>

#include "disk.h"

/// All disks together may have 1 GiB that is not synced.
constexpr size_t MAX_SAVED_PAGES = 1 << 18;
/// So many writes in a row to one page each keep a version. Without a limit, a file that is overwritten
/// and never synced would fill the pool.
constexpr int MAX_VERSIONS_IN_A_ROW = 8;

struct SavedPage {
    SavedPage *older;
    int64_t offset;
    /// The number of the first sync that covers the write.
    uint64_t sync;
    /// Linux takes a page for clean after its write has failed, so no later sync writes it.
    bool has_failed;
    /// How many versions of this page were saved in a row for the same sync, including this one.
    int versions_in_a_row;
    uint8_t bytes[PAGE_BYTES];
};

/// What a power cut does to the writes of one file.
typedef enum { LOSE_NOTHING, LOSE_HALF, LOSE_ALL, LOSSES } Loss;

static struct {
    size_t count;
    SavedPage *unused;
    SavedPage all[MAX_SAVED_PAGES];
} *pool;

[[gnu::constructor(PREPARATION)]] static void prepare(void) { pool = share(sizeof *pool); }

static SavedPage *allocate(void) {
    SavedPage *page = pool->unused;
    if (page) {
        pool->unused = page->older;
        return page;
    }
    if (pool->count == MAX_SAVED_PAGES) fail("%zu pages are not synced", MAX_SAVED_PAGES);
    return &pool->all[pool->count++];
}

/// Takes the page that `link` points to out of its list.
static void release(SavedPage **link) {
    SavedPage *page = *link;
    *link = page->older;
    page->older = pool->unused;
    pool->unused = page;
}

/// A new write makes a failed page dirty again, so the next sync writes all of it.
static void retry_failed_page(Inode *inode, int64_t offset) {
    for (SavedPage *page = inode->saved_pages; page; page = page->older) {
        if (page->offset != offset || !page->has_failed) continue;
        page->has_failed = false;
        page->sync = inode->syncs_begun;
    }
}

static void save_page(Inode *inode, int descriptor, int64_t offset) {
    if (inode->syncs_failed > 0) retry_failed_page(inode, offset);
    SavedPage *newest = inode->saved_pages;
    bool is_repeated = newest && newest->offset == offset && newest->sync == inode->syncs_begun;
    int versions = is_repeated ? newest->versions_in_a_row : 0;
    if (versions == MAX_VERSIONS_IN_A_ROW) return;
    SavedPage *page = allocate();
    *page = (SavedPage){
        .older = newest,
        .offset = offset,
        .sync = inode->syncs_begun,
        .versions_in_a_row = versions + 1,
    };
    if (offset < inode->length && REAL(pread)(descriptor, page->bytes, PAGE_BYTES, offset) < 0) {
        fail("cannot read a page before it is written: errno %d", errno);
    }
    inode->saved_pages = page;
}

void save_pages(Inode *inode, int descriptor, int64_t start, int64_t end) {
    for (int64_t offset = start - (start % PAGE_BYTES); offset < end; offset += PAGE_BYTES) {
        save_page(inode, descriptor, offset);
    }
}

void mark_pages_durable(Inode *inode, uint64_t sync) {
    for (SavedPage **link = &inode->saved_pages; *link;) {
        if ((*link)->sync <= sync && !(*link)->has_failed) {
            release(link);
        } else {
            link = &(*link)->older;
        }
    }
}

static bool is_written_after(const Inode *inode, int64_t offset, uint64_t sync) {
    for (const SavedPage *page = inode->saved_pages; page; page = page->older) {
        if (page->offset == offset && page->sync > sync) return true;
    }
    return false;
}

void mark_pages_failed(Inode *inode, uint64_t sync) {
    for (SavedPage *page = inode->saved_pages; page; page = page->older) {
        if (page->sync > sync) continue;
        if (is_written_after(inode, page->offset, sync)) {
            page->sync = sync + 1;
        } else {
            page->has_failed = true;
        }
    }
}

void truncate_saved_pages(Inode *inode) {
    for (SavedPage **link = &inode->saved_pages; *link;) {
        SavedPage *page = *link;
        int64_t kept = smaller(inode->length - page->offset, PAGE_BYTES);
        if (kept <= 0) {
            release(link);
        } else {
            memset(page->bytes + kept, 0, PAGE_BYTES - kept);
            link = &page->older;
        }
    }
}

void forget_saved_pages(Inode *inode) {
    while (inode->saved_pages) release(&inode->saved_pages);
}

/// Gives each changed sector its old contents or not. Returns whether it has torn a write.
static bool lose_sectors(const Inode *inode, int descriptor, Loss loss) {
    bool has_lost = false;
    bool has_kept = false;
    for (const SavedPage *page = inode->saved_pages; page; page = page->older) {
        uint8_t bytes[PAGE_BYTES] = {};
        bool is_read = REAL(pread)(descriptor, bytes, PAGE_BYTES, page->offset) >= 0;
        for (int64_t at = 0; at < PAGE_BYTES; at += SECTOR_BYTES) {
            if (memcmp(bytes + at, page->bytes + at, SECTOR_BYTES) == 0) continue;
            if (loss == LOSE_HALF && draw(DRAW_DISK, 2) == 0) {
                has_kept = true;
            } else {
                has_lost = true;
                memcpy(bytes + at, page->bytes + at, SECTOR_BYTES);
            }
        }
        if (!is_read || REAL(pwrite)(descriptor, bytes, PAGE_BYTES, page->offset) != PAGE_BYTES) {
            fail("cannot undo a write: errno %d", errno);
        }
    }
    return has_lost && has_kept;
}

/// The length may have reached the disk without the data, or only as far as some page.
static int64_t draw_length(const Inode *inode) {
    if (draw(DRAW_DISK, 2) == 0) return inode->length;
    int64_t length = (int64_t)draw_between(DRAW_DISK, inode->durable_length, inode->length);
    return larger(inode->durable_length, length - (length % PAGE_BYTES));
}

void lose_writes(Inode *inode, int descriptor) {
    if (!inode->saved_pages && inode->length == inode->durable_length) return;
    Loss loss = draw(DRAW_DISK, LOSSES);
    note("lose writes", inode->number, loss);
    if (loss == LOSE_NOTHING) return;
    if (lose_sectors(inode, descriptor, loss)) reach_in_file("torn-write", descriptor);
    set_length(inode, loss == LOSE_ALL ? inode->durable_length : draw_length(inode));
    if (REAL(ftruncate)(descriptor, inode->length) != 0) fail("cannot undo a length: errno %d", errno);
}
