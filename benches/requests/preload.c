// Preloaded into a broker with one core that runs under callgrind. It counts copies, slows the core's
// clock, and executes the commands of `brokers.py` when the core has nothing else to do.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/io_uring.h>
#include <poll.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <time.h>
#include <valgrind/callgrind.h>

// Roughly how much callgrind slows the code down. With the real clock, each request would use up a
// time slice, and periodic work would count for more on a busy machine.
#define SLOWDOWN 100
#define SECOND 1000000000L
// The standard input, which is a socket.
#define COMMANDS 0

// valgrind runs one thread at a time, so these need no lock.
static struct { uint64_t calls, bytes; } copied;
// Only for the core: other threads pass deadlines to the kernel, whose clock is not slow.
static __thread int64_t slow_since __attribute__((tls_model("initial-exec")));

static void *(*real_memmove)(void *, const void *, size_t);
static int (*real_clock_gettime)(clockid_t, struct timespec *);
static long (*real_syscall)(long, ...);

__attribute__((constructor)) static void find_functions(void) {
    real_memmove = dlsym(RTLD_NEXT, "memmove");
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_syscall = dlsym(RTLD_NEXT, "syscall");
}

void *memcpy(void *to, const void *from, size_t bytes) {
    copied.calls += 1;
    copied.bytes += bytes;
    return real_memmove(to, from, bytes);
}

void *memmove(void *, const void *, size_t) __attribute__((alias("memcpy")));

static int64_t nanos(const struct timespec *time) {
    return time->tv_sec * SECOND + time->tv_nsec;
}

static struct timespec from_nanos(int64_t time) {
    return (struct timespec){time / SECOND, time % SECOND};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = real_clock_gettime(clock, time);
    if (slow_since && clock == CLOCK_MONOTONIC)
        *time = from_nanos(slow_since + (nanos(time) - slow_since) / SLOWDOWN);
    return result;
}

// Responds to each command with the copies since the previous one.
static void execute_command(void) {
    char command = 0;
    struct timespec now;
    real_syscall(SYS_read, COMMANDS, &command, 1);
    switch (command) {
    case 'i':
        real_clock_gettime(CLOCK_MONOTONIC, &now);
        slow_since = nanos(&now);
        CALLGRIND_START_INSTRUMENTATION;
        break;
    case 'd':
        CALLGRIND_DUMP_STATS;
        break;
    default: // The script has ended.
        real_syscall(SYS_exit_group, 1);
    }
    real_syscall(SYS_write, COMMANDS, &copied, sizeof copied);
    copied.calls = copied.bytes = 0;
}

// valgrind runs no other thread while one sleeps in `io_uring_enter`, so sleep in `ppoll` instead.
// The arguments are named for that call.
long syscall(long number, long ring, long submit, long wait, long flags, long argument, long size) {
    if (number != SYS_io_uring_enter || !(unsigned)wait || !(flags & IORING_ENTER_EXT_ARG))
        return real_syscall(number, ring, submit, wait, flags, argument, size);
    long submitted = real_syscall(number, ring, submit, 0L, flags, argument, size);
    if (submitted < 0)
        return submitted;
    const struct timespec *timeout = (void *)((struct io_uring_getevents_arg *)argument)->ts;
    struct timespec scaled = from_nanos(timeout ? nanos(timeout) * (slow_since ? SLOWDOWN : 1) : 0);
    struct pollfd events[] = {{ring, POLLIN, 0}, {COMMANDS, POLLIN, 0}};
    if (ppoll(events, 2, timeout ? &scaled : NULL, NULL) > 0 && !events[0].revents)
        execute_command();
    return submitted;
}
