// What a descriptor stands for, unless it is an ordinary file.

#pragma once

#include "scheduler.h"

typedef enum {
    RESOURCE_FREE,
    RESOURCE_SOCKET,
    RESOURCE_EVENT,
    RESOURCE_EPOLL,
    /// A real pipe, since glibc writes to standard error by calls that no library can replace.
    RESOURCE_PIPE,
    RESOURCE_RANDOM,
    RESOURCE_CONTROL,
    /// The launcher's terminal, pipe or file. A run must not depend on which of them it is.
    RESOURCE_OUTSIDE,
} ResourceKind;

typedef struct Interest Interest;
typedef struct Socket Socket;

typedef struct {
    ResourceKind kind;
    Process *owner;
    /// How many descriptors stand for it.
    int references;
    bool is_nonblocking;
    /// A thread may be waiting for it in a blocking call, or in `poll`.
    bool is_awaited;
    /// The epoll instances that watch it.
    Interest *interests;
    /// How many entries it has, if it is an epoll instance.
    int interest_count;
    union {
        Socket *socket;
        uint64_t event_count;
        ino_t pipe_inode;
        /// The interests that had an edge since the last `epoll_wait`.
        Interest *ready;
    };
} Resource;

#pragma GCC visibility push(hidden)

// resources.c

/// Null for an ordinary file, and in a thread that is not simulated.
Resource *resource_of(int descriptor);
Resource *add_resource(int descriptor, ResourceKind kind);
/// Adds a resource with a real descriptor that only reserves the number, and returns that or -1.
int open_resource(ResourceKind kind);
/// Notes that `copy` now stands for the same as `descriptor`.
void duplicate_descriptor(int descriptor, int copy);
/// Notes that a descriptor is closed.
void forget_descriptor(int descriptor);
void release_resources_of(const Process *process);
/// Waits for `notify`. Returns 0, or `EAGAIN` at the timeout and if the resource does not block.
int await_resource(Resource *resource, Nanos until);
/// Tells all who wait for the resource of an edge of these epoll events.
void notify(Resource *resource, uint32_t events);

// poll.c

void notify_interests(const Resource *resource, uint32_t events);
/// Removes the interests in a resource, and those of an epoll instance.
void remove_interests(Resource *resource);
ssize_t event_read(Resource *event, const struct iovec *part);
ssize_t event_write(Resource *event, const struct iovec *part);

// pipes.c

void adopt_standard_streams(void);
ssize_t pipe_read(Resource *pipe, int descriptor, const struct iovec *parts, int count);
ssize_t pipe_write(Resource *pipe, int descriptor, const struct iovec *parts, int count);
/// The events that a real descriptor has right now.
uint32_t real_events(int descriptor);
void pipe_changed(const Resource *pipe);

// sockets.c

/// `flags` are those of `recv` and `send`.
ssize_t socket_read(Resource *resource, const struct iovec *parts, int count, int flags);
ssize_t socket_write(Resource *resource, const struct iovec *parts, int count, int flags);

#pragma GCC visibility pop
