// The end of a run: its report, and a thread of the driver that ends a run which cannot go on.

#include "scheduler.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sysexits.h>
#include <unistd.h>

/// For how many real seconds a thread may run without a call that the library knows.
constexpr int PATIENCE_SECONDS = 60;

typedef struct {
    /// A futex.
    atomic_uint has_failed;
    char reason[1024];
} Failure;

/// Only the driver's standard error reaches the user, so other processes leave their reason here.
static Failure *failed;

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    failed = share(sizeof *failed);
}

static Nanos processor_time_of(pid_t process) {
    clockid_t clock;
    struct timespec time;
    if (clock_getcpuclockid(process, &clock) != 0) return 0;
    if (REAL(clock_gettime)(clock, &time) != 0) return 0;
    return time.tv_sec * SECOND + time.tv_nsec;
}

static Nanos processor_time(void) {
    struct rusage reaped;
    REAL(getrusage)(RUSAGE_CHILDREN, &reaped);
    Nanos sum = (reaped.ru_utime.tv_sec + reaped.ru_stime.tv_sec) * SECOND +
                (reaped.ru_utime.tv_usec + reaped.ru_stime.tv_usec) * MICROSECOND;
    for (int i = 0; i < MAX_PROCESSES; i++) {
        const Process *process = &scheduler->processes[i];
        bool is_alive = process->state == PROCESS_RUNNING || process->state == PROCESS_PAUSED;
        if (is_alive) sum += processor_time_of(process->real_id);
    }
    return sum;
}

/// Linux kills the other processes once the driver is gone.
[[gnu::destructor]] static void write_report(void) {
    if (!is_driver()) return;
    int report = REAL(open)(RUN_DIRECTORY "/report", O_WRONLY | O_CREAT | O_TRUNC, 0644);
    dprintf(report, "nanos %" PRIu64 "\n", now());
    dprintf(report, "cpu_nanos %" PRIu64 "\n", processor_time());
    dprintf(report, "steps %" PRIu64 "\n", scheduler->steps);
    dprintf(report, "switches %" PRIu64 "\n", scheduler->switches);
    report_trace(report);
    REAL(close)(report);
}

[[noreturn]] static void end_run(const char *reason) {
    dprintf(STDERR_FILENO, "simulation: %s\n", reason);
    if (own_process) write_report();
    _exit(EX_SOFTWARE);
}

void fail(const char *format, ...) {
    char reason[sizeof failed->reason];
    va_list arguments;
    va_start(arguments);
    vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    if (!own_process || is_driver()) end_run(reason);
    memcpy(failed->reason, reason, sizeof reason);
    failed->has_failed = true;
    real_wake(&failed->has_failed);
    for (;;) REAL(pause)();
}

/// Reads the first line of a thread's file in `/proc`.
static void describe(const Thread *thread, const char *name, char *text, size_t size) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/%s", thread->real_id, name);
    int file = REAL(open)(path, O_RDONLY);
    ssize_t length = REAL(read)(file, text, size - 1);
    text[length > 0 ? length - 1 : 0] = '\0';
    REAL(close)(file);
}

static void *watch(void *) {
    uint64_t steps = 0;
    for (int still_seconds = 0; still_seconds < PATIENCE_SECONDS; still_seconds++) {
        real_wait(&failed->has_failed, false, &(struct timespec){.tv_sec = 1});
        if (failed->has_failed) end_run(failed->reason);
        if (steps != scheduler->steps) still_seconds = 0;
        steps = scheduler->steps;
    }
    const Thread *thread = scheduler->running;
    char name[32];
    char call[256];
    describe(thread, "comm", name, sizeof name);
    describe(thread, "syscall", call, sizeof call);
    fail("the thread %s of host %d spins, or waits in a call that is not simulated: %s", name,
         thread->process->host, call);
}

void start_watchdog(void) {
    pthread_t thread;
    if (REAL(pthread_create)(&thread, nullptr, watch, nullptr) != 0) fail("cannot start a thread");
}
