// The commands that the driver writes to `/simulation/control`, one in each line.

#include "scheduler.h"

#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>

constexpr size_t MAX_LINE_BYTES = 512;

typedef struct {
    const char *name;
    void (*run)(const Command *);
} Handler;

static Handler handlers[16];
static size_t handler_count;

void add_command(const char *name, void (*run)(const Command *)) {
    if (handler_count == countof(handlers)) fail("there are too many kinds of commands");
    handlers[handler_count++] = (Handler){name, run};
}

static const char *word_at(const Command *command, int index) {
    if (index >= command->count) fail("the command %s lacks word %d", command->words[0], index);
    return command->words[index];
}

bool is_word(const Command *command, int index, const char *word) {
    return strcmp(word_at(command, index), word) == 0;
}

int64_t number_at(const Command *command, int index) {
    char *end;
    int64_t number = strtoll(word_at(command, index), &end, 10);
    if (*end) fail("in the command %s, %s is no number", command->words[0], command->words[index]);
    return number;
}

int host_at(const Command *command, int index) {
    int64_t host = number_at(command, index);
    if (host < 0 || host >= MAX_HOSTS) fail("there is no host %s", command->words[index]);
    return (int)host;
}

/// `note TEXT`. Each command is in the trace already.
static void ignore(const Command *) {}

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    add_command("note", ignore);
}

static void run_command(char *line) {
    note(line, 0, 0);
    Command command = {};
    char *rest;
    char *word = strtok_r(line, " ", &rest);
    for (; word && command.count < (int)countof(command.words); command.count++) {
        command.words[command.count] = word;
        word = strtok_r(nullptr, " ", &rest);
    }
    if (command.count == 0) return;
    for (size_t i = 0; i < handler_count; i++) {
        if (is_word(&command, 0, handlers[i].name)) {
            handlers[i].run(&command);
            return;
        }
    }
    fail("there is no command %s", command.words[0]);
}

void run_commands(const char *lines, size_t length) {
    char text[MAX_LINE_BYTES] = {};
    if (length >= sizeof text) fail("a command is longer than %zu bytes", sizeof text - 1);
    memcpy(text, lines, length);
    char *rest;
    for (char *line = strtok_r(text, "\n", &rest); line; line = strtok_r(nullptr, "\n", &rest)) {
        run_command(line);
    }
}
