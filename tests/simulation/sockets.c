// The calls of sockets. There are only TCP over IPv4, and pairs.

#include "network.h"

#include <netdb.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>

/// 127.0.0.10.
constexpr uint32_t FIRST_HOST_IP = INADDR_LOOPBACK + 9;
constexpr int NO_HOST = -1;

/// Linux's default range.
constexpr int FIRST_EPHEMERAL_PORT = 32'768;
constexpr int EPHEMERAL_PORTS = 28'232;

constexpr int TYPE_FLAGS = SOCK_NONBLOCK | SOCK_CLOEXEC;

/// How many ephemeral ports each host has given out.
static unsigned *port_counts;

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    port_counts = share(MAX_HOSTS * sizeof *port_counts);
}

Socket *socket_of(int descriptor) {
    Resource *resource = resource_of(descriptor);
    if (resource && resource->kind == RESOURCE_SOCKET) return resource->socket;
    errno = ENOTSOCK;
    return nullptr;
}

/// Gives the socket a descriptor, or closes it if there is none.
static int attach(Socket *socket, int flags) {
    int descriptor = open_resource(RESOURCE_SOCKET);
    if (descriptor < 0) {
        close_socket(socket);
        return -1;
    }
    socket->resource = resource_of(descriptor);
    socket->resource->socket = socket;
    socket->resource->is_nonblocking = flags & SOCK_NONBLOCK;
    return descriptor;
}

int socket(int family, int type, int) {
    if (family != AF_INET) return failure(EAFNOSUPPORT);
    if ((type & ~TYPE_FLAGS) != SOCK_STREAM) return failure(EPROTONOSUPPORT);
    return attach(add_socket(own_host()), type);
}

int socketpair(int, int type, int, int ends[2]) {
    if ((type & ~TYPE_FLAGS) != SOCK_STREAM) return failure(EPROTONOSUPPORT);
    Socket *pair[] = {add_socket(own_host()), add_socket(own_host())};
    for (int i = 0; i < 2; i++) {
        pair[i]->state = SOCKET_CONNECTED;
        pair[i]->is_local = true;
        pair[i]->peer = pair[1 - i];
        ends[i] = attach(pair[i], type);
        if (ends[i] < 0) fail("a process has no descriptors left");
    }
    return 0;
}

/// glibc would ask the machine's resolver, by calls that no library can replace.
int getaddrinfo(const char *, const char *, const struct addrinfo *, struct addrinfo **) {
    return EAI_NONAME;
}

static int host_of(uint32_t ip) {
    if (ip == INADDR_ANY || ip == INADDR_LOOPBACK) return own_host();
    return ip - FIRST_HOST_IP < MAX_HOSTS ? (int)(ip - FIRST_HOST_IP) : NO_HOST;
}

static Address address_in(const struct sockaddr_in *given) {
    return (Address){ntohl(given->sin_addr.s_addr), ntohs(given->sin_port)};
}

static int tell_address(Address address, struct sockaddr *place, socklen_t *length) {
    if (!place) return 0;
    struct sockaddr_in told = {
        .sin_family = AF_INET, .sin_port = htons(address.port), .sin_addr = {htonl(address.ip)}};
    memcpy(place, &told, *length < sizeof told ? *length : sizeof told);
    *length = sizeof told;
    return 0;
}

static uint16_t next_free_port(void) {
    for (;;) {
        uint16_t port = FIRST_EPHEMERAL_PORT + port_counts[own_host()]++ % EPHEMERAL_PORTS;
        if (!find_listener(own_host(), port)) return port;
    }
}

int bind(int descriptor, __CONST_SOCKADDR_ARG given, socklen_t) {
    Socket *socket = socket_of(descriptor);
    if (!socket) return -1;
    Address address = address_in(given.__sockaddr_in__);
    if (host_of(address.ip) != own_host()) return failure(EADDRNOTAVAIL);
    if (find_listener(own_host(), address.port)) return failure(EADDRINUSE);
    socket->address = (Address){address.ip, address.port ?: next_free_port()};
    return 0;
}

int listen(int descriptor, int) {
    Socket *socket = socket_of(descriptor);
    if (!socket) return -1;
    if (socket->state == SOCKET_LISTENING) return 0;
    if (socket->state != SOCKET_NEW || socket->address.port == 0) return failure(EINVAL);
    if (find_listener(own_host(), socket->address.port)) return failure(EADDRINUSE);
    socket->state = SOCKET_LISTENING;
    return 0;
}

static Nanos deadline_of(Nanos timeout) {
    return timeout == 0 ? NEVER : now() + timeout;
}

int accept4(int descriptor, __SOCKADDR_ARG peer, socklen_t *length, int flags) {
    step();
    Socket *listener = socket_of(descriptor);
    if (!listener) return -1;
    if (listener->state != SOCKET_LISTENING) return failure(EINVAL);
    Nanos until = deadline_of(listener->options.receive_timeout);
    while (!listener->next_pending) {
        if (await_resource(listener->resource, until) != 0) return failure(EAGAIN);
    }
    Socket *socket = listener->next_pending;
    listener->next_pending = socket->next_pending;
    socket->next_pending = nullptr;
    tell_address(socket->peer_address, peer.__sockaddr__, length);
    return attach(socket, flags);
}

int accept(int descriptor, __SOCKADDR_ARG peer, socklen_t *length) {
    return accept4(descriptor, peer, length, 0);
}

