// TCP between the hosts. No packet reaches the kernel.

#pragma once

#include "resources.h"

constexpr int MAX_SEGMENTS = 32;
constexpr size_t MAX_WINDOW_BYTES = 256 << 10;

typedef enum {
    SOCKET_FREE,
    SOCKET_NEW,
    SOCKET_LISTENING,
    /// Both ends of a connection have this state until the handshake reaches them.
    SOCKET_CONNECTING,
    SOCKET_CONNECTED,
    /// The connection was refused, was reset or has timed out.
    SOCKET_BROKEN,
} SocketState;

typedef enum { SEGMENT_SYN, SEGMENT_SYN_ACK, SEGMENT_DATA, SEGMENT_FIN, SEGMENT_RESET } SegmentKind;

typedef struct {
    SegmentKind kind;
    uint32_t bytes;
    Nanos arrival;
} Segment;

/// An IPv4 address and a port, in the machine's byte order.
typedef struct {
    uint32_t ip;
    uint16_t port;
} Address;

/// What `setsockopt` has set. Zero stands for Linux's default.
typedef struct {
    Nanos receive_timeout;
    Nanos send_timeout;
    Nanos user_timeout;
    Nanos keepalive_idle;
    Nanos keepalive_interval;
    int keepalive_probes;
    bool keeps_alive;
    bool resets_on_close;
} SocketOptions;

/// One end of a connection. It holds what is on its way to it, so the sender can vanish.
struct Socket {
    SocketState state;
    /// Null until the connection is accepted.
    Resource *resource;
    /// Null once the other end is gone.
    Socket *peer;
    int host;
    int peer_host;
    Address address;
    Address peer_address;
    /// It comes from `socketpair`, and no fault of the network reaches it.
    bool is_local;
    /// The next call reports this, once.
    int error;
    bool has_sent_fin;
    bool has_received_fin;
    bool awaits_reset;
    /// A write found the peer's window full.
    bool awaits_window;
    /// When the connection last made progress, or had no need to.
    Nanos last_progress;
    /// Links a listener and the connections that wait to be accepted, the oldest first.
    Socket *next_pending;
    SocketOptions options;
    int first_segment;
    int segment_count;
    Segment segments[MAX_SEGMENTS];
    /// The socket's ring has `arrived_bytes` from `first_byte` on, and then those in flight.
    size_t first_byte;
    size_t arrived_bytes;
    size_t flying_bytes;
};

#pragma GCC visibility push(hidden)

// sockets.c

/// Sets `errno` and returns null if the descriptor is no socket.
Socket *socket_of(int descriptor);
/// Returns the pending error, or 0, and clears it.
int take_error(Socket *socket);

// links.c

bool is_held(int from, int to);
bool is_refused(int from, int to);
Nanos draw_latency(int from, int to);

// network.c

Socket *add_socket(int host);
void close_socket(Socket *socket);
Socket *find_listener(int host, uint16_t port);
/// Begins the handshake with `peer_host` and `peer_address`.
void start_connection(Socket *socket);
/// Sends what the peer's window takes of the bytes after `skipped`, and returns their number.
size_t send_bytes(Socket *socket, const struct iovec *parts, int count, size_t skipped);
void send_fin(Socket *socket);
/// Copies bytes that have arrived, and returns their number.
size_t peek_bytes(const Socket *socket, const struct iovec *parts, int count);
void consume_bytes(Socket *socket, size_t length);
/// As epoll reports them.
uint32_t socket_events(const Socket *socket);
/// Delivers the segments that are due, and returns the time of the next.
Nanos deliver_segments(void);
/// Lets the segments go on that have waited for this link.
void resume_link(int from, int to);
/// Resets the connections between two hosts at both ends, whatever their links are.
void reset_connections(int host, int other);

#pragma GCC visibility pop
