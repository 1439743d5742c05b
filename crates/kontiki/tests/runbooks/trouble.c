// Gives one process a slow disk or a wrong date, and leaves the machine as it is. It is loaded with LD_PRELOAD.
// The trouble lasts while a file exists in the directory $MACHINE:
//
//   slow-disk     a link to a directory: each sync of a file below it takes 100 ms longer
//   clock-ahead   the date is one day ahead

#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const char *in_machine(char path[PATH_MAX], const char *name) {
    snprintf(path, PATH_MAX, "%s/%s", getenv("MACHINE"), name);
    return path;
}

int fdatasync(int descriptor) {
    char path[PATH_MAX], slow[PATH_MAX], file[PATH_MAX] = "";
    ssize_t length = readlink(in_machine(path, "slow-disk"), slow, sizeof slow);
    snprintf(path, sizeof path, "/proc/self/fd/%d", descriptor);
    if (length > 0 && readlink(path, file, sizeof file) >= length && memcmp(file, slow, length) == 0) {
        usleep(100000);
    }
    return syscall(SYS_fdatasync, descriptor);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now), error = errno;
    char path[PATH_MAX];
    if (result == 0 && clock == CLOCK_REALTIME && access(in_machine(path, "clock-ahead"), F_OK) == 0) {
        now->tv_sec += 24 * 60 * 60;
    }
    errno = error;
    return result;
}
