// The table of resources, and which descriptor of this process stands for which.

#include "resources.h"

#include "network.h"

#include <fcntl.h>
#include <limits.h>

constexpr int MAX_RESOURCES = 4096;

/// They are in the world, so that a killed process's can be released.
static Resource *resources;
static Resource *descriptors[MAX_DESCRIPTORS];

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    resources = share(MAX_RESOURCES * sizeof *resources);
}

Resource *resource_of(int descriptor) {
    bool is_known = is_simulated() && descriptor >= 0 && descriptor < MAX_DESCRIPTORS;
    return is_known ? descriptors[descriptor] : nullptr;
}

Resource *add_resource(int descriptor, ResourceKind kind) {
    for (int i = 0; i < MAX_RESOURCES; i++) {
        if (resources[i].kind != RESOURCE_FREE) continue;
        resources[i] = (Resource){.kind = kind, .owner = own_process, .references = 1};
        descriptors[descriptor] = &resources[i];
        return &resources[i];
    }
    fail("there are more than %d sockets, pipes and the like", MAX_RESOURCES);
}

int open_resource(ResourceKind kind) {
    int descriptor = REAL(open)("/dev/null", O_RDWR | O_CLOEXEC);
    if (descriptor >= 0) add_resource(descriptor, kind);
    return descriptor;
}

static void release(Resource *resource) {
    remove_interests(resource);
    if (resource->kind == RESOURCE_SOCKET) close_socket(resource->socket);
    if (resource->kind == RESOURCE_PIPE) pipe_changed(resource);
    resource->kind = RESOURCE_FREE;
}

void duplicate_descriptor(int descriptor, int copy) {
    descriptors[copy] = descriptors[descriptor];
    if (descriptors[copy]) descriptors[copy]->references++;
}

void forget_descriptor(int descriptor) {
    Resource *resource = descriptors[descriptor];
    descriptors[descriptor] = nullptr;
    if (--resource->references == 0) release(resource);
}

void release_resources_of(const Process *process) {
    for (int i = 0; i < MAX_RESOURCES; i++) {
        Resource *resource = &resources[i];
        if (resource->kind != RESOURCE_FREE && resource->owner == process) release(resource);
    }
}

int await_resource(Resource *resource, Nanos until) {
    if (resource->is_nonblocking) return EAGAIN;
    resource->is_awaited = true;
    bool is_woken = block(WAIT_RESOURCE, (uintptr_t)resource, until);
    if (resource->kind == RESOURCE_FREE) fail("a thread waits for a closed descriptor");
    return is_woken ? 0 : EAGAIN;
}

void notify(Resource *resource, uint32_t events) {
    notify_interests(resource, events);
    if (!resource->is_awaited) return;
    resource->is_awaited = false;
    wake(WAIT_RESOURCE, (uintptr_t)resource, INT_MAX);
    wake(WAIT_POLL, 0, INT_MAX);
}
