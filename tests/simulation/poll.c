// epoll, eventfd and `poll`, without the kernel. epoll is edge-triggered, as tokio uses it.

#include "network.h"
#include "resources.h"

#include <limits.h>
#include <poll.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>

constexpr int MAX_INTERESTS = 8192;

/// These are reported without being asked for. `poll` gives them the same bits as epoll.
constexpr uint32_t ALWAYS_REPORTED = EPOLLERR | EPOLLHUP;

/// An entry of an epoll instance.
struct Interest {
    /// Null if the entry is free.
    Resource *epoll;
    Resource *source;
    int descriptor;
    struct epoll_event event;
    /// Invariant: it is true while the entry is in the instance's list `ready`.
    bool is_ready;
    Interest *next_of_source;
    Interest *next_ready;
};

static Interest *interests;

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    interests = share(MAX_INTERESTS * sizeof *interests);
}

static uint32_t events_of(const Resource *resource, int descriptor) {
    if (resource && resource->kind == RESOURCE_SOCKET) return socket_events(resource->socket);
    if (resource && resource->kind == RESOURCE_EVENT) {
        return resource->event_count > 0 ? EPOLLIN | EPOLLOUT : EPOLLOUT;
    }
    if (resource && resource->kind == RESOURCE_PIPE) return real_events(descriptor);
    return EPOLLIN | EPOLLOUT;
}

static void add_edge(Interest *interest, uint32_t events) {
    if (interest->is_ready || !(events & (interest->event.events | ALWAYS_REPORTED))) return;
    interest->is_ready = true;
    interest->next_ready = nullptr;
    Interest **last = &interest->epoll->ready;
    while (*last) last = &(*last)->next_ready;
    *last = interest;
    notify(interest->epoll, EPOLLIN);
}

void notify_interests(const Resource *resource, uint32_t events) {
    for (Interest *each = resource->interests; each; each = each->next_of_source) {
        add_edge(each, events);
    }
}

static Interest *add_interest(Resource *epoll, Resource *source, int descriptor) {
    for (int i = 0; i < MAX_INTERESTS; i++) {
        if (interests[i].epoll) continue;
        interests[i] = (Interest){.epoll = epoll,
                                  .source = source,
                                  .descriptor = descriptor,
                                  .next_of_source = source->interests};
        source->interests = &interests[i];
        epoll->interest_count++;
        return &interests[i];
    }
    fail("the epoll instances have more than %d entries", MAX_INTERESTS);
}

static void remove_interest(Interest *interest) {
    Interest **link = &interest->source->interests;
    while (*link != interest) link = &(*link)->next_of_source;
    *link = interest->next_of_source;
    if (interest->is_ready) {
        link = &interest->epoll->ready;
        while (*link != interest) link = &(*link)->next_ready;
        *link = interest->next_ready;
    }
    interest->epoll->interest_count--;
    interest->epoll = nullptr;
}

void remove_interests(Resource *resource) {
    while (resource->interests) remove_interest(resource->interests);
    for (int i = 0; resource->interest_count > 0; i++) {
        if (interests[i].epoll == resource) remove_interest(&interests[i]);
    }
}

static Resource *epoll_of(int descriptor) {
    Resource *epoll = resource_of(descriptor);
    if (!epoll || epoll->kind != RESOURCE_EPOLL) fail("%d is no epoll instance", descriptor);
    return epoll;
}

int epoll_create1(int) {
    return open_resource(RESOURCE_EPOLL);
}

int epoll_ctl(int instance, int operation, int descriptor, struct epoll_event *event) {
    Resource *epoll = epoll_of(instance);
    Resource *source = resource_of(descriptor);
    if (!source || (source->kind != RESOURCE_SOCKET && source->kind != RESOURCE_EVENT)) {
        fail("epoll is only simulated for sockets and eventfd");
    }
    Interest *interest = source->interests;
    while (interest && (interest->epoll != epoll || interest->descriptor != descriptor)) {
        interest = interest->next_of_source;
    }
    if (operation == EPOLL_CTL_ADD) {
        if (interest) return failure(EEXIST);
        interest = add_interest(epoll, source, descriptor);
    }
    if (!interest) return failure(ENOENT);
    if (operation == EPOLL_CTL_DEL) {
        remove_interest(interest);
        return 0;
    }
    if (!(event->events & EPOLLET)) fail("epoll is only simulated with EPOLLET");
    interest->event = *event;
    add_edge(interest, events_of(source, descriptor));
    return 0;
}

static int take_events(Resource *epoll, struct epoll_event *events, int capacity) {
    int count = 0;
    while (epoll->ready && count < capacity) {
        Interest *interest = epoll->ready;
        epoll->ready = interest->next_ready;
        interest->is_ready = false;
        struct epoll_event event = interest->event;
        event.events |= ALWAYS_REPORTED;
        event.events &= events_of(interest->source, interest->descriptor);
        if (event.events != 0) events[count++] = event;
    }
    return count;
}

static Nanos deadline_after_millis(int millis) {
    if (millis < 0) return NEVER;
    return deadline_after(&(struct timespec){millis / 1000, millis % 1000 * (long)MILLISECOND});
}

int epoll_wait(int instance, struct epoll_event *events, int capacity, int timeout_millis) {
    Resource *epoll = epoll_of(instance);
    Nanos until = deadline_after_millis(timeout_millis);
    if (epoll->ready || timeout_millis == 0) step();
    for (;;) {
        int count = take_events(epoll, events, capacity);
        if (count > 0 || now() >= until) return count;
        await_resource(epoll, until);
    }
}

int poll(struct pollfd *entries, nfds_t count, int timeout_millis) {
    if (!is_simulated()) return REAL(poll)(entries, count, timeout_millis);
    Nanos until = deadline_after_millis(timeout_millis);
    step();
    for (;;) {
        int ready = 0;
        for (struct pollfd *entry = entries; entry < entries + count; entry++) {
            Resource *resource = resource_of(entry->fd);
            if (resource) resource->is_awaited = true;
            uint32_t events = entry->fd < 0 ? 0 : events_of(resource, entry->fd);
            entry->revents = (short)(events & (entry->events | ALWAYS_REPORTED));
            if (entry->revents != 0) ready++;
        }
        if (ready > 0 || now() >= until) return ready;
        block(WAIT_POLL, 0, until);
    }
}

int eventfd(unsigned count, int flags) {
    int descriptor = open_resource(RESOURCE_EVENT);
    if (descriptor < 0) return -1;
    resource_of(descriptor)->event_count = count;
    resource_of(descriptor)->is_nonblocking = flags & EFD_NONBLOCK;
    return descriptor;
}

ssize_t event_read(Resource *event, const struct iovec *part) {
    if (part->iov_len < sizeof event->event_count) return failure(EINVAL);
    step();
    while (event->event_count == 0) {
        if (await_resource(event, NEVER) != 0) return failure(EAGAIN);
    }
    memcpy(part->iov_base, &event->event_count, sizeof event->event_count);
    event->event_count = 0;
    return sizeof event->event_count;
}

ssize_t event_write(Resource *event, const struct iovec *part) {
    uint64_t count;
    if (part->iov_len < sizeof count) return failure(EINVAL);
    memcpy(&count, part->iov_base, sizeof count);
    event->event_count += count;
    notify(event, EPOLLIN);
    step();
    return sizeof count;
}
