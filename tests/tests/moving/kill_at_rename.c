// Preloaded, it kills a process before its n-th rename outside the storage engine's directories.
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int rename(const char *from, const char *to) {
    static _Atomic int count;
    int is_step = !strstr(to, ".tmp/") && !strstr(to, "/state/");
    if (is_step && ++count == atoi(getenv("KILL_AT_RENAME"))) raise(SIGKILL);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}
