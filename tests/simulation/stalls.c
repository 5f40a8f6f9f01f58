// Stalls the threads of members inside their own code, as a busy host does.
//
// The scheduler switches threads only at calls of libc, so it would miss a race between two lines of
// synchronous code. The launcher lists the call instructions of the server. Each run draws some of
// them, and replaces their first byte with a breakpoint, whose handler may let the thread wait.
//
//     stalls choose          draws the sites of this run, before a member starts
//     stalls HOST on|off

#include <elf.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <ucontext.h>
#include <unistd.h>

#include "world.h"

/// The launcher's list of `Call`s, in the order of their offsets.
#define SITES_FILE RUN_DIRECTORY "/stall-sites"
#define SERVER "etcd-server"

constexpr uint8_t BREAKPOINT = 0xcc;
constexpr uintptr_t CODE_PAGE_BYTES = 4096;
constexpr int MAX_SITES = 1 << 16;

/// A breakpoint fires once, and is set again after this time.
constexpr Nanos ARMING_INTERVAL = 100 * MILLISECOND;
/// A site at first stalls in one of so many firings. With a higher chance, the first calls of a long
/// and rare path would use up the credit.
constexpr uint64_t COLD_FIRINGS_PER_STALL = 4;
/// A firing this soon after the site's last one raises its heat, which halves its chance. So rare
/// code, such as the install of a Raft snapshot, stalls most, even if a run reaches it many times.
constexpr Nanos HEATING_INTERVAL = 3 * SECOND;
/// A site with this heat is hot, and its chance stays.
constexpr int MAX_HEAT = 6;
/// A breakpoint costs processor time, so a hot one is set only in one of so many intervals.
constexpr uint64_t INTERVALS_PER_HOT_ARMING = 64;

/// Each order of magnitude of a stall's duration is equally likely. A client's next request comes
/// within a short stall, of up to 256 ms. Half of the runs also have stalls of up to 2 s, which outlast an election.
constexpr Nanos SHORTEST_STALL = 32 * MILLISECOND;
constexpr uint64_t SHORT_DOUBLINGS = 3;
constexpr uint64_t LONG_DOUBLINGS = 6;
/// The stalls of a process add up to a quarter of its time at most, so that it still makes progress.
constexpr uint64_t TIME_PER_STALL_TIME = 4;
constexpr Nanos MAX_CREDIT = 4 * SECOND;

typedef struct {
    uint32_t offset;
    /// It is a site in one of so many runs.
    uint32_t odds;
} Call;

typedef struct {
    uint32_t offset;
    /// These two count the firings in all processes of the run.
    uint8_t heat;
    Nanos heats_until;
} Site;

static struct {
    bool is_on[MAX_HOSTS];
    uint64_t doublings;
    int count;
    Site sites[MAX_SITES];
} *stalls;

// The state of this process.
static uint8_t *program;
/// The byte that each breakpoint has replaced, or zero. No call begins with that byte.
static uint8_t replaced_bytes[MAX_SITES];
static Nanos next_arming;
static uint64_t armings;
/// The time for which this process may still stall.
static Nanos credit = MAX_CREDIT;

static void choose_sites(void) {
    int file = REAL(open)(SITES_FILE, O_RDONLY | O_CLOEXEC);
    if (file < 0) fail("cannot open %s", SITES_FILE);
    stalls->doublings = draw(DRAW_STALL, 2) == 0 ? SHORT_DOUBLINGS : LONG_DOUBLINGS;
    Call calls[1024];
    for (ssize_t bytes; (bytes = REAL(read)(file, calls, sizeof calls)) > 0;) {
        for (size_t at = 0; at < bytes / sizeof *calls; at++) {
            if (draw(DRAW_STALL, calls[at].odds) != 0) continue;
            if (stalls->count == MAX_SITES) fail("there are over %d sites of stalls", MAX_SITES);
            stalls->sites[stalls->count++].offset = calls[at].offset;
        }
    }
    REAL(close)(file);
}

