// The calls that programs make by number, because an old glibc has no function for them.

#include "scheduler.h"

#include <fcntl.h>
#include <stdarg.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <unistd.h>

constexpr int MAX_ARGUMENTS = 6;

typedef union {
    long number;
    void *pointer;
} Argument;

static long simulate(long call, const Argument *arguments) {
    const Argument first = arguments[0];
    const Argument second = arguments[1];
    const Argument third = arguments[2];
    switch (call) {
    case SYS_futex:
        return futex(first.pointer, (int)second.number, third.number, arguments[3].pointer);
    case SYS_getrandom:
        return getrandom(first.pointer, second.number, third.number);
    case SYS_gettid:
        return gettid();
    case SYS_clock_gettime:
        return clock_gettime((clockid_t)first.number, second.pointer);
    case SYS_open:
        // jemalloc reads the kernel's settings so, while it holds its locks.
        if (describes_machine(first.pointer)) return open_description(first.pointer);
        break;
    default:
        break;
    }
    return REAL(syscall)(call, first, second, third, arguments[3], arguments[4], arguments[5]);
}

long syscall(long call, ...) {
    Argument arguments[MAX_ARGUMENTS];
    va_list list;
    va_start(list);
    for (int i = 0; i < MAX_ARGUMENTS; i++) arguments[i].number = va_arg(list, long);
    va_end(list);
    if (is_simulated()) return simulate(call, arguments);
    return REAL(syscall)(call, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4],
                         arguments[5]);
}
