// Passes the baton, the right to run, from thread to thread, and lets time jump while all wait.

#include "scheduler.h"

#include "network.h"

#include <sched.h>
#include <signal.h>
#include <stdcountof.h>
#include <unistd.h>

/// Linux gives no process a higher id.
constexpr pid_t MAX_REAL_ID = 1 << 22;

/// After this long the seed chooses again, so a thread that never waits starves nobody.
constexpr Nanos TIME_SLICE = 200 * MICROSECOND;

/// Some races need many switches, and others need one thread to get far ahead.
static const uint64_t STEPS_PER_SWITCH[] = {4, 16, 64, 256, UINT64_MAX};

Scheduler *scheduler;
Process *own_process;
thread_local Thread *own_thread;

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    scheduler = share(sizeof *scheduler);
}

bool is_simulated(void) {
    return own_thread != nullptr;
}

int own_host(void) {
    return own_process->host;
}

uint64_t key_of(const void *address) {
    return (uintptr_t)address * MAX_PROCESSES + (own_process - scheduler->processes);
}

void start_scheduler(void) {
    scheduler->last_id = MAX_REAL_ID;
    uint64_t choice = draw_setting("switches", countof(STEPS_PER_SWITCH));
    scheduler->steps_per_switch = STEPS_PER_SWITCH[choice];
}

Thread *add_thread(Process *process) {
    int index = 0;
    while (index < MAX_THREADS && scheduler->threads[index].state != THREAD_FREE) index++;
    if (index == MAX_THREADS) fail("there are more than %d threads", MAX_THREADS);
    if (index == scheduler->thread_limit) scheduler->thread_limit++;
    Thread *thread = &scheduler->threads[index];
    *thread = (Thread){.state = THREAD_RUNNABLE, .process = process, .id = ++scheduler->last_id};
    return thread;
}

void remove_thread(Thread *thread) {
    thread->state = THREAD_FREE;
    while (scheduler->threads[scheduler->thread_limit - 1].state == THREAD_FREE) {
        scheduler->thread_limit--;
    }
}

/// Lists the threads that can run, and lowers `next_timeout` to the first timeout of the others.
static int list_runnable(uint16_t *runnable, Nanos *next_timeout) {
    Nanos time = now();
    int count = 0;
    for (int i = 0; i < scheduler->thread_limit; i++) {
        Thread *thread = &scheduler->threads[i];
        if (thread->state == THREAD_FREE || thread->process->state == PROCESS_PAUSED) continue;
        if (thread->state == THREAD_WAITING && thread->until <= time) {
            thread->state = THREAD_RUNNABLE;
            thread->has_timed_out = true;
        }
        if (thread->state == THREAD_RUNNABLE) {
            runnable[count++] = i;
        } else if (thread->until < *next_timeout) {
            *next_timeout = thread->until;
        }
    }
    return count;
}

static Thread *choose_thread(void) {
    // The callers' stacks can be as small as that of a signal handler.
    static uint16_t runnable[MAX_THREADS];
    for (;;) {
        Nanos next_event = deliver_segments();
        int count = list_runnable(runnable, &next_event);
        if (count > 0) return &scheduler->threads[runnable[draw(DRAW_SCHEDULE, count)]];
        if (next_event == NEVER) fail("deadlock: all threads wait without a timeout");
        advance_to(next_event);
    }
}

void pass_baton(void) {
    Thread *next = choose_thread();
    scheduler->running_since = now();
    if (next == own_thread) return;
    note("switch", next->id, next->kind);
    scheduler->switches++;
    if (scheduler->running) scheduler->running->has_baton = false;
    scheduler->running = next;
    next->has_baton = true;
    real_wake(&next->has_baton);
}

/// glibc frees memory in the last instructions of a thread, and reuses its stack only once the
/// kernel has let go of it. Both would change the addresses that the next thread gets.
static void wait_for_leaving_thread(void) {
    if (scheduler->leaving_thread == 0) return;
    while (tgkill(scheduler->leaving_process, scheduler->leaving_thread, 0) == 0) {
        REAL(sched_yield)();
    }
    scheduler->leaving_thread = 0;
}

static void wait_for_baton(Thread *thread) {
    while (!thread->has_baton) real_wait(&thread->has_baton, false, nullptr);
    wait_for_leaving_thread();
}

void become(Thread *thread) {
    wait_for_baton(thread);
    thread->real_id = REAL(gettid)();
    own_thread = thread;
}

/// A signal from another process would interrupt a thread that does not have the baton.
static void raise_pending_signals(void) {
    while (own_process->pending_signals != 0 && own_thread == own_process->main_thread) {
        int signal = __builtin_ctzll(own_process->pending_signals);
        own_process->pending_signals &= ~(1ULL << signal);
        raise(signal);
    }
}

/// Returns false if the thread waited until its timeout.
static bool switch_threads(void) {
    int saved_errno = errno;
    pass_baton();
    wait_for_baton(own_thread);
    bool has_timed_out = own_thread->has_timed_out;
    raise_pending_signals();
    errno = saved_errno;
    return !has_timed_out;
}

static void count_step(void) {
    scheduler->steps++;
    advance_to(now() + MICROSECOND);
}

void step(void) {
    arm_stalls();
    count_step();
    bool has_run_long = now() - scheduler->running_since > TIME_SLICE;
    if (has_run_long || draw(DRAW_SCHEDULE, scheduler->steps_per_switch) == 0) switch_threads();
}

bool block(WaitKind kind, uint64_t key, Nanos until) {
    count_step();
    own_thread->state = THREAD_WAITING;
    own_thread->kind = kind;
    own_thread->key = key;
    own_thread->until = until;
    own_thread->has_timed_out = false;
    return switch_threads();
}

int wake(WaitKind kind, uint64_t key, int count) {
    int limit = scheduler->thread_limit;
    int index = (int)draw(DRAW_SCHEDULE, limit);
    int woken = 0;
    for (int seen = 0; seen < limit && woken < count; seen++) {
        Thread *thread = &scheduler->threads[index];
        if (thread->key == key && thread->kind == kind && thread->state == THREAD_WAITING) {
            thread->state = THREAD_RUNNABLE;
            woken++;
        }
        if (++index == limit) index = 0;
    }
    return woken;
}

void sleep_until(Nanos until) {
    while (block(WAIT_SLEEP, 0, until)) {}
}
