// The start and the end of threads.

#include "scheduler.h"

#include <limits.h>
#include <sched.h>
#include <sys/resource.h>
#include <unistd.h>

/// Its destructor ends a thread. Its value counts the rounds of destructors.
static pthread_key_t ending;

/// Stays until glibc's last round of destructors, since those of other keys take locks.
static void end_thread(void *value) {
    uintptr_t round = (uintptr_t)value;
    if (round < PTHREAD_DESTRUCTOR_ITERATIONS) {
        pthread_setspecific(ending, (void *)(round + 1));
        return;
    }
    Thread *thread = own_thread;
    note("thread ends", 0, 0);
    wake(WAIT_THREAD, key_of((void *)thread->handle), INT_MAX);
    scheduler->leaving_process = own_process->real_id;
    scheduler->leaving_thread = thread->real_id;
    remove_thread(thread);
    own_thread = nullptr;
    pass_baton();
}

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    pthread_key_create(&ending, end_thread);
}

static void *run_thread(void *argument) {
    Thread *thread = argument;
    become(thread);
    pthread_setspecific(ending, (void *)1);
    return thread->start(thread->argument);
}

int pthread_create(pthread_t *handle, const pthread_attr_t *attributes, void *(*start)(void *),
                   void *argument) {
    if (!is_simulated()) return REAL(pthread_create)(handle, attributes, start, argument);
    Thread *thread = add_thread(own_process);
    thread->start = start;
    thread->argument = argument;
    // glibc allocates here, which may switch threads. The new one cannot take its turn yet.
    thread->state = THREAD_WAITING;
    thread->kind = WAIT_THREAD;
    thread->until = NEVER;
    if (REAL(pthread_create)(handle, attributes, run_thread, thread) != 0) {
        fail("cannot start a thread");
    }
    thread->state = THREAD_RUNNABLE;
    thread->handle = *handle;
    note("thread starts", thread->id, 0);
    step();
    return 0;
}

static bool is_alive(pthread_t handle) {
    for (int i = 0; i < scheduler->thread_limit; i++) {
        const Thread *thread = &scheduler->threads[i];
        bool is_own = thread->state != THREAD_FREE && thread->process == own_process;
        if (is_own && pthread_equal(thread->handle, handle)) return true;
    }
    return false;
}

int pthread_join(pthread_t handle, void **result) {
    while (is_simulated() && is_alive(handle)) block(WAIT_THREAD, key_of((void *)handle), NEVER);
    return REAL(pthread_join)(handle, result);
}

/// The caller waits for another thread, which may itself wait for time to pass.
int sched_yield(void) {
    if (!is_simulated()) return REAL(sched_yield)();
    sleep_until(now() + 20 * MICROSECOND);
    return 0;
}

/// Rust parks a thread here if another one is already exiting.
int pause(void) {
    if (!is_simulated()) return REAL(pause)();
    block(WAIT_SLEEP, 0, NEVER);
    return failure(EINTR);
}

pid_t gettid(void) {
    return is_simulated() ? own_thread->id : REAL(gettid)();
}

// On a busy machine, a thread with a low priority would hold up the whole run.

int setpriority(__priority_which_t, id_t, int) {
    return 0;
}

int sched_setscheduler(pid_t, int, const struct sched_param *) {
    return 0;
}
