// Starts the driver again, in surroundings that are the same in every run.
//
// The launcher sets `SIMULATION_SEED`, and `SIMULATION_DIRECTORY` to an empty directory. With
// `SIMULATION_TRACE` the run keeps its trace there. `SIMULATION_CPU` picks one of the allowed
// processors, so that parallel runs do not meet on one.

#include "scheduler.h"

#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mount.h>
#include <sys/personality.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

constexpr rlim_t STACK_BYTES = 8 << 20;

static void check(int result, const char *action) {
    if (result < 0) fail("cannot %s: %m", action);
}

static const char *required(const char *variable) {
    const char *value = getenv(variable);
    if (!value) fail("%s is not set", variable);
    return value;
}

static void write_file(const char *path, const char *text) {
    int file = REAL(open)(path, O_WRONLY | O_CREAT, 0644);
    if (file < 0 || REAL(write)(file, text, strlen(text)) < 0) fail("cannot write %s: %m", path);
    REAL(close)(file);
}

/// Only root can have a mount namespace without a user namespace. The user becomes root in it,
/// because the server takes other steps for root, and a seed must not depend on who runs it.
static void enter_user_namespace(void) {
    char users[32];
    char groups[32];
    snprintf(users, sizeof users, "0 %u 1", geteuid());
    snprintf(groups, sizeof groups, "0 %u 1", getegid());
    check(unshare(CLONE_NEWUSER | CLONE_NEWNS), "create a user namespace");
    write_file("/proc/self/setgroups", "deny");
    write_file("/proc/self/uid_map", users);
    write_file("/proc/self/gid_map", groups);
}

static void mount_directory(const char *directory) {
    if (unshare(CLONE_NEWNS) < 0) enter_user_namespace();
    check(mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr), "make the mounts private");
    check(mount(directory, RUN_DIRECTORY, nullptr, MS_BIND, nullptr), "mount the run's directory");
    check(chdir(RUN_DIRECTORY), "enter the run's directory");
}

static int chosen_processor(void) {
    const char *choice = getenv("SIMULATION_CPU");
    if (!choice) return REAL(sched_getcpu)();
    cpu_set_t allowed;
    check(REAL(sched_getaffinity)(0, sizeof allowed, &allowed), "list the processors");
    unsigned long skipped = strtoul(choice, nullptr, 10) % CPU_COUNT(&allowed);
    for (int processor = 0;; processor++) {
        if (CPU_ISSET(processor, &allowed) && skipped-- == 0) return processor;
    }
}

/// This is only for speed: a switch of threads then wakes no other processor, and the woken thread
/// does not preempt the one that is about to sleep.
static void keep_to_one_processor(void) {
    cpu_set_t one = {};
    CPU_SET(chosen_processor(), &one);
    check(sched_setaffinity(0, sizeof one, &one), "keep to one processor");
    REAL(sched_setscheduler)(0, SCHED_BATCH, &(struct sched_param){});
}

static void set_limit(int resource, rlim_t limit) {
    check(setrlimit(resource, &(struct rlimit){limit, limit}), "set a resource limit");
}

/// glibc passes the program's arguments to a constructor.
[[gnu::constructor(ISOLATION)]] static void isolate(int, char **arguments) {
    if (getenv(PROCESS_VARIABLE)) {
        map_world();
        return;
    }
    mount_directory(required("SIMULATION_DIRECTORY"));
    create_world(strtoull(required("SIMULATION_SEED"), nullptr, 10));
    if (getenv("SIMULATION_TRACE")) write_file(RUN_DIRECTORY "/trace", "");
    keep_to_one_processor();

    // Addresses seed some hash maps. They depend on the stack's limit and the environment's size.
    check(personality(ADDR_NO_RANDOMIZE), "turn off the randomization of addresses");
    set_limit(RLIMIT_STACK, STACK_BYTES);
    unsetenv("SIMULATION_DIRECTORY");
    unsetenv("SIMULATION_TRACE");
    unsetenv("SIMULATION_CPU");

    set_limit(RLIMIT_NOFILE, MAX_DESCRIPTORS);
    set_limit(RLIMIT_CORE, 0);
    umask(S_IWGRP | S_IWOTH);
    check(close_range(STDERR_FILENO + 1, ~0U, 0), "close the inherited descriptors");
    setenv(PROCESS_VARIABLE, "00", true);
    setenv("TZ", "UTC0", true);
    setenv("SSL_CERT_FILE", TRUST_STORE, true);
    // jemalloc's threads would wait while they hold its locks.
    setenv("MALLOC_CONF", "background_thread:false", true);
    // aws-lc would mix the results of RDRAND and RDSEED into its random numbers.
    setenv("OPENSSL_ia32cap", "~0x4000000000000000:~0x40000", true);
    check(execv((const char *)getauxval(AT_EXECFN), arguments), "start the driver again");
}
