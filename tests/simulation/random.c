// Random bytes for the programs. They seed `rand`, hash maps and tokio's `select!`.

#include "scheduler.h"

#include <elf.h>
#include <fcntl.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <unistd.h>

/// `std::random_device::_M_getval`, which asks the processor for RocksDB's ids.
#define RANDOM_DEVICE "_ZNSt13random_device9_M_getvalEv"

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

unsigned read_random_device(void) __asm__(RANDOM_DEVICE);

unsigned read_random_device(void) {
    unsigned value;
    fill_randomly(&value, sizeof value);
    return value;
}

/// The address that the file gives to a function, or 0.
static uintptr_t find_function(const char *file, const char *name) {
    const Elf64_Ehdr *header = (const Elf64_Ehdr *)file;
    const Elf64_Shdr *sections = (const Elf64_Shdr *)(file + header->e_shoff);
    for (const Elf64_Shdr *section = sections; section < sections + header->e_shnum; section++) {
        if (section->sh_type != SHT_SYMTAB) continue;
        const Elf64_Sym *symbols = (const Elf64_Sym *)(file + section->sh_offset);
        const char *names = file + sections[section->sh_link].sh_offset;
        // The global symbols come last, and it is mostly one of them.
        for (size_t i = section->sh_size / sizeof *symbols; i-- > 0;) {
            if (strcmp(names + symbols[i].st_name, name) == 0) return symbols[i].st_value;
        }
    }
    return 0;
}

static void overwrite_with_jump(uintptr_t function, unsigned (*target)(void)) {
    // `jmp *0(%rip)`, followed by the target.
    const struct [[gnu::packed]] {
        uint8_t instruction[6];
        unsigned (*target)(void);
    } jump = {{0xff, 0x25}, target};
    // This file can write to pages that are only readable.
    int memory = REAL(open)("/proc/self/mem", O_WRONLY);
    if (REAL(pwrite)(memory, &jump, sizeof jump, (off_t)function) != sizeof jump) {
        fail("cannot replace std::random_device: %m");
    }
    REAL(close)(memory);
}

/// A program with a static libstdc++ calls its own copy, so that has to be overwritten.
[[gnu::constructor(PREPARATION)]] static void replace_random_device(void) {
    int program = REAL(open)("/proc/self/exe", O_RDONLY);
    size_t length = lseek(program, 0, SEEK_END);
    char *file = mmap(nullptr, length, PROT_READ, MAP_PRIVATE, program, 0);
    if (file == MAP_FAILED) fail("cannot read the program: %m");
    uintptr_t function = find_function(file, RANDOM_DEVICE);
    uintptr_t load_address = getauxval(AT_ENTRY) - ((const Elf64_Ehdr *)file)->e_entry;
    if (function != 0) overwrite_with_jump(load_address + function, read_random_device);
    munmap(file, length);
    REAL(close)(program);
}
