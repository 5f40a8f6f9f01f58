// The processes and threads of the world, for the parts that start, stop and describe them.

#pragma once

#include "world.h"

#include <pthread.h>
#include <stdatomic.h>

constexpr int MAX_PROCESSES = 32;
constexpr int MAX_THREADS = 1024;

/// The priorities of the constructors before and after those of `PREPARATION`.
#define ISOLATION 101
#define ARRIVAL 300

/// Tells a process its place in the table of processes. The driver's is 0.
#define PROCESS_VARIABLE "SIMULATION_PROCESS"

/// A variable names this file, so that no program searches the real machine for certificates.
#define TRUST_STORE "/etc/ssl/cert.pem"

typedef enum { PROCESS_FREE, PROCESS_RUNNING, PROCESS_PAUSED, PROCESS_ENDED } ProcessState;
typedef enum : uint8_t { THREAD_FREE, THREAD_RUNNABLE, THREAD_WAITING } ThreadState;

/// How far a process has come in real time, in which the driver waits for it.
typedef enum { LIFE_LOADING, LIFE_ARRIVED, LIFE_KILLED, LIFE_REAPED } Life;

typedef struct Thread Thread;

typedef struct {
    ProcessState state;
    int host;
    /// The id that programs see. It is above any id of Linux, so it never names a real process.
    pid_t id;
    pid_t real_id;
    Thread *main_thread;
    /// A bit for each signal that the main thread has yet to raise.
    uint64_t pending_signals;
    /// As `waitpid` reports it.
    int status;
    /// A `Life`, and a futex.
    atomic_uint life;
} Process;

struct Thread {
    /// A futex. Invariant: it is 1 for at most one thread, the one that runs.
    atomic_uint has_baton;
    ThreadState state;
    WaitKind kind;
    bool has_timed_out;
    Process *process;
    uint64_t key;
    Nanos until;
    pid_t id;
    pid_t real_id;
    pthread_t handle;
    void *(*start)(void *);
    void *argument;
};

typedef struct {
    Process processes[MAX_PROCESSES];
    Thread threads[MAX_THREADS];
    /// All threads from this index on are free.
    int thread_limit;
    pid_t last_id;
    Thread *running;
    Nanos running_since;
    /// A thread that has passed on the baton for good, and may not have left the kernel yet.
    pid_t leaving_process;
    pid_t leaving_thread;
    /// One step in so many lets the seed choose the thread again.
    uint64_t steps_per_switch;
    uint64_t steps;
    uint64_t switches;
} Scheduler;

#pragma GCC visibility push(hidden)

extern Scheduler *scheduler;
extern Process *own_process;
/// Null in a thread that is not simulated.
[[gnu::tls_model("initial-exec")]] extern thread_local Thread *own_thread;

// world.c

/// Creates the world's file, before the driver starts.
void create_world(uint64_t seed);
void map_world(void);
/// A number below `bound` that is the same in the whole run. Each `name` has its own.
uint64_t draw_setting(const char *name, uint64_t bound);
void advance_to(Nanos time);
/// Waits in real time while the word has this value, at most for `limit` if that is given.
void real_wait(atomic_uint *word, unsigned value, const struct timespec *limit);
void real_wake(atomic_uint *word);

// trace.c

void start_trace(void);
/// Writes the rest of the trace, and the lines of the report that tell of it.
void report_trace(int report);

// watchdog.c

void start_watchdog(void);

// scheduler.c

void start_scheduler(void);
/// Adds a runnable thread, which has yet to call `become`.
Thread *add_thread(Process *process);
/// Makes the caller this thread, and waits for its first turn.
void become(Thread *thread);
/// Lets the seed choose a thread, and does not wait for another turn.
void pass_baton(void);
void remove_thread(Thread *thread);
/// The key with which threads wait for an address of this process.
uint64_t key_of(const void *address);

// clock.c

/// The world's time at which this much will have passed on this host.
Nanos deadline_after(const struct timespec *duration);
/// The world's time at which a clock of this host will show `time`.
Nanos deadline_at(clockid_t clock, const struct timespec *time);

// locks.c

long futex(uint32_t *word, int operation, uint32_t value, const struct timespec *timeout);

// random.c

void fill_randomly(void *bytes, size_t length);

// machine.c

/// Whether the file would tell a program something about the real machine.
bool describes_machine(const char *path);
/// Opens what stands in for such a file.
int open_description(const char *path);

// control.c

void run_commands(const char *lines, size_t length);

#pragma GCC visibility pop

static inline bool is_driver(void) {
    return own_process == scheduler->processes;
}
