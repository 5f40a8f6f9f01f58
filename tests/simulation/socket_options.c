// The options of sockets. Those that only tune Linux's TCP are accepted, and have no effect.

#include "network.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>

static Nanos timeout_in(const struct timeval *timeout) {
    bool is_endless = (Nanos)timeout->tv_sec > INT64_MAX / SECOND;
    return is_endless ? 0 : timeout->tv_sec * SECOND + timeout->tv_usec * MICROSECOND;
}

static void set_socket_option(SocketOptions *options, int name, const void *value) {
    const struct linger *linger = value;
    if (name == SO_RCVTIMEO) options->receive_timeout = timeout_in(value);
    if (name == SO_SNDTIMEO) options->send_timeout = timeout_in(value);
    if (name == SO_KEEPALIVE) options->keeps_alive = *(const int *)value;
    if (name == SO_LINGER) options->resets_on_close = linger->l_onoff && linger->l_linger == 0;
}

static void set_tcp_option(SocketOptions *options, int name, const int *value) {
    if (name == TCP_USER_TIMEOUT) options->user_timeout = (unsigned)*value * MILLISECOND;
    if (name == TCP_KEEPIDLE) options->keepalive_idle = *value * SECOND;
    if (name == TCP_KEEPINTVL) options->keepalive_interval = *value * SECOND;
    if (name == TCP_KEEPCNT) options->keepalive_probes = *value;
}

int setsockopt(int descriptor, int level, int name, const void *value, socklen_t) {
    Socket *socket = socket_of(descriptor);
    if (!socket) return -1;
    if (level == SOL_SOCKET) set_socket_option(&socket->options, name, value);
    if (level == IPPROTO_TCP) set_tcp_option(&socket->options, name, value);
    return 0;
}

int getsockopt(int descriptor, int level, int name, void *value, socklen_t *length) {
    Socket *socket = socket_of(descriptor);
    if (!socket) return -1;
    if (level != SOL_SOCKET || name != SO_ERROR) return failure(ENOPROTOOPT);
    int error = take_error(socket);
    memcpy(value, &error, sizeof error);
    *length = sizeof error;
    return 0;
}
