// Gives one process a slow or full disk or a wrong date, and leaves the machine as it is. It is loaded with LD_PRELOAD.
// The trouble lasts while a file exists in the directory $MACHINE:
//
//   slow-disk     a link to a directory: each sync of a file below it takes 100 ms longer
//   throttled     each sync takes 1.2 s longer
//   slow-merges   each sync by a compaction thread of the sharded store takes 3 s longer
//   hung-disk     no sync ends
//   hung-scrub    no read of the engine's background thread ends
//   full-disk     no file can be created, or grow by a write at a position
//   clock-ahead   the date is one day ahead

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const char *in_machine(char path[PATH_MAX], const char *name) {
    snprintf(path, PATH_MAX, "%s/%s", getenv("MACHINE"), name);
    return path;
}

static int has(const char *trouble) {
    char path[PATH_MAX];
    int error = errno, result = access(in_machine(path, trouble), F_OK) == 0;
    errno = error;
    return result;
}

// Linux keeps only the first 15 characters of a thread's name.
static int is_thread(const char *name) {
    char thread[16] = "";
    prctl(PR_GET_NAME, thread);
    return strncmp(thread, name, 15) == 0;
}

ssize_t pwrite64(int descriptor, const void *bytes, size_t length, off64_t offset) {
    struct stat file;
    if (has("full-disk") && fstat(descriptor, &file) == 0 && offset + (off64_t)length > file.st_size) {
        errno = ENOSPC;
        return -1;
    }
    return syscall(SYS_pwrite64, descriptor, bytes, length, offset);
}

ssize_t pread64(int descriptor, void *bytes, size_t length, off64_t offset) {
    while (is_thread("kontiki-checkpo") && has("hung-scrub")) {
        usleep(10000);
    }
    return syscall(SYS_pread64, descriptor, bytes, length, offset);
}

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = flags & O_CREAT ? va_arg(rest, int) : 0;
    va_end(rest);
    if (flags & O_CREAT && has("full-disk") && access(path, F_OK) != 0) {
        errno = ENOSPC;
        return -1;
    }
    return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

static void delay(void) {
    if (has("throttled")) {
        usleep(1200000);
    }
    if (is_thread("kontiki-compact") && has("slow-merges")) {
        sleep(3);
    }
    while (has("hung-disk")) {
        usleep(10000);
    }
}

int fsync(int descriptor) {
    delay();
    return syscall(SYS_fsync, descriptor);
}

int fdatasync(int descriptor) {
    delay();
    char path[PATH_MAX], slow[PATH_MAX], file[PATH_MAX] = "";
    ssize_t length = readlink(in_machine(path, "slow-disk"), slow, sizeof slow);
    snprintf(path, sizeof path, "/proc/self/fd/%d", descriptor);
    if (length > 0 && readlink(path, file, sizeof file) >= length && memcmp(file, slow, length) == 0) {
        usleep(100000);
    }
    return syscall(SYS_fdatasync, descriptor);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && clock == CLOCK_REALTIME && has("clock-ahead")) {
        now->tv_sec += 24 * 60 * 60;
    }
    return result;
}
