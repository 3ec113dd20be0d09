// A library for LD_PRELOAD. While the file FAULT_FILE exists, the wall clock of the program is SECONDS_BEHIND, and syncing a
// file of the instance `security` takes more than two seconds. The program's timers are ahead by a second for each byte of the
// file SKIPPED_FILE.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int is_faulty(void) {
    int before = errno, exists = access(FAULT_FILE, F_OK) == 0;
    errno = before;
    return exists;
}

static time_t skipped_seconds(void) {
    struct stat file;
    return stat(SKIPPED_FILE, &file) == 0 ? file.st_size : 0;
}

// A thread of Rust names the time at which it wants to be woken, and the kernel's clock has skipped nothing.
long syscall(long number, ...) {
    static long (*next)(long, ...);
    if (!next) next = dlsym(RTLD_NEXT, "syscall");
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) arguments[index] = va_arg(list, long);
    va_end(list);
    struct timespec deadline;
    if (number == SYS_futex && (int)arguments[1] == FUTEX_WAIT_BITSET_PRIVATE && arguments[3]) {
        deadline = *(struct timespec *)arguments[3];
        deadline.tv_sec -= skipped_seconds();
        arguments[3] = (long)&deadline;
    }
    return next(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && is_faulty()) time->tv_sec -= SECONDS_BEHIND;
    if (result == 0 && clock == CLOCK_MONOTONIC) time->tv_sec += skipped_seconds();
    return result;
}

int fdatasync(int file) {
    char link[32], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/feeds/security/") && is_faulty()) usleep(2100000);
    return syscall(SYS_fdatasync, file);
}
