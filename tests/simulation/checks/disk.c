// Checks the simulated disk. It runs under the library, as the driver of a run.
//
// In each round of a case, a child on host 1 changes files, and then its disk loses power. What is
// left must be one of the outcomes that Linux allows, and each of them must occur in some round.

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

#define ROOT "/dev/shm/disk"
#define FILE_PATH ROOT "/file"
#define OTHER_PATH ROOT "/other"

constexpr int ROUNDS = 40;
constexpr ssize_t SECTOR_BYTES = 512;
constexpr ssize_t PAGE_BYTES = 4096;
constexpr ssize_t FILE_BYTES = 2 * PAGE_BYTES;

/// What is left of the file, which is durable and has only `o` before each round.
typedef enum : unsigned {
    /// It is as before the round.
    OLD = 1U << 0U,
    /// It has only `n`.
    NEW = 1U << 1U,
    /// It has whole sectors of both.
    TORN = 1U << 2U,
    /// It has the old contents, and more bytes behind them.
    LONGER = 1U << 3U,
    MISSING = 1U << 4U,
} Outcome;

static int open_file(const char *path, int flags) {
    int file = open(path, flags, S_IRWXU);
    REQUIRE(file >= 0);
    return file;
}

/// Returns the open file, without a sync.
static int fill(const char *path, int flags, char letter) {
    char bytes[FILE_BYTES];
    memset(bytes, letter, sizeof bytes);
    int file = open_file(path, O_WRONLY | O_CREAT | flags);
    REQUIRE(write(file, bytes, sizeof bytes) == FILE_BYTES);
    return file;
}

static void sync_directory(void) { REQUIRE(fsync(open_file(ROOT, O_RDONLY)) == 0); }

static void overwrite(void) { fill(FILE_PATH, 0, 'n'); }

static void overwrite_and_sync(void) { REQUIRE(fdatasync(fill(FILE_PATH, 0, 'n')) == 0); }

/// The kernel may write the page between the two writes.
static void overwrite_a_page_and_take_it_back(void) {
    int file = open_file(FILE_PATH, O_WRONLY);
    for (const char *letter = "no"; *letter; letter++) {
        char bytes[PAGE_BYTES];
        memset(bytes, *letter, sizeof bytes);
        REQUIRE(pwrite(file, bytes, sizeof bytes, 0) == PAGE_BYTES);
    }
}

static void append(void) { fill(FILE_PATH, O_APPEND, 'n'); }

static void append_and_sync(void) { REQUIRE(fdatasync(fill(FILE_PATH, O_APPEND, 'n')) == 0); }

static void replace(void) {
    REQUIRE(fsync(fill(OTHER_PATH, 0, 'n')) == 0);
    REQUIRE(rename(OTHER_PATH, FILE_PATH) == 0);
}

static void replace_and_sync(void) {
    replace();
    sync_directory();
}

/// The link that the library keeps for the power cut must not show.
static void remove_file(void) {
    int file = open_file(FILE_PATH, O_RDONLY);
    struct stat status;
    REQUIRE(unlink(FILE_PATH) == 0 && fstat(file, &status) == 0 && status.st_nlink == 0);
}

static void remove_and_sync_a_later_file(void) {
    remove_file();
    REQUIRE(fsync(fill(OTHER_PATH, 0, 'n')) == 0);
}

/// Only a sync of the directory would keep the new name.
static void create_again_and_sync(void) {
    remove_file();
    sync_directory();
    REQUIRE(fsync(fill(FILE_PATH, 0, 'n')) == 0);
}

static void move_through_a_directory(void) {
    REQUIRE(mkdir(ROOT "/directory", S_IRWXU) == 0);
    REQUIRE(link(FILE_PATH, ROOT "/directory/file") == 0);
    REQUIRE(unlink(ROOT "/directory/file") == 0 && rmdir(ROOT "/directory") == 0);
}

/// Each description that is open reports the failure once.
static void fail_a_sync(void) {
    int file = fill(FILE_PATH, 0, 'n');
    int earlier = open_file(FILE_PATH, O_RDONLY);
    control("disk 1 fail sync 1000 EIO /file");
    REQUIRE(fsync(file) < 0 && errno == EIO);
    control("disk 1 fail sync 0 EIO /");
    REQUIRE(fsync(file) == 0 && fsync(open_file(FILE_PATH, O_RDONLY)) == 0);
    REQUIRE(fsync(earlier) < 0 && errno == EIO);
    REQUIRE(fsync(earlier) == 0);
}

