// The trace, by which two runs are compared, and the counts of rare states.

#include "scheduler.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/// The run keeps its events here if the file exists at its start.
#define TRACE_FILE RUN_DIRECTORY "/trace"

constexpr size_t MAX_LINE_BYTES = 256;
constexpr int MAX_STATES = 256;

typedef struct {
    char name[64];
    uint64_t count;
} State;

typedef struct {
    uint64_t hash;
    bool is_kept;
    size_t unwritten_bytes;
    char unwritten[1 << 16];
    int state_count;
    State states[MAX_STATES];
} Trace;

static Trace *trace;

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    trace = share(sizeof *trace);
}

void start_trace(void) {
    trace->is_kept = REAL(access)(TRACE_FILE, F_OK) == 0;
}

/// Opens the file anew each time, so that a program gets the same descriptors as without a trace.
static void write_trace(void) {
    int saved_errno = errno;
    int file = REAL(open)(TRACE_FILE, O_WRONLY | O_APPEND);
    REAL(write)(file, trace->unwritten, trace->unwritten_bytes);
    REAL(close)(file);
    trace->unwritten_bytes = 0;
    errno = saved_errno;
}

/// For each word this is a bijection of the hash, so equal words never undo a difference.
static uint64_t mix(uint64_t hash, uint64_t word) {
    hash = (hash ^ word) * 0x9e37'79b9'7f4a'7c15;
    return hash ^ hash >> 32;
}

static uint64_t mix_bytes(uint64_t hash, const char *bytes, size_t length) {
    for (; length >= sizeof(uint64_t); length -= sizeof(uint64_t)) {
        uint64_t word;
        memcpy(&word, bytes, sizeof word);
        hash = mix(hash, word);
        bytes += sizeof word;
    }
    uint64_t rest = 0;
    for (size_t i = 0; i < length; i++) rest = rest << 8 | (uint8_t)bytes[i];
    return mix(hash, rest);
}

void note(const char *what, uint64_t first, uint64_t second) {
    uint64_t hash = mix_bytes(trace->hash, what, strlen(what));
    trace->hash = mix(mix(mix(hash, now()), first), second);
    if (!trace->is_kept) return;
    if (trace->unwritten_bytes + MAX_LINE_BYTES > sizeof trace->unwritten) write_trace();
    trace->unwritten_bytes += snprintf(
        trace->unwritten + trace->unwritten_bytes, MAX_LINE_BYTES,
        "%" PRIu64 ".%09" PRIu64 " host %d thread %d: %.128s %" PRIu64 " %" PRIu64 "\n",
        now() / SECOND, now() % SECOND, own_host(), own_thread ? own_thread->id : 0, what, first,
        second);
}

void note_bytes(const char *what, const void *bytes, size_t length) {
    note(what, length, mix_bytes(0, bytes, length));
}

void reach(const char *state) {
    int index = 0;
    while (index < trace->state_count && strcmp(trace->states[index].name, state) != 0) index++;
    if (index == MAX_STATES) fail("there are more than %d rare states", MAX_STATES);
    State *counted = &trace->states[index];
    if (index == trace->state_count) {
        if (strlen(state) >= sizeof counted->name) fail("the name %s is too long", state);
        memcpy(counted->name, state, strlen(state));
        trace->state_count++;
    }
    counted->count++;
    note(state, counted->count, 0);
}

void report_trace(int report) {
    if (trace->is_kept) write_trace();
    dprintf(report, "hash %016" PRIx64 "\n", trace->hash);
    for (int i = 0; i < trace->state_count; i++) {
        dprintf(report, "reached %s %" PRIu64 "\n", trace->states[i].name, trace->states[i].count);
    }
}
