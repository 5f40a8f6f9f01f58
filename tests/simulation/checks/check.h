// What the checks of the library share.

#pragma once

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define REQUIRE(condition) require(condition, #condition, __LINE__)

static inline void require(bool holds, const char *condition, int line) {
    if (holds) return;
    dprintf(STDERR_FILENO, "line %d: %s is false; errno %d\n", line, condition, errno);
    exit(EXIT_FAILURE);
}

static inline void control(const char *command) {
    int file = open("/simulation/control", O_WRONLY);
    REQUIRE(write(file, command, strlen(command)) > 0);
    close(file);
}
