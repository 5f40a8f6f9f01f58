// Connections: ordered segments with a time of arrival, which wait while their link is held.
//
// Nothing is lost on a live connection, since TCP would send it again. A read takes all that has
// arrived and a write all that fits, because tokio takes a short one for the end of an edge.

#include "network.h"

#include <string.h>
#include <sys/epoll.h>

constexpr int MAX_SOCKETS = 2048;
constexpr size_t MIN_WINDOW_BYTES = 16 << 10;
/// The window of a run is the least one, doubled fewer times than this.
constexpr int WINDOW_DOUBLINGS = 5;
static_assert(MIN_WINDOW_BYTES << (WINDOW_DOUBLINGS - 1) == MAX_WINDOW_BYTES);

/// Data leave room for a FIN and a reset.
constexpr int MAX_DATA_SEGMENTS = MAX_SEGMENTS - 2;
/// One write in so many arrives in two parts.
constexpr uint64_t WRITES_PER_SPLIT = 32;
/// When a link opens, a connection goes on only with its next retransmission.
constexpr Nanos MAX_RETRANSMISSION_DELAY = 400 * MILLISECOND;

constexpr Nanos TIMEOUT_RESOLUTION = 250 * MILLISECOND;
/// Linux's defaults.
constexpr Nanos RETRANSMISSION_TIMEOUT = 924 * SECOND;
constexpr Nanos KEEPALIVE_IDLE = 7200 * SECOND;
constexpr Nanos KEEPALIVE_INTERVAL = 75 * SECOND;
constexpr int KEEPALIVE_PROBES = 9;

constexpr uint32_t ALL_EVENTS = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLHUP;

typedef struct {
    size_t window_bytes;
    /// No socket from this index on has been used.
    int socket_limit;
    /// Invariant: it is at most the least of `due`.
    Nanos next_due;
    Nanos next_timeout_check;
    /// When each socket gets its next segment.
    Nanos due[MAX_SOCKETS];
    Socket sockets[MAX_SOCKETS];
    char rings[MAX_SOCKETS][MAX_WINDOW_BYTES];
} Network;

static Network *network;

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    network = share(sizeof *network);
}

static size_t least(size_t one, size_t other) {
    return one < other ? one : other;
}

static Segment *segment_at(Socket *socket, int index) {
    return &socket->segments[(socket->first_segment + index) % MAX_SEGMENTS];
}

static void update_due(Socket *socket) {
    bool is_waiting = !socket->is_local && is_held(socket->peer_host, socket->host);
    Nanos due = socket->segment_count == 0 || is_waiting ? NEVER : segment_at(socket, 0)->arrival;
    network->due[socket - network->sockets] = due;
    network->next_due = least(network->next_due, due);
}

/// Sends a segment from the other end to `receiver`.
static void add_segment(Socket *receiver, SegmentKind kind, size_t bytes) {
    if (receiver->state == SOCKET_BROKEN || receiver->awaits_reset) return;
    receiver->awaits_reset = kind == SEGMENT_RESET;
    if (kind == SEGMENT_DATA && receiver->segment_count == MAX_DATA_SEGMENTS) {
        segment_at(receiver, MAX_DATA_SEGMENTS - 1)->bytes += bytes;
        return;
    }
    Nanos latency = receiver->is_local ? 0 : draw_latency(receiver->peer_host, receiver->host);
    *segment_at(receiver, receiver->segment_count++) = (Segment){kind, bytes, now() + latency};
    update_due(receiver);
}

static void announce(const Socket *socket, uint32_t events) {
    if (socket->resource) notify(socket->resource, events);
}

static size_t room_of(const Socket *socket) {
    return network->window_bytes - socket->arrived_bytes - socket->flying_bytes;
}

Socket *add_socket(int host) {
    if (network->window_bytes == 0) {
        network->window_bytes = MIN_WINDOW_BYTES << draw_setting("window", WINDOW_DOUBLINGS);
    }
    int index = 0;
    while (index < MAX_SOCKETS && network->sockets[index].state != SOCKET_FREE) index++;
    if (index == MAX_SOCKETS) fail("there are more than %d sockets", MAX_SOCKETS);
    if (index == network->socket_limit) network->socket_limit++;
    network->due[index] = NEVER;
    network->sockets[index] = (Socket){.state = SOCKET_NEW, .host = host, .last_progress = now()};
    return &network->sockets[index];
}

/// Drops what is in flight to the socket, and leaves its peer alone.
static void disconnect(Socket *socket) {
    Socket *peer = socket->peer;
    if (peer) peer->peer = nullptr;
    socket->peer = nullptr;
    socket->segment_count = 0;
    socket->flying_bytes = 0;
    update_due(socket);
}

static void break_connection(Socket *socket, int error) {
    if (socket->peer) add_segment(socket->peer, SEGMENT_RESET, 0);
    disconnect(socket);
    // Nobody knows yet of the end that a listener would get.
    bool is_unknown = socket->state == SOCKET_CONNECTING && !socket->resource;
    socket->state = is_unknown ? SOCKET_FREE : SOCKET_BROKEN;
    socket->error = error;
    announce(socket, ALL_EVENTS);
}