int take_error(Socket *socket) {
    int error = socket->error;
    socket->error = 0;
    return error;
}

int connect(int descriptor, __CONST_SOCKADDR_ARG given, socklen_t) {
    step();
    Socket *socket = socket_of(descriptor);
    if (!socket) return -1;
    if (socket->state != SOCKET_NEW) return failure(EISCONN);
    socket->peer_address = address_in(given.__sockaddr_in__);
    int peer_host = host_of(socket->peer_address.ip);
    if (peer_host == NO_HOST) return failure(ECONNREFUSED);
    socket->peer_host = peer_host;
    socket->address.ip = socket->address.ip ?: FIRST_HOST_IP + own_host();
    socket->address.port = socket->address.port ?: next_free_port();
    note("connect", peer_host, socket->peer_address.port);
    start_connection(socket);
    while (socket->state == SOCKET_CONNECTING) {
        if (await_resource(socket->resource, NEVER) != 0) return failure(EINPROGRESS);
    }
    return socket->error ? failure(take_error(socket)) : 0;
}

int getsockname(int descriptor, __SOCKADDR_ARG place, socklen_t *length) {
    const Socket *socket = socket_of(descriptor);
    return socket ? tell_address(socket->address, place.__sockaddr__, length) : -1;
}

int getpeername(int descriptor, __SOCKADDR_ARG place, socklen_t *length) {
    const Socket *socket = socket_of(descriptor);
    if (!socket) return -1;
    if (socket->state != SOCKET_CONNECTED) return failure(ENOTCONN);
    return tell_address(socket->peer_address, place.__sockaddr__, length);
}

int shutdown(int descriptor, int direction) {
    step();
    Socket *socket = socket_of(descriptor);
    if (!socket) return -1;
    if (socket->state != SOCKET_CONNECTED) return failure(ENOTCONN);
    if (direction != SHUT_RD) send_fin(socket);
    if (direction != SHUT_WR) socket->has_received_fin = true;
    notify(socket->resource, EPOLLIN | EPOLLOUT);
    return 0;
}

static bool may_wait(Resource *resource, int flags, Nanos until) {
    return !(flags & MSG_DONTWAIT) && await_resource(resource, until) == 0;
}

ssize_t socket_read(Resource *resource, const struct iovec *parts, int count, int flags) {
    step();
    Socket *socket = resource->socket;
    Nanos until = deadline_of(socket->options.receive_timeout);
    while (socket->arrived_bytes == 0) {
        if (socket->has_received_fin) return 0;
        if (socket->state == SOCKET_BROKEN) return socket->error ? failure(take_error(socket)) : 0;
        if (socket->state < SOCKET_CONNECTING) return failure(ENOTCONN);
        if (!may_wait(resource, flags, until)) return failure(EAGAIN);
    }
    size_t length = peek_bytes(socket, parts, count);
    if (!(flags & MSG_PEEK)) consume_bytes(socket, length);
    return (ssize_t)length;
}

ssize_t socket_write(Resource *resource, const struct iovec *parts, int count, int flags) {
    step();
    Socket *socket = resource->socket;
    Nanos until = deadline_of(socket->options.send_timeout);
    size_t length = 0;
    for (int i = 0; i < count; i++) length += parts[i].iov_len;
    size_t sent = 0;
    do {
        if (socket->state == SOCKET_CONNECTED && !socket->has_sent_fin) {
            sent += send_bytes(socket, parts, count, sent);
            if (sent == length) return (ssize_t)sent;
        } else if (socket->state != SOCKET_CONNECTING) {
            return sent > 0 ? (ssize_t)sent : failure(take_error(socket) ?: EPIPE);
        }
    } while (may_wait(resource, flags, until));
    return sent > 0 ? (ssize_t)sent : failure(EAGAIN);
}

ssize_t recvmsg(int descriptor, struct msghdr *message, int flags) {
    const Socket *socket = socket_of(descriptor);
    if (!socket) return -1;
    message->msg_namelen = 0;
    message->msg_controllen = 0;
    message->msg_flags = 0;
    return socket_read(socket->resource, message->msg_iov, (int)message->msg_iovlen, flags);
}

ssize_t sendmsg(int descriptor, const struct msghdr *message, int flags) {
    const Socket *socket = socket_of(descriptor);
    if (!socket) return -1;
    return socket_write(socket->resource, message->msg_iov, (int)message->msg_iovlen, flags);
}

ssize_t recv(int descriptor, void *bytes, size_t length, int flags) {
    struct iovec part = {bytes, length};
    return recvmsg(descriptor, &(struct msghdr){.msg_iov = &part, .msg_iovlen = 1}, flags);
}

ssize_t send(int descriptor, const void *bytes, size_t length, int flags) {
    struct iovec part = {(void *)bytes, length};
    return sendmsg(descriptor, &(struct msghdr){.msg_iov = &part, .msg_iovlen = 1}, flags);
}

ssize_t recvfrom(int descriptor, void *bytes, size_t length, int flags, __SOCKADDR_ARG,
                 socklen_t *address_length) {
    if (address_length) *address_length = 0;
    return recv(descriptor, bytes, length, flags);
}

ssize_t sendto(int descriptor, const void *bytes, size_t length, int flags, __CONST_SOCKADDR_ARG,
               socklen_t) {
    return send(descriptor, bytes, length, flags);
}
