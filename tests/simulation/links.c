// The links between the hosts, as the driver sets them. Each has one direction.

#include "network.h"

constexpr Nanos LEAST_LATENCY = 50 * MICROSECOND;
constexpr Nanos MOST_LATENCY = 300 * MICROSECOND;

typedef enum { LINK_OPEN, LINK_HELD, LINK_REFUSED } LinkState;

typedef struct {
    LinkState state;
    bool has_own_latency;
    Nanos least_latency;
    Nanos most_latency;
} Link;

static Link (*links)[MAX_HOSTS];

bool is_held(int from, int to) {
    return links[from][to].state == LINK_HELD;
}

bool is_refused(int from, int to) {
    return links[from][to].state == LINK_REFUSED;
}

Nanos draw_latency(int from, int to) {
    const Link *link = &links[from][to];
    if (!link->has_own_latency) return draw_between(DRAW_NETWORK, LEAST_LATENCY, MOST_LATENCY);
    return draw_between(DRAW_NETWORK, link->least_latency, link->most_latency);
}

static LinkState state_in(const Command *command) {
    if (is_word(command, 3, "open")) return LINK_OPEN;
    if (is_word(command, 3, "hold")) return LINK_HELD;
    if (is_word(command, 3, "refuse")) return LINK_REFUSED;
    fail("a link cannot be %s", command->words[3]);
}

/// `link FROM TO open|hold|refuse`.
static void set_link(const Command *command) {
    int from = host_at(command, 1);
    int to = host_at(command, 2);
    bool was_held = is_held(from, to);
    links[from][to].state = state_in(command);
    if (is_refused(from, to)) reset_connections(from, to);
    if (was_held && !is_held(from, to)) resume_link(from, to);
}

/// `latency FROM TO LEAST_MICROS MOST_MICROS`.
static void set_latency(const Command *command) {
    Link *link = &links[host_at(command, 1)][host_at(command, 2)];
    int64_t least = number_at(command, 3);
    int64_t most = number_at(command, 4);
    if (least < 0 || most < least) fail("no latency is from %ld to %ld", least, most);
    link->has_own_latency = true;
    link->least_latency = least * MICROSECOND;
    link->most_latency = most * MICROSECOND;
}

/// `reset HOST`.
static void reset_host(const Command *command) {
    int host = host_at(command, 1);
    for (int other = 0; other < MAX_HOSTS; other++) reset_connections(host, other);
}

[[gnu::constructor(PREPARATION)]] static void prepare(void) {
    links = share(MAX_HOSTS * sizeof *links);
    add_command("link", set_link);
    add_command("latency", set_latency);
    add_command("reset", reset_host);
}
