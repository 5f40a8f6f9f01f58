// The memory that all processes share, with the time and the random numbers.

#include "scheduler.h"

#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#define WORLD_FILE RUN_DIRECTORY "/world"

/// Far from all that Linux maps by itself.
constexpr uintptr_t WORLD_ADDRESS = 0x2000'0000'0000;
constexpr size_t WORLD_BYTES = 4ULL << 30;
constexpr size_t SHARE_ALIGNMENT = 64;

/// The increment of SplitMix64.
constexpr uint64_t GOLDEN_GAMMA = 0x9e37'79b9'7f4a'7c15;

typedef struct {
    uint64_t seed;
    uint64_t streams[STREAMS];
    Nanos time;
} World;

static World *world;
/// The constructors run in one order, so each process comes to the same addresses.
static size_t shared_bytes;

/// The output function of SplitMix64.
static uint64_t scramble(uint64_t bits) {
    bits = (bits ^ bits >> 30) * 0xbf58'476d'1ce4'e5b9;
    bits = (bits ^ bits >> 27) * 0x94d0'49bb'1331'11eb;
    return bits ^ bits >> 31;
}

void create_world(uint64_t seed) {
    World first = {.seed = scramble(seed + GOLDEN_GAMMA)};
    for (int stream = 0; stream < STREAMS; stream++) {
        first.streams[stream] = scramble(first.seed + stream);
    }
    int file = REAL(open)(WORLD_FILE, O_WRONLY | O_CREAT | O_EXCL, 0600);
    if (file < 0 || REAL(write)(file, &first, sizeof first) < 0 ||
        REAL(ftruncate)(file, WORLD_BYTES) < 0) {
        fail("cannot create the world in the run's directory: %m");
    }
    REAL(close)(file);
}

void map_world(void) {
    int file = REAL(open)(WORLD_FILE, O_RDWR);
    int flags = MAP_SHARED | MAP_FIXED_NOREPLACE | MAP_NORESERVE;
    void *address = (void *)WORLD_ADDRESS;
    if (mmap(address, WORLD_BYTES, PROT_READ | PROT_WRITE, flags, file, 0) != address) {
        fail("cannot map the world: %m");
    }
    REAL(close)(file);
    world = share(sizeof *world);
}

void *share(size_t bytes) {
    void *start = (char *)WORLD_ADDRESS + shared_bytes;
    shared_bytes += (bytes + SHARE_ALIGNMENT - 1) / SHARE_ALIGNMENT * SHARE_ALIGNMENT;
    if (shared_bytes > WORLD_BYTES) fail("the world has no room for %zu more bytes", bytes);
    return start;
}

/// Maps 64 random bits to a number below `bound`, without a division.
static uint64_t below(uint64_t bits, uint64_t bound) {
    return (unsigned __int128)bits * bound >> 64;
}

uint64_t draw(Stream stream, uint64_t bound) {
    world->streams[stream] += GOLDEN_GAMMA;
    return below(scramble(world->streams[stream]), bound);
}

uint64_t draw_between(Stream stream, uint64_t least, uint64_t most) {
    return least + draw(stream, most - least + 1);
}

uint64_t draw_setting(const char *name, uint64_t bound) {
    uint64_t bits = world->seed;
    for (; *name; name++) bits = scramble(bits + *name);
    return below(bits, bound);
}

Nanos now(void) {
    return world->time;
}

void advance_to(Nanos time) {
    world->time = time;
}

void real_wait(atomic_uint *word, unsigned value, const struct timespec *limit) {
    REAL(syscall)(SYS_futex, word, FUTEX_WAIT, value, limit);
}

void real_wake(atomic_uint *word) {
    REAL(syscall)(SYS_futex, word, FUTEX_WAKE, INT_MAX);
}
