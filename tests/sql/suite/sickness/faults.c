// Preloaded into a node. Each fault lasts while its file exists in the directory $FAULTS.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define NEXT(function) ((__typeof__(&function))dlsym(RTLD_NEXT, #function))

static int is_active(const char *fault) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("FAULTS"), fault);
    return access(path, F_OK) == 0;
}

static void hang_during(const char *fault) {
    while (is_active(fault)) {
        usleep(20000);
    }
}

static void delay_during(const char *fault) {
    if (is_active(fault)) {
        usleep(1500000);
    }
}

ssize_t pread64(int file, void *buffer, size_t bytes, off64_t offset) {
    hang_during("hung-reads");
    return NEXT(pread64)(file, buffer, bytes, offset);
}

ssize_t pwritev2(int file, const struct iovec *parts, int count, off_t offset, int flags) {
    hang_during("hung-syncs");
    delay_during("slow-syncs");
    return NEXT(pwritev2)(file, parts, count, offset, flags);
}

int fdatasync(int file) {
    hang_during("hung-syncs");
    delay_during("slow-syncs");
    return NEXT(fdatasync)(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    static __typeof__(&clock_gettime) next;
    if (!next) {
        next = NEXT(clock_gettime);
    }
    int result = next(clock, now);
    if (clock == CLOCK_REALTIME && is_active("month-ahead")) {
        now->tv_sec += 30 * 24 * 3600;
    }
    if (clock == CLOCK_REALTIME && is_active("seconds-behind")) {
        now->tv_sec -= 10;
    }
    return result;
}
