// Preloaded into a simulation, to make the process depend on nothing but its seed.

#include <stdint.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Seeds `rand`, hash maps and tokio's `select!`. Each thread has its own SplitMix64 sequence.
ssize_t getrandom(void *buffer, size_t length, unsigned flags) {
    static __thread uint64_t calls;
    uint64_t seed = strtoull(getenv("SIMULATION_SEED"), 0, 10);
    for (size_t i = 0; i < length; i++) {
        uint64_t z = seed + ++calls * 0x9e3779b97f4a7c15;
        z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
        z = (z ^ z >> 27) * 0x94d049bb133111eb;
        ((uint8_t *)buffer)[i] = z ^ z >> 31;
    }
    return length;
}

// Stops the monotonic clock for libraries that do not use tokio's, such as h2.
int clock_gettime(clockid_t clock, struct timespec *time) {
    if (clock != CLOCK_MONOTONIC) return syscall(SYS_clock_gettime, clock, time);
    *time = (struct timespec){.tv_sec = 1000000000};
    return 0;
}

// The simulated disk decides what is durable.
int fsync(int file) { return 0; }
int fdatasync(int file) { return 0; }

// Skips the destructors of RocksDB's globals, since databases are still open.
void exit(int status) { _exit(status); }

// A task that never waits would stop the simulated clock, and with it every timeout.
__attribute__((constructor)) static void limit_processor_time(void) {
    rlim_t seconds = strtoull(getenv("SIMULATION_CPU_SECONDS"), 0, 10);
    setrlimit(RLIMIT_CPU, &(struct rlimit){seconds, seconds});
}
