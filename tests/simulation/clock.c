// The clocks of the hosts. Each runs at its own rate, and its wall clock can jump.

#include "scheduler.h"

#include <sys/time.h>
#include <unistd.h>

/// A number of nanoseconds that no `timespec` overflows.
typedef __int128 LongNanos;

constexpr int64_t MILLION = 1'000'000;
constexpr int64_t MAX_DRIFT_PPM = 100'000;

/// What the clocks show when a run begins. Programs subtract durations from the monotonic one.
constexpr Nanos FIRST_UPTIME = 100'000 * SECOND;
constexpr Nanos FIRST_DATE = 1'800'000'000 * SECOND;

typedef struct {
    int64_t drift_ppm;
    /// When the rate was set, and how far the clock had run by then.
    Nanos set_at;
    Nanos elapsed_before;
    int64_t offset_seconds;
} Clock;

static Clock *clocks;

static Nanos elapsed_on(const Clock *clock) {
    int64_t since = (int64_t)(now() - clock->set_at);
    // In two parts, since the whole product could overflow.
    int64_t drift = since / MILLION * clock->drift_ppm;
    drift += since % MILLION * clock->drift_ppm / MILLION;
    return clock->elapsed_before + since + drift;
}

/// `clock HOST offset SECONDS` and `clock HOST rate PPM`.
static void set_clock(const Command *command) {
    Clock *clock = &clocks[host_at(command, 1)];
    int64_t value = number_at(command, 3);
    if (is_word(command, 2, "offset")) {
        clock->offset_seconds = value;
    } else if (is_word(command, 2, "rate") && value >= -MAX_DRIFT_PPM && value <= MAX_DRIFT_PPM) {
        clock->elapsed_before = elapsed_on(clock);
        clock->set_at = now();
        clock->drift_ppm = value;
    } else {
        fail("a clock cannot have the %s %s", command->words[2], command->words[3]);
    }
}

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    clocks = share(MAX_HOSTS * sizeof *clocks);
    add_command("clock", set_clock);
}

static Nanos reading_of(clockid_t id) {
    const Clock *clock = &clocks[own_host()];
    switch (id) {
    case CLOCK_REALTIME:
    case CLOCK_REALTIME_COARSE:
        return FIRST_DATE + clock->offset_seconds * SECOND + elapsed_on(clock);
    case CLOCK_PROCESS_CPUTIME_ID:
    case CLOCK_THREAD_CPUTIME_ID:
        return 0;
    default:
        return FIRST_UPTIME + elapsed_on(clock);
    }
}

static struct timespec as_timespec(Nanos nanos) {
    return (struct timespec){.tv_sec = (time_t)(nanos / SECOND), .tv_nsec = (long)(nanos % SECOND)};
}

static LongNanos as_nanos(const struct timespec *time) {
    return (LongNanos)time->tv_sec * SECOND + time->tv_nsec;
}

struct timespec wall_clock(void) {
    return as_timespec(reading_of(CLOCK_REALTIME));
}

static Nanos deadline_in(LongNanos duration) {
    if (duration <= 0) return now();
    // The added nanosecond makes up for the rounding, so that no wait ends early.
    LongNanos deadline = now() + duration * MILLION / (MILLION + clocks[own_host()].drift_ppm) + 1;
    return deadline > INT64_MAX ? NEVER : (Nanos)deadline;
}

Nanos deadline_after(const struct timespec *duration) {
    return deadline_in(as_nanos(duration));
}

Nanos deadline_at(clockid_t clock, const struct timespec *time) {
    return deadline_in(as_nanos(time) - reading_of(clock));
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!own_process) return REAL(clock_gettime)(clock, time);
    // jemalloc reads the coarse clock under its locks, and in the last instructions of a thread.
    if (is_simulated() && clock != CLOCK_MONOTONIC_COARSE) step();
    *time = as_timespec(reading_of(clock));
    return 0;
}

int gettimeofday(struct timeval *time, void *) {
    struct timespec exact;
    clock_gettime(CLOCK_REALTIME, &exact);
    TIMESPEC_TO_TIMEVAL(time, &exact);
    return 0;
}

time_t time(time_t *seconds) {
    struct timespec exact;
    clock_gettime(CLOCK_REALTIME, &exact);
    if (seconds) *seconds = exact.tv_sec;
    return exact.tv_sec;
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time,
                    struct timespec *rest) {
    if (!is_simulated()) return REAL(clock_nanosleep)(clock, flags, time, rest);
    sleep_until(flags & TIMER_ABSTIME ? deadline_at(clock, time) : deadline_after(time));
    return 0;
}

int nanosleep(const struct timespec *duration, struct timespec *rest) {
    int error = clock_nanosleep(CLOCK_MONOTONIC, 0, duration, rest);
    return error == 0 ? 0 : failure(error);
}

int usleep(useconds_t micros) {
    struct timespec duration = as_timespec(micros * MICROSECOND);
    return nanosleep(&duration, nullptr);
}

unsigned sleep(unsigned seconds) {
    return nanosleep(&(struct timespec){.tv_sec = seconds}, nullptr) == 0 ? 0 : seconds;
}
