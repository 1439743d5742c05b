// Adds a fault to those in crates/kontiki/tests/support/trouble.c. It lasts while a link exists in the directory $MACHINE:
//
//   hung-reads    a link to a directory: no read of a file below it ends

#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_affected(int descriptor, const char *fault) {
    char path[PATH_MAX], directory[PATH_MAX], file[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("MACHINE"), fault);
    ssize_t length = readlink(path, directory, sizeof directory);
    snprintf(path, sizeof path, "/proc/self/fd/%d", descriptor);
    return length > 0 && readlink(path, file, sizeof file) >= length && memcmp(file, directory, length) == 0;
}

ssize_t pread64(int descriptor, void *bytes, size_t length, off64_t offset) {
    while (is_affected(descriptor, "hung-reads")) {
        usleep(50000);
    }
    return syscall(SYS_pread64, descriptor, bytes, length, offset);
}