static void write_again_after_a_failed_sync(void) {
    fail_a_sync();
    overwrite_and_sync();
}

/// A write takes what fits. Overwriting needs no space, and a removal frees it.
static void fill_the_disk(void) {
    control("disk 1 leave 4096");
    char bytes[FILE_BYTES] = {};
    int other = open_file(OTHER_PATH, O_WRONLY | O_CREAT);
    REQUIRE(write(other, bytes, sizeof bytes) == PAGE_BYTES);
    REQUIRE(write(other, bytes, sizeof bytes) < 0 && errno == ENOSPC);
    overwrite_and_sync();
    struct statvfs status;
    REQUIRE(unlink(OTHER_PATH) == 0 && statvfs(ROOT, &status) == 0 && status.f_bavail == 1);
    control("disk 1 leave all");
}

static void meet_a_bad_page(void) {
    control("disk 1 bad-page 5000 " FILE_PATH);
    char bytes[FILE_BYTES];
    int file = open_file(FILE_PATH, O_RDONLY);
    REQUIRE(read(file, bytes, sizeof bytes) == PAGE_BYTES);
    REQUIRE(read(file, bytes, sizeof bytes) < 0 && errno == EIO);
    overwrite_and_sync();
    REQUIRE(read(file, bytes, sizeof bytes) == PAGE_BYTES);
}

static const struct {
    void (*change)(void);
    unsigned outcomes;
} CASES[] = {
    {overwrite, OLD | NEW | TORN},
    {overwrite_and_sync, NEW},
    {overwrite_a_page_and_take_it_back, OLD | TORN},
    {append, OLD | LONGER},
    {append_and_sync, LONGER},
    {replace, OLD | NEW},
    {replace_and_sync, NEW},
    {remove_file, OLD | MISSING},
    {remove_and_sync_a_later_file, OLD | MISSING},
    {create_again_and_sync, NEW | MISSING},
    {move_through_a_directory, OLD},
    {fail_a_sync, OLD | NEW | TORN},
    {write_again_after_a_failed_sync, NEW},
    {fill_the_disk, NEW},
    {meet_a_bad_page, NEW},
};

static Outcome read_outcome(void) {
    int file = open(FILE_PATH, O_RDONLY);
    if (file < 0) return MISSING;
    char bytes[FILE_BYTES + 1];
    ssize_t length = read(file, bytes, sizeof bytes);
    close(file);
    REQUIRE(length >= FILE_BYTES);
    ssize_t old_bytes = 0;
    for (ssize_t at = 0; at < FILE_BYTES; at++) {
        REQUIRE(bytes[at] == bytes[at - (at % SECTOR_BYTES)] && (bytes[at] == 'o' || bytes[at] == 'n'));
        old_bytes += bytes[at] == 'o';
    }
    if (old_bytes == FILE_BYTES) return length == FILE_BYTES ? OLD : LONGER;
    REQUIRE(length == FILE_BYTES);
    return old_bytes == 0 ? NEW : TORN;
}

static Outcome run_round(char *program, size_t number) {
    unlink(OTHER_PATH);
    unlink(ROOT "/directory/file");
    rmdir(ROOT "/directory");
    close(fill(FILE_PATH, O_TRUNC, 'o'));
    char *arguments[] = {program, (char[]){(char)('a' + number), '\0'}, nullptr};
    char *variables[] = {"SIMULATION_HOST=1", nullptr};
    pid_t child;
    int status;
    REQUIRE(posix_spawn(&child, program, nullptr, nullptr, arguments, variables) == 0);
    REQUIRE(waitpid(child, &status, 0) == child && status == 0);
    control("disk 1 cut-power");
    return read_outcome();
}

int main(int count, char **arguments) {
    if (count > 1) {
        CASES[arguments[1][0] - 'a'].change();
        return EXIT_SUCCESS;
    }
    REQUIRE(mkdir(ROOT, S_IRWXU) == 0);
    control("disk 1 root " ROOT);
    for (size_t number = 0; number < sizeof CASES / sizeof *CASES; number++) {
        unsigned outcomes = 0;
        for (int round = 0; round < ROUNDS; round++) outcomes |= run_round(arguments[0], number);
        if (outcomes == CASES[number].outcomes) continue;
        dprintf(STDERR_FILENO, "case %zu has the outcomes %#x\n", number, outcomes);
        return EXIT_FAILURE;
    }
    return EXIT_SUCCESS;
}
