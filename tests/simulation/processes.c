// The start and the end of processes, and their signals. Only the driver has children.

#include "resources.h"
#include "scheduler.h"

#include <elf.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define HOST_ASSIGNMENT "SIMULATION_HOST="

constexpr size_t MAX_VARIABLES = 256;

/// A child gets these from the driver, whatever its environment is.
static const char *const INHERITED[] = {
    "LD_PRELOAD=", "MALLOC_CONF=", "OPENSSL_ia32cap=", "SSL_CERT_FILE=", "TZ=",
};

/// A futex, on which the reaper waits while the driver has no child.
static atomic_uint spawns;

static Process *add_process(int host) {
    for (int i = 0; i < MAX_PROCESSES; i++) {
        Process *process = &scheduler->processes[i];
        if (process->state != PROCESS_FREE) continue;
        *process = (Process){.state = PROCESS_RUNNING, .host = host};
        process->main_thread = add_thread(process);
        process->id = process->main_thread->id;
        return process;
    }
    fail("there are more than %d processes", MAX_PROCESSES);
}

static Process *find_process(pid_t id) {
    for (int i = 0; i < MAX_PROCESSES; i++) {
        Process *process = &scheduler->processes[i];
        if (process->state != PROCESS_FREE && process->id == id) return process;
    }
    return nullptr;
}

/// Removes from the world what a dead process has left there.
static void bury(Process *process) {
    note("process ends", process->id, process->status);
    process->state = PROCESS_ENDED;
    for (int i = 0; i < scheduler->thread_limit; i++) {
        Thread *thread = &scheduler->threads[i];
        if (thread->state != THREAD_FREE && thread->process == process) remove_thread(thread);
    }
    release_resources_of(process);
    wake(WAIT_PROCESS, process->id, INT_MAX);
}

static void reap(Process *process, int status) {
    process->status = status;
    if (atomic_exchange(&process->life, LIFE_REAPED) == LIFE_KILLED) {
        real_wake(&process->life);
        return;
    }
    if (scheduler->running->process != process) {
        fail("a process of host %d ended out of turn, with the status %#x", process->host, status);
    }
    bury(process);
    pass_baton();
}

/// This thread is not simulated. It takes over the baton from a process that exits or crashes.
[[noreturn]] static void *reap_children(void *) {
    for (;;) {
        unsigned seen = spawns;
        int status;
        pid_t real_id = REAL(waitpid)(-1, &status, 0);
        if (real_id < 0 && errno == ECHILD) real_wait(&spawns, seen, nullptr);
        for (int i = 0; i < MAX_PROCESSES; i++) {
            Process *process = &scheduler->processes[i];
            if (process->real_id == real_id && process->life != LIFE_REAPED) {
                reap(process, status);
                break;
            }
        }
    }
}

static void start_run(void) {
    start_scheduler();
    own_process = add_process(0);
    own_process->real_id = REAL(getpid)();
    start_trace();
    start_watchdog();
    pthread_t reaper;
    if (REAL(pthread_create)(&reaper, nullptr, reap_children, nullptr) != 0) {
        fail("cannot start a thread");
    }
    pass_baton();
}

[[gnu::constructor(ARRIVAL)]] static void arrive(void) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    const char *place = getenv(PROCESS_VARIABLE);
    long index = place ? strtol(place, nullptr, 10) : -1;
    if (index < 0 || index >= MAX_PROCESSES) fail("%s names no process", PROCESS_VARIABLE);
    if (index == 0) start_run();
    Process *process = &scheduler->processes[index];
    process->life = LIFE_ARRIVED;
    real_wake(&process->life);
    become(process->main_thread);
    own_process = process;
    adopt_standard_streams();
}

static char *find_variable(char *const *environment, const char *assignment) {
    for (; *environment; environment++) {
        if (strncmp(*environment, assignment, strlen(assignment)) == 0) return *environment;
    }
    return nullptr;
}

static int host_in(char *const *environment) {
    const char *variable = find_variable(environment, HOST_ASSIGNMENT);
    long host = variable ? strtol(variable + strlen(HOST_ASSIGNMENT), nullptr, 10) : 0;
    if (host < 0 || host >= MAX_HOSTS) fail("there is no host %ld", host);
    return (int)host;
}

/// Fills `variables` with the one that names the process, the inherited ones and the given ones.
static void complete_environment(char **variables, char *place, char *const *given) {
    size_t count = 0;
    variables[count++] = place;
    for (size_t i = 0; i < countof(INHERITED); i++) {
        variables[count++] = find_variable(environ, INHERITED[i]);
    }
    variables[count] = nullptr;
    for (; *given; given++) {
        char assignment[NAME_MAX];
        snprintf(assignment, sizeof assignment, "%.*s=", (int)strcspn(*given, "="), *given);
        if (find_variable(variables, assignment)) continue;
        if (count + 1 == MAX_VARIABLES) fail("a child has more than %zu variables", count);
        variables[count++] = *given;
        variables[count] = nullptr;
    }
}

