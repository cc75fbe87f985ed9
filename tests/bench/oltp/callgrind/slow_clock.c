// A preloaded library that slows the monotonic clock down as much as Callgrind slows a program. A server then takes its
// usual paths, which depend on the time that a call has taken, and its timers fire as often per call as usual.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>

enum { FACTOR = 200, NANOS = 1000000000, LONGEST_WAIT_MS = 1000000 };

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static int (*real_epoll_wait)(int, struct epoll_event *, int, int);
static long (*real_syscall)(long, ...);
static int64_t start;

static int64_t to_nanos(const struct timespec *time) { return (int64_t)time->tv_sec * NANOS + time->tv_nsec; }

static struct timespec from_nanos(int64_t nanos) { return (struct timespec){nanos / NANOS, nanos % NANOS}; }

__attribute__((constructor)) static void initialize(void) {
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_epoll_wait = dlsym(RTLD_NEXT, "epoll_wait");
    real_syscall = dlsym(RTLD_NEXT, "syscall");
    struct timespec now;
    real_clock_gettime(CLOCK_MONOTONIC, &now);
    start = to_nanos(&now);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = real_clock_gettime(clock, time);
    if (result == 0 && clock == CLOCK_MONOTONIC) *time = from_nanos(start + (to_nanos(time) - start) / FACTOR);
    return result;
}

int epoll_wait(int poller, struct epoll_event *events, int count, int timeout_ms) {
    if (timeout_ms > 0) timeout_ms = (timeout_ms < LONGEST_WAIT_MS ? timeout_ms : LONGEST_WAIT_MS) * FACTOR;
    return real_epoll_wait(poller, events, count, timeout_ms);
}

// The benchmark counts the calls of this function.
__attribute__((noinline)) long wait_for_futex(long *args) {
    struct timespec *given = (struct timespec *)args[3], later;
    int64_t origin = (args[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET ? start : 0;
    if (given && given->tv_sec - origin / NANOS < LONGEST_WAIT_MS / 1000) {
        later = from_nanos(origin + (to_nanos(given) - origin) * FACTOR);
        given = &later;
    }
    return real_syscall(SYS_futex, args[0], args[1], args[2], given, args[4], args[5]);
}

long syscall(long number, ...) {
    long args[6];
    va_list list;
    va_start(list, number);
    for (int i = 0; i < 6; i++) args[i] = va_arg(list, long);
    va_end(list);
    int command = args[1] & FUTEX_CMD_MASK;
    if (number == SYS_futex && (command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET)) return wait_for_futex(args);
    return real_syscall(number, args[0], args[1], args[2], args[3], args[4], args[5]);
}
