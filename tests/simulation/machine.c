// What a program can learn about its machine. It is the same on every real one.

#include "scheduler.h"

#include <sched.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#define HOST_NAME "simulation"

constexpr long MEMORY_BYTES = 8L << 30;
constexpr long PAGE_BYTES = 4096;
/// Enough for the registers of any processor. Rust maps a stack for signals by this size.
constexpr unsigned long SIGNAL_STACK_BYTES = 16 << 10;

/// The sizes of tokio's and RocksDB's pools of threads follow from it.
static const int PROCESSOR_COUNTS[] = {1, 2, 2, 4};

static const char *const DESCRIBING_DIRECTORIES[] = {"/proc/", "/sys/", "/etc/"};

/// No other file exists in those directories.
static const struct {
    const char *path;
    const char *text;
} DESCRIPTIONS[] = {
    {"/proc/meminfo", "MemTotal: 8388608 kB\nMemAvailable: 8388608 kB\n"},
    {"/proc/self/status", "VmSize: 65536 kB\nVmRSS: 65536 kB\nThreads: 1\n"},
    {"/proc/sys/kernel/hostname", HOST_NAME "\n"},
    {"/proc/sys/vm/overcommit_memory", "0\n"},
    {"/etc/hosts", "127.0.0.1 localhost\n"},
    // The client of S3 needs an authority, even for plain HTTP. Nobody has this one's key.
    {TRUST_STORE,
     "-----BEGIN CERTIFICATE-----\n"
     "MIHlMIGYoAMCAQICAQEwBQYDK2VwMBExDzANBgNVBAMMBnVudXNlZDAgFw0yNzAx\n"
     "MDkxMjE5MjVaGA8yMTI2MTIxNjEyMTkyNVowETEPMA0GA1UEAwwGdW51c2VkMCow\n"
     "BQYDK2VwAyEA5H6WOsvgTNhTYmFEQuXKVzjJihFdtHTfF7OL0eZT4wqjEzARMA8G\n"
     "A1UdEwEB/wQFMAMBAf8wBQYDK2VwA0EAKW+CVp0z2evLdaNmJSrBASQP1fkmCpDU\n"
     "XO/vhxM36qNliCRB7C5X5O4LZ/tQb29q09S9a6arRZGccMdkaNA7CQ==\n"
     "-----END CERTIFICATE-----\n"},
};

static bool starts_with(const char *text, const char *start) {
    return strncmp(text, start, strlen(start)) == 0;
}

bool describes_machine(const char *path) {
    if (starts_with(path, "/proc/self/fd/")) return false;
    for (size_t i = 0; i < countof(DESCRIBING_DIRECTORIES); i++) {
        if (starts_with(path, DESCRIBING_DIRECTORIES[i])) return true;
    }
    return false;
}

static int open_text(const char *text) {
    int descriptor = memfd_create("description", MFD_CLOEXEC);
    if (descriptor >= 0) REAL(pwrite)(descriptor, text, strlen(text), 0);
    return descriptor;
}

/// RocksDB makes the ids of databases and sessions from it.
static int open_uuid(void) {
    uint16_t parts[8];
    fill_randomly(parts, sizeof parts);
    char text[64];
    snprintf(text, sizeof text, "%04x%04x-%04x-%04x-%04x-%04x%04x%04x\n", parts[0], parts[1],
             parts[2], parts[3], parts[4], parts[5], parts[6], parts[7]);
    return open_text(text);
}

int open_description(const char *path) {
    note(path, 0, 0);
    if (strcmp(path, "/proc/sys/kernel/random/uuid") == 0) return open_uuid();
    for (size_t i = 0; i < countof(DESCRIPTIONS); i++) {
        if (strcmp(path, DESCRIPTIONS[i].path) == 0) return open_text(DESCRIPTIONS[i].text);
    }
    return failure(ENOENT);
}

int get_nprocs(void) {
    return PROCESSOR_COUNTS[draw_setting("processors", countof(PROCESSOR_COUNTS))];
}

int sched_getaffinity(pid_t, size_t size, cpu_set_t *processors) {
    CPU_ZERO_S(size, processors);
    for (int i = 0; i < get_nprocs(); i++) CPU_SET_S(i, size, processors);
    return 0;
}

int sched_getcpu(void) {
    return 0;
}

long sysconf(int name) {
    switch (name) {
    case _SC_NPROCESSORS_CONF:
    case _SC_NPROCESSORS_ONLN:
        return get_nprocs();
    case _SC_PHYS_PAGES:
    case _SC_AVPHYS_PAGES:
        return MEMORY_BYTES / PAGE_BYTES;
    default:
        return REAL(sysconf)(name);
    }
}

unsigned long getauxval(unsigned long type) {
    return type == AT_MINSIGSTKSZ ? SIGNAL_STACK_BYTES : REAL(getauxval)(type);
}

int gethostname(char *name, size_t size) {
    return snprintf(name, size, HOST_NAME) < (int)size ? 0 : failure(ENAMETOOLONG);
}

int getrusage(__rusage_who_t, struct rusage *usage) {
    *usage = (struct rusage){};
    return 0;
}