static void run_command(const Command *command) {
    if (is_word(command, 1, "choose")) {
        choose_sites();
    } else {
        stalls->is_on[host_at(command, 1)] = is_word(command, 2, "on");
    }
}

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    stalls = share(sizeof *stalls);
    add_command("stalls", run_command);
}

static int find_site(uintptr_t offset) {
    int low = 0;
    int high = stalls->count - 1;
    while (low < high) {
        int middle = (low + high) / 2;
        if (stalls->sites[middle].offset < offset) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (stalls->sites[low].offset != offset) fail("the server has a breakpoint of its own");
    return low;
}

static void maybe_stall(Site *site) {
    if (now() < site->heats_until && site->heat < MAX_HEAT) site->heat++;
    site->heats_until = now() + HEATING_INTERVAL;
    uint64_t firings_per_stall = COLD_FIRINGS_PER_STALL << site->heat;
    if (!stalls->is_on[own_host()] || draw(DRAW_STALL, firings_per_stall) != 0) return;
    Nanos least = SHORTEST_STALL << draw(DRAW_STALL, stalls->doublings);
    Nanos duration = draw_between(DRAW_STALL, least, 2 * least);
    // A long stall leaves credit for the short ones that follow it.
    if (duration > credit / 2) return;
    credit -= duration;
    note("stall", site->offset, duration);
    reach("stall");
    Nanos end = now() + duration;
    while (block(WAIT_STALL, 0, end)) {}
}

static void handle_breakpoint(int, siginfo_t *, void *context) {
    greg_t *instruction = &((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP];
    *instruction -= sizeof BREAKPOINT;
    int index = find_site(*instruction - (uintptr_t)program);
    program[stalls->sites[index].offset] = replaced_bytes[index];
    replaced_bytes[index] = 0;
    if (is_simulated()) maybe_stall(&stalls->sites[index]);
}

/// The address at which the kernel has loaded this process's program.
static uint8_t *find_program(void) {
    Elf64_Phdr *headers = (Elf64_Phdr *)getauxval(AT_PHDR);
    if (headers->p_type != PT_PHDR) fail("the server does not say where it is loaded");
    return (uint8_t *)headers - headers->p_vaddr;
}

static void make_code_writable(void) {
    program = find_program();
    uintptr_t start = stalls->sites[0].offset / CODE_PAGE_BYTES * CODE_PAGE_BYTES;
    uintptr_t end = stalls->sites[stalls->count - 1].offset + 1;
    // NOLINTNEXTLINE(clang-analyzer-security.MmapWriteExec): the code runs between the breakpoints.
    if (mprotect(program + start, end - start, PROT_READ | PROT_WRITE | PROT_EXEC) != 0) {
        fail("cannot set breakpoints in the server: errno %d", errno);
    }
    struct sigaction action = {.sa_sigaction = handle_breakpoint, .sa_flags = SA_SIGINFO | SA_NODEFER};
    sigaction(SIGTRAP, &action, nullptr);
}

void arm_stalls(void) {
    if (now() < next_arming) return;
    if (!program) {
        bool is_member = own_host() != 0 && strcmp(program_invocation_short_name, SERVER) == 0;
        if (!is_member || stalls->count == 0) {
            next_arming = NEVER;
            return;
        }
        make_code_writable();
    }
    credit += (now() + ARMING_INTERVAL - next_arming) / TIME_PER_STALL_TIME;
    if (credit > MAX_CREDIT) credit = MAX_CREDIT;
    next_arming = now() + ARMING_INTERVAL;
    armings++;
    for (int at = 0; at < stalls->count; at++) {
        const Site *site = &stalls->sites[at];
        bool is_due = site->heat < MAX_HEAT || (armings + at) % INTERVALS_PER_HOT_ARMING == 0;
        if (!is_due || replaced_bytes[at] != 0) continue;
        replaced_bytes[at] = program[site->offset];
        program[site->offset] = BREAKPOINT;
    }
}
