// A library for LD_PRELOAD. While the file FAULT_FILE exists, the wall clock of the program is SECONDS_BEHIND, and syncing a
// file of the instance `security` takes more than two seconds.

#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int is_faulty(void) {
    int before = errno, exists = access(FAULT_FILE, F_OK) == 0;
    errno = before;
    return exists;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && is_faulty()) time->tv_sec -= SECONDS_BEHIND;
    return result;
}

int fdatasync(int file) {
    char link[32], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/feeds/security/") && is_faulty()) usleep(2100000);
    return syscall(SYS_fdatasync, file);
}
