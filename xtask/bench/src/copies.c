// Adds the length of each large memcpy and memmove to the 64-bit number in the file $COPY_COUNTER.

#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

// Most shorter copies move structures, not values.
#define MIN_BYTES 4096

// glibc's memmove under a name that this library does not replace.
void *__memmove_chk(void *to, const void *from, size_t bytes, size_t capacity);

static uint64_t *counter;

__attribute__((constructor)) static void map_counter(void) {
    int file = open(getenv("COPY_COUNTER"), O_RDWR);
    counter = mmap(NULL, sizeof *counter, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counter == MAP_FAILED) abort();
    close(file);
}

void *memmove(void *to, const void *from, size_t bytes) {
    if (bytes >= MIN_BYTES && counter) __atomic_fetch_add(counter, bytes, __ATOMIC_RELAXED);
    return __memmove_chk(to, from, bytes, bytes);
}

void *memcpy(void *to, const void *from, size_t bytes) __attribute__((alias("memmove")));