static void receive_reset(Socket *socket) {
    int error = socket->has_received_fin ? EPIPE : ECONNRESET;
    break_connection(socket, socket->state == SOCKET_CONNECTING ? ECONNREFUSED : error);
}

void close_socket(Socket *socket) {
    for (Socket *pending = socket->next_pending; pending; pending = pending->next_pending) {
        break_connection(pending, ECONNRESET);
        pending->state = SOCKET_FREE;
    }
    if (socket->peer) {
        bool is_abrupt = socket->arrived_bytes > 0 || socket->options.resets_on_close;
        if (!is_abrupt) send_fin(socket);
        // Bytes that reach a closed socket are answered with a reset.
        if (is_abrupt || socket->flying_bytes > 0) add_segment(socket->peer, SEGMENT_RESET, 0);
    }
    disconnect(socket);
    socket->state = SOCKET_FREE;
}

Socket *find_listener(int host, uint16_t port) {
    for (int i = 0; i < network->socket_limit; i++) {
        Socket *socket = &network->sockets[i];
        bool is_there = socket->host == host && socket->address.port == port;
        if (socket->state == SOCKET_LISTENING && is_there) return socket;
    }
    return nullptr;
}

void start_connection(Socket *socket) {
    Socket *peer = add_socket(socket->peer_host);
    peer->state = SOCKET_CONNECTING;
    peer->peer = socket;
    peer->peer_host = socket->host;
    peer->address = socket->peer_address;
    peer->peer_address = socket->address;
    socket->state = SOCKET_CONNECTING;
    socket->peer = peer;
    add_segment(peer, SEGMENT_SYN, 0);
}

static void receive_syn(Socket *socket) {
    Socket *listener = find_listener(socket->host, socket->address.port);
    if (!listener || !socket->peer || is_refused(socket->peer_host, socket->host)) {
        break_connection(socket, ECONNREFUSED);
        return;
    }
    socket->state = SOCKET_CONNECTED;
    socket->options = listener->options;
    Socket *last = listener;
    while (last->next_pending) last = last->next_pending;
    last->next_pending = socket;
    announce(listener, EPOLLIN);
    add_segment(socket->peer, SEGMENT_SYN_ACK, 0);
}

/// Returns the ring's bytes from `offset` on, and lowers `length` to those before its end.
static char *ring_at(const Socket *socket, size_t offset, size_t *length) {
    size_t start = (socket->first_byte + offset) % MAX_WINDOW_BYTES;
    *length = least(*length, MAX_WINDOW_BYTES - start);
    return &network->rings[socket - network->sockets][start];
}

static size_t append_to_ring(Socket *receiver, const char *bytes, size_t length) {
    length = least(length, room_of(receiver));
    if (length > 0) note_bytes("send", bytes, length);
    for (size_t done = 0; done < length;) {
        size_t piece = length - done;
        char *place = ring_at(receiver, receiver->arrived_bytes + receiver->flying_bytes, &piece);
        memcpy(place, bytes + done, piece);
        receiver->flying_bytes += piece;
        done += piece;
    }
    return length;
}

size_t send_bytes(Socket *socket, const struct iovec *parts, int count, size_t skipped) {
    Socket *peer = socket->peer;
    size_t sent = 0;
    for (const struct iovec *part = parts; part < parts + count; part++) {
        size_t start = least(skipped, part->iov_len);
        size_t length = part->iov_len - start;
        skipped -= start;
        size_t taken = peer ? append_to_ring(peer, (char *)part->iov_base + start, length) : length;
        socket->awaits_window |= taken < length;
        sent += taken;
    }
    if (sent == 0) return 0;
    if (!peer) {
        add_segment(socket, SEGMENT_RESET, 0);
        return sent;
    }
    size_t first = draw(DRAW_NETWORK, WRITES_PER_SPLIT) == 0 ? draw(DRAW_NETWORK, sent) : 0;
    if (first > 0) add_segment(peer, SEGMENT_DATA, first);
    add_segment(peer, SEGMENT_DATA, sent - first);
    return sent;
}

void send_fin(Socket *socket) {
    if (socket->peer && !socket->has_sent_fin) add_segment(socket->peer, SEGMENT_FIN, 0);
    socket->has_sent_fin = true;
}

size_t peek_bytes(const Socket *socket, const struct iovec *parts, int count) {
    size_t copied = 0;
    for (const struct iovec *part = parts; part < parts + count; part++) {
        size_t length = least(part->iov_len, socket->arrived_bytes - copied);
        for (size_t done = 0; done < length;) {
            size_t piece = length - done;
            const char *place = ring_at(socket, copied + done, &piece);
            memcpy((char *)part->iov_base + done, place, piece);
            done += piece;
        }
        copied += length;
    }
    return copied;
}

