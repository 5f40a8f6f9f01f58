// Futexes, and the locks of POSIX.
//
// A lock keeps its state where glibc does, but a thread only ever tries it, and waits in the world.
// Trying and unlocking let no other thread run. jemalloc does only these two while nobody competes,
// so a thread is not stopped in a `malloc` that glibc calls under a lock of its own.

#include "scheduler.h"

#include <limits.h>
#include <linux/futex.h>

/// The states of glibc's `pthread_once_t`.
enum { ONCE_NEW, ONCE_RUNNING, ONCE_DONE };

/// The bit of glibc's `pthread_cond_t` that `pthread_condattr_setclock` sets.
constexpr unsigned CONDITION_IS_MONOTONIC = 2;

/// How many threads of this process wait for a lock. Mostly none does, and an unlock is cheap.
static int lock_waiters;

long futex(uint32_t *word, int operation, uint32_t value, const struct timespec *timeout) {
    int command = operation & FUTEX_CMD_MASK;
    if (command == FUTEX_WAKE || command == FUTEX_WAKE_BITSET) {
        int woken = wake(WAIT_FUTEX, key_of(word), value > INT_MAX ? INT_MAX : (int)value);
        step();
        return woken;
    }
    if (command != FUTEX_WAIT && command != FUTEX_WAIT_BITSET) {
        fail("the futex operation %d is not simulated", command);
    }
    if (*word != value) {
        step();
        return failure(EAGAIN);
    }
    Nanos until = NEVER;
    if (timeout) {
        clockid_t clock = operation & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC;
        until = command == FUTEX_WAIT ? deadline_after(timeout) : deadline_at(clock, timeout);
    }
    return block(WAIT_FUTEX, key_of(word), until) ? 0 : failure(ETIMEDOUT);
}

static void wait_for_unlock(const void *lock) {
    lock_waiters++;
    block(WAIT_LOCK, key_of(lock), NEVER);
    lock_waiters--;
}

static void announce_unlock(const void *lock) {
    if (lock_waiters > 0 && is_simulated()) wake(WAIT_LOCK, key_of(lock), INT_MAX);
}

int pthread_mutex_lock(pthread_mutex_t *mutex) {
    if (!is_simulated()) return REAL(pthread_mutex_lock)(mutex);
    step();
    int error;
    while ((error = pthread_mutex_trylock(mutex)) == EBUSY) wait_for_unlock(mutex);
    return error;
}

int pthread_mutex_unlock(pthread_mutex_t *mutex) {
    announce_unlock(mutex);
    return REAL(pthread_mutex_unlock)(mutex);
}

int pthread_rwlock_rdlock(pthread_rwlock_t *lock) {
    if (!is_simulated()) return REAL(pthread_rwlock_rdlock)(lock);
    step();
    int error;
    while ((error = pthread_rwlock_tryrdlock(lock)) == EBUSY) wait_for_unlock(lock);
    return error;
}

int pthread_rwlock_wrlock(pthread_rwlock_t *lock) {
    if (!is_simulated()) return REAL(pthread_rwlock_wrlock)(lock);
    step();
    int error;
    while ((error = pthread_rwlock_trywrlock(lock)) == EBUSY) wait_for_unlock(lock);
    return error;
}

int pthread_rwlock_unlock(pthread_rwlock_t *lock) {
    announce_unlock(lock);
    return REAL(pthread_rwlock_unlock)(lock);
}

int pthread_once(pthread_once_t *once, void (*initialize)(void)) {
    if (!is_simulated()) return REAL(pthread_once)(once, initialize);
    while (*once == ONCE_RUNNING) wait_for_unlock(once);
    if (*once == ONCE_DONE) return 0;
    *once = ONCE_RUNNING;
    initialize();
    *once = ONCE_DONE;
    announce_unlock(once);
    return 0;
}

static int wait_for_condition(pthread_cond_t *condition, pthread_mutex_t *mutex, Nanos until) {
    pthread_mutex_unlock(mutex);
    bool is_signaled = block(WAIT_CONDITION, key_of(condition), until);
    pthread_mutex_lock(mutex);
    return is_signaled ? 0 : ETIMEDOUT;
}

int pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *mutex) {
    return wait_for_condition(condition, mutex, NEVER);
}

int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock,
                           const struct timespec *time) {
    return wait_for_condition(condition, mutex, deadline_at(clock, time));
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex,
                           const struct timespec *time) {
    bool is_monotonic = condition->__data.__wrefs & CONDITION_IS_MONOTONIC;
    clockid_t clock = is_monotonic ? CLOCK_MONOTONIC : CLOCK_REALTIME;
    return pthread_cond_clockwait(condition, mutex, clock, time);
}

int pthread_cond_signal(pthread_cond_t *condition) {
    if (is_simulated()) wake(WAIT_CONDITION, key_of(condition), 1);
    return 0;
}

int pthread_cond_broadcast(pthread_cond_t *condition) {
    if (is_simulated()) wake(WAIT_CONDITION, key_of(condition), INT_MAX);
    return 0;
}
