// Preloaded, it kills a process at its n-th rename outside the storage engine's directories: before the
// rename, or after it if n is negative.
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int rename(const char *from, const char *to) {
    static _Atomic int count;
    int is_step = !strstr(to, ".tmp/") && !strstr(to, "/state/");
    int step = is_step ? ++count : 0, wanted = atoi(getenv("KILL_AT_RENAME"));
    if (step && step == wanted) raise(SIGKILL);
    int result = renameat(AT_FDCWD, from, AT_FDCWD, to);
    if (step && step == -wanted) raise(SIGKILL);
    return result;
}
