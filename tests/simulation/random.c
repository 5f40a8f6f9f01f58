// Random bytes for the programs. They seed `rand`, hash maps and tokio's `select!`.

#include "scheduler.h"

#include <string.h>
#include <sys/random.h>
#include <unistd.h>

void fill_randomly(void *bytes, size_t length) {
    note("random bytes", length, 0);
    for (size_t done = 0; done < length; done += sizeof(uint64_t)) {
        uint64_t word = draw(DRAW_BYTES, UINT64_MAX);
        size_t rest = length - done;
        memcpy((char *)bytes + done, &word, rest < sizeof word ? rest : sizeof word);
    }
}

ssize_t getrandom(void *bytes, size_t length, unsigned) {
    fill_randomly(bytes, length);
    return (ssize_t)length;
}

int getentropy(void *bytes, size_t length) {
    fill_randomly(bytes, length);
    return 0;
}
