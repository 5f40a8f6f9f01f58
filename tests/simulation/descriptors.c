// The calls that take any descriptor. Each goes to the part that simulates its kind.

#include "resources.h"

#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

static bool is_random_device(const char *path) {
    return strcmp(path, "/dev/urandom") == 0 || strcmp(path, "/dev/random") == 0;
}

static int open_path(int directory, const char *path, int flags, mode_t mode) {
    if (!is_simulated()) return REAL(openat)(directory, path, flags, mode);
    if (strcmp(path, "/simulation/control") == 0) return open_resource(RESOURCE_CONTROL);
    if (is_random_device(path)) return open_resource(RESOURCE_RANDOM);
    if (describes_machine(path)) return open_description(path);
    return file_open(directory, path, flags, mode);
}

/// Only a call that can create a file has a mode.
static mode_t mode_in(va_list arguments, int flags) {
    return __OPEN_NEEDS_MODE(flags) ? va_arg(arguments, mode_t) : 0;
}

int openat(int directory, const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments);
    mode_t mode = mode_in(arguments, flags);
    va_end(arguments);
    return open_path(directory, path, flags, mode);
}

int open(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments);
    mode_t mode = mode_in(arguments, flags);
    va_end(arguments);
    return open_path(AT_FDCWD, path, flags, mode);
}

FILE *fopen(const char *path, const char *mode) {
    if (!is_simulated() || !describes_machine(path)) return REAL(fopen)(path, mode);
    int descriptor = open_description(path);
    return descriptor < 0 ? nullptr : fdopen(descriptor, mode);
}

ALIAS(openat64, openat);
ALIAS(open64, open);
ALIAS(fopen64, fopen);

ssize_t readv(int descriptor, const struct iovec *parts, int count) {
    if (!is_simulated()) return REAL(readv)(descriptor, parts, count);
    Resource *resource = resource_of(descriptor);
    if (!resource) return file_read(descriptor, parts, count);
    if (count == 0) return 0;
    switch (resource->kind) {
    case RESOURCE_SOCKET:
        return socket_read(resource, parts, count, 0);
    case RESOURCE_EVENT:
        return event_read(resource, parts);
    case RESOURCE_PIPE:
        return pipe_read(resource, descriptor, parts, count);
    case RESOURCE_RANDOM:
        fill_randomly(parts->iov_base, parts->iov_len);
        return (ssize_t)parts->iov_len;
    case RESOURCE_OUTSIDE:
        return 0;
    default:
        return failure(EINVAL);
    }
}

ssize_t writev(int descriptor, const struct iovec *parts, int count) {
    if (!is_simulated()) return REAL(writev)(descriptor, parts, count);
    Resource *resource = resource_of(descriptor);
    if (!resource) return file_write(descriptor, parts, count);
    if (count == 0) return 0;
    switch (resource->kind) {
    case RESOURCE_SOCKET:
        return socket_write(resource, parts, count, 0);
    case RESOURCE_EVENT:
        return event_write(resource, parts);
    case RESOURCE_PIPE:
        return pipe_write(resource, descriptor, parts, count);
    case RESOURCE_CONTROL:
        run_commands(parts->iov_base, parts->iov_len);
        return (ssize_t)parts->iov_len;
    case RESOURCE_OUTSIDE:
        return REAL(writev)(descriptor, parts, count);
    default:
        return failure(EINVAL);
    }
}

ssize_t read(int descriptor, void *bytes, size_t length) {
    return readv(descriptor, &(struct iovec){bytes, length}, 1);
}

ssize_t write(int descriptor, const void *bytes, size_t length) {
    return writev(descriptor, &(struct iovec){(void *)bytes, length}, 1);
}

int close(int descriptor) {
    if (resource_of(descriptor)) forget_descriptor(descriptor);
    return REAL(close)(descriptor);
}

int dup(int descriptor) {
    return fcntl(descriptor, F_DUPFD, 0);
}

int dup2(int descriptor, int copy) {
    if (!is_simulated() || descriptor == copy) return REAL(dup2)(descriptor, copy);
    if (REAL(fcntl)(descriptor, F_GETFD) < 0) return -1;
    close(copy);
    if (REAL(dup2)(descriptor, copy) < 0) return -1;
    duplicate_descriptor(descriptor, copy);
    return copy;
}

int fcntl(int descriptor, int command, ...) {
    va_list arguments;
    va_start(arguments);
    uintptr_t argument = va_arg(arguments, uintptr_t);
    va_end(arguments);
    int result = REAL(fcntl)(descriptor, command, argument);
    if (result < 0 || !is_simulated()) return result;
    if (command == F_DUPFD || command == F_DUPFD_CLOEXEC) duplicate_descriptor(descriptor, result);
    Resource *resource = resource_of(descriptor);
    if (resource && command == F_SETFL) resource->is_nonblocking = argument & O_NONBLOCK;
    if (resource && command == F_GETFL && resource->is_nonblocking) result |= O_NONBLOCK;
    return result;
}

ALIAS(fcntl64, fcntl);

int ioctl(int descriptor, unsigned long request, ...) {
    va_list arguments;
    va_start(arguments);
    int *argument = va_arg(arguments, int *);
    va_end(arguments);
    Resource *resource = resource_of(descriptor);
    if (resource && request == FIONBIO) resource->is_nonblocking = *argument;
    return REAL(ioctl)(descriptor, request, argument);
}

int isatty(int) {
    errno = ENOTTY;
    return false;
}
