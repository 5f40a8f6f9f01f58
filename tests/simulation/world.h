// A library that is preloaded into real programs, and makes them depend on nothing but a seed.
//
// All processes of a run map one file, the world. Exactly one of all their threads runs at a time,
// and the seed chooses the next, so the world needs no lock. Another thread can only run inside
// `step`, `block` and `sleep_until`. The library never calls `malloc`, whose locks it simulates.

#pragma once

#include <dlfcn.h>
#include <errno.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <time.h>

/// The world's time since the start of the run, or a duration.
typedef uint64_t Nanos;

constexpr Nanos MICROSECOND = 1'000;
constexpr Nanos MILLISECOND = 1'000'000;
constexpr Nanos SECOND = 1'000'000'000;
constexpr Nanos NEVER = UINT64_MAX;

/// Host 0 runs the driver. Host N has the address 127.0.0.(10 + N).
constexpr int MAX_HOSTS = 16;
constexpr int MAX_DESCRIPTORS = 4096;

/// The run's directory has this path in every run, so that no path in a log or a file differs.
#define RUN_DIRECTORY "/dev/shm"

/// The priority of a constructor that calls `share` or `add_command`. It runs in each process
/// before that is simulated, so it must not read or write shared memory.
#define PREPARATION 200

/// The function of libc that this library hides.
#define REAL(name)                                                \
    ({                                                            \
        static typeof(name) *next;                                \
        next ? next : (next = (typeof(next))dlsym(RTLD_NEXT, #name)); \
    })

/// Defines another name of a function of libc, such as `open64`.
#define ALIAS(name, target) [[gnu::alias(#target)]] extern typeof(name) name

typedef enum : uint8_t {
    WAIT_FUTEX,
    WAIT_LOCK,
    WAIT_CONDITION,
    WAIT_SLEEP,
    WAIT_THREAD,
    WAIT_PROCESS,
    WAIT_RESOURCE,
    WAIT_POLL,
    WAIT_PIPE,
    WAIT_DISK,
    WAIT_STALL,
} WaitKind;

/// Independent sequences of random numbers.
typedef enum { DRAW_SCHEDULE, DRAW_NETWORK, DRAW_DISK, DRAW_STALL, DRAW_BYTES, STREAMS } Stream;

/// A line that the driver wrote to `/simulation/control`, split at spaces.
typedef struct {
    int count;
    const char *words[8];
} Command;

#pragma GCC visibility push(hidden)

// world.c

/// Returns zeroed memory that all processes share, at one address. Only touched pages take memory.
void *share(size_t bytes);
/// A number below `bound`, which is not zero.
uint64_t draw(Stream stream, uint64_t bound);
/// A number from `least` to `most`, both included.
uint64_t draw_between(Stream stream, uint64_t least, uint64_t most);
/// The world's time.
Nanos now(void);

// trace.c

/// Adds an event to the trace's hash, and to the trace's file if the run keeps one.
void note(const char *what, uint64_t first, uint64_t second);
/// Notes the length and a hash of these bytes.
void note_bytes(const char *what, const void *bytes, size_t length);
/// Counts a rare state for the run's report.
void reach(const char *state);
/// Ends the run, because the simulation cannot go on.
[[noreturn, gnu::format(printf, 1, 2)]] void fail(const char *format, ...);

// scheduler.c

/// False before the library's constructors have run, and in the last instructions of a thread.
bool is_simulated(void);
/// The host of this process.
int own_host(void);
/// Takes a microsecond, and may let other threads run. It keeps `errno`, as `block` does.
void step(void);
/// Waits for `wake`, and returns false at the timeout. It may also return true without a `wake`.
bool block(WaitKind kind, uint64_t key, Nanos until);
/// Makes up to `count` threads of any process runnable, and returns their number.
int wake(WaitKind kind, uint64_t key, int count);
void sleep_until(Nanos until);

// clock.c

/// What the wall clock of this process's host shows.
struct timespec wall_clock(void);

// control.c

/// Has `run` execute the commands with this first word. It runs in the driver, and may block.
void add_command(const char *name, void (*run)(const Command *));
/// These three end the run if the word is missing, and the last two if it is no such number.
bool is_word(const Command *command, int index, const char *word);
int64_t number_at(const Command *command, int index);
int host_at(const Command *command, int index);

// stalls.c

/// Sets the breakpoints of this process again, if that is due.
void arm_stalls(void);

// files.c gets the calls of a simulated thread for all that is no socket, pipe or special file.
// They return as libc's functions do, and call `step` themselves.

int file_open(int directory, const char *path, int flags, mode_t mode);
ssize_t file_read(int descriptor, const struct iovec *parts, int count);
ssize_t file_write(int descriptor, const struct iovec *parts, int count);

#pragma GCC visibility pop

/// Sets `errno`, and returns -1 as libc's functions do.
static inline int failure(int error) {
    errno = error;
    return -1;
}