void consume_bytes(Socket *socket, size_t length) {
    socket->arrived_bytes -= length;
    // An empty ring starts over, so that most sockets only ever touch one page.
    bool is_empty = socket->arrived_bytes + socket->flying_bytes == 0;
    socket->first_byte = is_empty ? 0 : socket->first_byte + length;
    Socket *sender = socket->peer;
    if (!sender || !sender->awaits_window) return;
    sender->last_progress = now();
    // As in Linux, a writer goes on only once a third of the window is free.
    if (room_of(socket) < network->window_bytes / 3) return;
    sender->awaits_window = false;
    announce(sender, EPOLLOUT);
}

uint32_t socket_events(const Socket *socket) {
    switch (socket->state) {
    case SOCKET_LISTENING:
        return socket->next_pending ? EPOLLIN : 0;
    case SOCKET_CONNECTING:
        return 0;
    case SOCKET_BROKEN:
        return socket->error ? ALL_EVENTS | EPOLLERR : ALL_EVENTS;
    case SOCKET_CONNECTED:
        break;
    default:
        return EPOLLOUT | EPOLLHUP;
    }
    uint32_t events = socket->arrived_bytes > 0 ? EPOLLIN : 0;
    if (!socket->awaits_window || socket->has_sent_fin) events |= EPOLLOUT;
    if (socket->has_received_fin) events |= EPOLLIN | EPOLLRDHUP;
    if (socket->has_received_fin && socket->has_sent_fin) events |= EPOLLHUP;
    return events;
}

static void deliver_first_segment(Socket *socket) {
    Segment segment = *segment_at(socket, 0);
    socket->first_segment = (socket->first_segment + 1) % MAX_SEGMENTS;
    socket->segment_count--;
    update_due(socket);
    switch (segment.kind) {
    case SEGMENT_SYN:
        receive_syn(socket);
        break;
    case SEGMENT_SYN_ACK:
        socket->state = SOCKET_CONNECTED;
        announce(socket, EPOLLOUT);
        break;
    case SEGMENT_DATA:
        socket->flying_bytes -= segment.bytes;
        socket->arrived_bytes += segment.bytes;
        announce(socket, EPOLLIN);
        break;
    case SEGMENT_FIN:
        socket->has_received_fin = true;
        announce(socket, EPOLLIN | EPOLLRDHUP);
        break;
    case SEGMENT_RESET:
        receive_reset(socket);
        break;
    }
}

/// For how long the connection may go without progress, or `NEVER` if it needs none.
static Nanos patience_of(const Socket *socket) {
    const SocketOptions *options = &socket->options;
    if (!is_held(socket->host, socket->peer_host) && !is_held(socket->peer_host, socket->host)) {
        return socket->awaits_window && options->user_timeout ? options->user_timeout : NEVER;
    }
    if (socket->awaits_reset || (socket->peer && socket->peer->segment_count > 0)) {
        return options->user_timeout ?: RETRANSMISSION_TIMEOUT;
    }
    if (!options->keeps_alive) return NEVER;
    int probes = options->user_timeout ? 1 : options->keepalive_probes ?: KEEPALIVE_PROBES;
    return (options->keepalive_idle ?: KEEPALIVE_IDLE) +
           probes * (options->keepalive_interval ?: KEEPALIVE_INTERVAL);
}

static void check_timeouts(void) {
    network->next_timeout_check = now() + TIMEOUT_RESOLUTION;
    for (int i = 0; i < network->socket_limit; i++) {
        Socket *socket = &network->sockets[i];
        if (socket->state != SOCKET_CONNECTED || socket->is_local) continue;
        Nanos patience = patience_of(socket);
        if (patience == NEVER) {
            socket->last_progress = now();
        } else if (now() - socket->last_progress > patience) {
            note("connection times out", i, 0);
            break_connection(socket, ETIMEDOUT);
        }
    }
}

Nanos deliver_segments(void) {
    Nanos time = now();
    if (time >= network->next_timeout_check) check_timeouts();
    while (network->next_due <= time) {
        network->next_due = NEVER;
        for (int i = 0; i < network->socket_limit; i++) {
            if (network->due[i] <= time) deliver_first_segment(&network->sockets[i]);
            network->next_due = least(network->next_due, network->due[i]);
        }
    }
    return network->next_due;
}

void resume_link(int from, int to) {
    for (int i = 0; i < network->socket_limit; i++) {
        Socket *socket = &network->sockets[i];
        if (socket->segment_count == 0 || socket->peer_host != from || socket->host != to) continue;
        segment_at(socket, 0)->arrival = now() + draw(DRAW_NETWORK, MAX_RETRANSMISSION_DELAY);
        update_due(socket);
    }
}

void reset_connections(int host, int other) {
    for (int i = 0; i < network->socket_limit; i++) {
        Socket *socket = &network->sockets[i];
        bool is_open = socket->state == SOCKET_CONNECTING || socket->state == SOCKET_CONNECTED;
        bool is_between = (socket->host == host && socket->peer_host == other) ||
                          (socket->host == other && socket->peer_host == host);
        if (is_open && is_between && !socket->is_local) receive_reset(socket);
    }
}
