// Pipes. Their bytes go through the kernel, but a thread waits for them in the world.

#include "resources.h"

#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

constexpr int STANDARD_STREAMS = 3;

/// The driver's standard streams, which a child may inherit.
static struct stat *outside;

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    outside = share(STANDARD_STREAMS * sizeof *outside);
}

static struct stat status_of(int descriptor) {
    struct stat status = {};
    REAL(fstat)(descriptor, &status);
    return status;
}

static Resource *add_pipe(int descriptor) {
    Resource *pipe = add_resource(descriptor, RESOURCE_PIPE);
    pipe->pipe_inode = status_of(descriptor).st_ino;
    return pipe;
}

void adopt_standard_streams(void) {
    for (int stream = 0; stream < STANDARD_STREAMS; stream++) {
        struct stat status = status_of(stream);
        if (is_driver()) outside[stream] = status;
        bool is_inherited =
            status.st_dev == outside[stream].st_dev && status.st_ino == outside[stream].st_ino;
        if (is_inherited || S_ISCHR(status.st_mode)) {
            add_resource(stream, RESOURCE_OUTSIDE);
        } else if (S_ISFIFO(status.st_mode)) {
            add_pipe(stream);
        }
    }
}

int pipe2(int ends[2], int flags) {
    int result = REAL(pipe2)(ends, flags);
    if (result < 0 || !is_simulated()) return result;
    add_pipe(ends[0])->is_nonblocking = flags & O_NONBLOCK;
    add_pipe(ends[1])->is_nonblocking = flags & O_NONBLOCK;
    return 0;
}

int pipe(int ends[2]) {
    return pipe2(ends, 0);
}

uint32_t real_events(int descriptor) {
    struct pollfd entry = {.fd = descriptor, .events = POLLIN | POLLOUT};
    REAL(poll)(&entry, 1, 0);
    return entry.revents;
}

/// The inode is a matter of chance, but it is only compared, and stays out of the trace.
void pipe_changed(const Resource *pipe) {
    wake(WAIT_PIPE, pipe->pipe_inode, INT_MAX);
    wake(WAIT_POLL, 0, INT_MAX);
}

/// Returns false if the call would have to wait, and may not.
static bool wait_until_ready(const Resource *pipe, int descriptor) {
    step();
    while (real_events(descriptor) == 0) {
        if (pipe->is_nonblocking) return false;
        block(WAIT_PIPE, pipe->pipe_inode, NEVER);
    }
    return true;
}

ssize_t pipe_read(Resource *pipe, int descriptor, const struct iovec *parts, int count) {
    if (!wait_until_ready(pipe, descriptor)) return failure(EAGAIN);
    ssize_t length = REAL(readv)(descriptor, parts, count);
    if (length > 0) pipe_changed(pipe);
    return length;
}

/// Writes at most `PIPE_BUF` bytes, which a ready pipe takes without waiting.
ssize_t pipe_write(Resource *pipe, int descriptor, const struct iovec *parts, int count) {
    while (count > 1 && parts->iov_len == 0) {
        parts++;
        count--;
    }
    if (!wait_until_ready(pipe, descriptor)) return failure(EAGAIN);
    size_t length = parts->iov_len < PIPE_BUF ? parts->iov_len : PIPE_BUF;
    note_bytes("pipe", parts->iov_base, length);
    pipe_changed(pipe);
    return REAL(write)(descriptor, parts->iov_base, length);
}
