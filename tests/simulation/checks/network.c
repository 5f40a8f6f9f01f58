// Checks the simulated network and clocks. It runs under the library, as the driver of a run.
//
// A child on host 1 sends back what it receives. A fault without effect would let all seeds pass.

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <time.h>

#include "check.h"

constexpr uint16_t PORT = 2379;
constexpr uint32_t HOST_1 = 0x7f'00'00'0b;
/// Longer than any retransmission waits.
constexpr int PATIENCE_MILLIS = 5000;
constexpr ssize_t MAX_WINDOW_BYTES = 256 << 10;

static pid_t echoer;

static struct sockaddr_in address_of(uint32_t ip, uint16_t port) {
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(ip)}};
}

[[noreturn]] static void echo(void) {
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    REQUIRE(listener >= 0);
    struct sockaddr_in address = address_of(HOST_1, PORT);
    REQUIRE(bind(listener, (struct sockaddr *)&address, sizeof address) == 0);
    REQUIRE(listen(listener, 1) == 0);
    for (;;) {
        int connection = accept(listener, nullptr, nullptr);
        char bytes[1000];
        for (ssize_t length; (length = read(connection, bytes, sizeof bytes)) > 0;) {
            if (write(connection, bytes, length) != length) break;
        }
        close(connection);
    }
}

static int connect_to(uint32_t ip, uint16_t port) {
    int connection = socket(AF_INET, SOCK_STREAM, 0);
    REQUIRE(connection >= 0);
    struct sockaddr_in address = address_of(ip, port);
    if (connect(connection, (struct sockaddr *)&address, sizeof address) == 0) return connection;
    REQUIRE(errno == ECONNREFUSED);
    close(connection);
    return -1;
}

static long millis_on(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return (time.tv_sec * 1000) + (time.tv_nsec / 1'000'000);
}

static bool becomes_readable(int connection) {
    return poll(&(struct pollfd){.fd = connection, .events = POLLIN}, 1, PATIENCE_MILLIS) == 1;
}

static bool gets_answer(int connection) {
    char byte;
    return becomes_readable(connection) && read(connection, &byte, 1) == 1 && byte == 'x';
}

static void ask(int connection) {
    REQUIRE(write(connection, "x", 1) == 1);
}

static void a_held_link_delays_bytes(int connection) {
    control("link 1 0 hold");
    ask(connection);
    REQUIRE(!gets_answer(connection));
    control("link 1 0 open");
    REQUIRE(gets_answer(connection));
}

static void a_held_connection_times_out(int connection) {
    int timeout_millis = PATIENCE_MILLIS * 3 / 2;
    setsockopt(connection, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_millis, sizeof timeout_millis);
    control("link 0 1 hold");
    ask(connection);
    REQUIRE(!becomes_readable(connection));
    REQUIRE(becomes_readable(connection));
    REQUIRE(!gets_answer(connection) && errno == ETIMEDOUT);
    control("link 0 1 open");
}

static void a_refusing_link_resets_and_refuses(int connection) {
    control("link 0 1 refuse");
    REQUIRE(!gets_answer(connection) && errno == ECONNRESET);
    REQUIRE(connect_to(HOST_1, PORT) < 0);
    control("link 0 1 open");
}

static void a_paused_process_does_not_answer(int connection) {
    REQUIRE(kill(echoer, SIGSTOP) == 0);
    ask(connection);
    REQUIRE(!gets_answer(connection));
    REQUIRE(kill(echoer, SIGCONT) == 0);
    REQUIRE(gets_answer(connection));
}

static void a_full_window_pushes_back_and_loses_nothing(int connection) {
    static uint32_t numbers[MAX_WINDOW_BYTES];
    static uint32_t answers[MAX_WINDOW_BYTES];
    for (uint32_t i = 0; i < MAX_WINDOW_BYTES; i++) numbers[i] = i;
    ssize_t sent = 0;
    struct pollfd writable = {.fd = connection, .events = POLLOUT};
    while (poll(&writable, 1, PATIENCE_MILLIS) == 1) {
        sent += send(connection, (char *)numbers + sent, sizeof numbers - sent, MSG_DONTWAIT);
        REQUIRE(sent < 3 * MAX_WINDOW_BYTES);
    }
    REQUIRE(sent > 0 && shutdown(connection, SHUT_WR) == 0);
    ssize_t received = 0;
    for (ssize_t length; (length = read(connection, (char *)answers + received, sent)) > 0;) {
        received += length;
    }
    REQUIRE(received == sent && memcmp(numbers, answers, sent) == 0);
}

static void latency_is_measured_by_a_clock_that_drifts(int connection) {
    control("latency 0 1 1000000 1000000\nclock 0 rate 100000");
    long start = millis_on(CLOCK_MONOTONIC);
    ask(connection);
    REQUIRE(gets_answer(connection));
    REQUIRE(labs(millis_on(CLOCK_MONOTONIC) - start - 1100) <= 1);
    control("latency 0 1 100 100\nclock 0 rate 0");
}

static void a_killed_process_closes_its_sockets(int connection) {
    int status = 0;
    REQUIRE(kill(echoer, SIGKILL) == 0 && waitpid(echoer, &status, 0) == echoer);
    REQUIRE(WTERMSIG(status) == SIGKILL);
    REQUIRE(read(connection, &status, 1) == 0);
    REQUIRE(connect_to(HOST_1, PORT) < 0);
}

static void only_the_wall_clock_jumps(void) {
    long distance = millis_on(CLOCK_REALTIME) - millis_on(CLOCK_MONOTONIC);
    control("clock 0 offset -60");
    REQUIRE(labs(millis_on(CLOCK_REALTIME) - millis_on(CLOCK_MONOTONIC) - distance + 60'000) <= 1);
}

static void (*const CASES[])(int connection) = {
    a_held_link_delays_bytes,
    a_held_connection_times_out,
    a_refusing_link_resets_and_refuses,
    a_paused_process_does_not_answer,
    a_full_window_pushes_back_and_loses_nothing,
    latency_is_measured_by_a_clock_that_drifts,
    a_killed_process_closes_its_sockets,
};

int main(int count, char **arguments) {
    if (count > 1) echo();
    char *words[] = {arguments[0], "echo", nullptr};
    char *variables[] = {"SIMULATION_HOST=1", nullptr};
    REQUIRE(posix_spawn(&echoer, arguments[0], nullptr, nullptr, words, variables) == 0);
    sleep(1);
    REQUIRE(connect_to(HOST_1, PORT + 1) < 0);
    for (size_t number = 0; number < sizeof CASES / sizeof *CASES; number++) {
        int connection = connect_to(HOST_1, PORT);
        ask(connection);
        REQUIRE(gets_answer(connection));
        CASES[number](connection);
        close(connection);
    }
    only_the_wall_clock_jumps();
    return EXIT_SUCCESS;
}