/// Whether the file is an ELF program that names no dynamic loader.
static bool is_static(int file) {
    Elf64_Ehdr header;
    if (REAL(pread)(file, &header, sizeof header, 0) != sizeof header) return false;
    if (memcmp(header.e_ident, ELFMAG, SELFMAG) != 0) return false;
    for (size_t i = 0; i < header.e_phnum; i++) {
        Elf64_Phdr segment = {};
        REAL(pread)(file, &segment, sizeof segment, (off_t)(header.e_phoff + i * sizeof segment));
        if (segment.p_type == PT_INTERP) return false;
    }
    return true;
}

/// A static program would run outside of the simulation, on the real network, and outlive the driver.
static void refuse_static_program(const char *program) {
    int file = REAL(open)(program, O_RDONLY | O_CLOEXEC);
    if (file < 0) return;
    if (is_static(file)) fail("%s is linked statically, so it cannot load the library", program);
    REAL(close)(file);
}

int posix_spawnp(pid_t *id, const char *program, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, char *const arguments[],
                 char *const environment[]) {
    if (!is_driver()) fail("only the driver can start a program such as %s", program);
    refuse_static_program(program);
    Process *child = add_process(host_in(environment));
    char place[32];
    snprintf(place, sizeof place, PROCESS_VARIABLE "=%02d", (int)(child - scheduler->processes));
    char *variables[MAX_VARIABLES];
    complete_environment(variables, place, environment);
    int error =
        REAL(posix_spawnp)(&child->real_id, program, actions, attributes, arguments, variables);
    if (error != 0) {
        remove_thread(child->main_thread);
        child->state = PROCESS_FREE;
        return error;
    }
    spawns++;
    real_wake(&spawns);
    // Until it has been loaded, the child holds copies of the driver's pipes.
    while (child->life == LIFE_LOADING) real_wait(&child->life, LIFE_LOADING, nullptr);
    note("process starts", child->id, child->host);
    *id = child->id;
    step();
    return 0;
}

ALIAS(posix_spawn, posix_spawnp);

pid_t fork(void) {
    fail("fork is not simulated: start a program by its path, and without pre_exec");
}

pid_t getpid(void) {
    return own_process ? own_process->id : REAL(getpid)();
}

pid_t getppid(void) {
    return is_driver() ? 1 : scheduler->processes[0].id;
}

static void kill_at_once(Process *process) {
    process->life = LIFE_KILLED;
    REAL(kill)(process->real_id, SIGKILL);
    while (process->life == LIFE_KILLED) real_wait(&process->life, LIFE_KILLED, nullptr);
    bury(process);
}

int kill(pid_t id, int signal) {
    Process *process = find_process(id);
    if (!process) return failure(ESRCH);
    if (signal < 0 || signal >= SIGRTMIN) return failure(EINVAL);
    if (signal == 0 || process->state == PROCESS_ENDED) return 0;
    note("signal", id, signal);
    if (process == own_process) return raise(signal);
    if (signal == SIGKILL) {
        kill_at_once(process);
    } else if (signal == SIGSTOP) {
        process->state = PROCESS_PAUSED;
    } else if (signal == SIGCONT) {
        process->state = PROCESS_RUNNING;
    } else {
        process->pending_signals |= 1ULL << signal;
        process->main_thread->state = THREAD_RUNNABLE;
    }
    return 0;
}

/// Returns the child's id, 0 if `WNOHANG` forbids to wait, or -1.
static pid_t wait_for_child(pid_t id, int *status, int options) {
    step();
    for (;;) {
        Process *child = find_process(id);
        if (!child || !is_driver()) return failure(ECHILD);
        if (child->state == PROCESS_ENDED) {
            *status = child->status;
            if (!(options & WNOWAIT)) child->state = PROCESS_FREE;
            return id;
        }
        if (child->state == PROCESS_PAUSED && options & WSTOPPED) {
            *status = W_STOPCODE(SIGSTOP);
            return id;
        }
        if (options & WNOHANG) return 0;
        block(WAIT_PROCESS, id, NEVER);
    }
}

pid_t waitpid(pid_t id, int *status, int options) {
    int ignored;
    return wait_for_child(id, status ? status : &ignored, options);
}

int waitid(idtype_t type, id_t id, siginfo_t *info, int options) {
    if (type != P_PID) fail("waitid is only simulated for one process");
    int status = 0;
    pid_t child = wait_for_child((pid_t)id, &status, options);
    *info = (siginfo_t){};
    if (child <= 0) return child;
    info->si_signo = SIGCHLD;
    info->si_pid = child;
    if (WIFSIGNALED(status)) {
        info->si_code = CLD_KILLED;
        info->si_status = WTERMSIG(status);
    } else {
        info->si_code = WIFSTOPPED(status) ? CLD_STOPPED : CLD_EXITED;
        info->si_status = WEXITSTATUS(status);
    }
    return 0;
}
