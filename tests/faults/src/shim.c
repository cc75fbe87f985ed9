/* Loaded before a process's own libraries: its disk and its clock do what a mapped file of eight-byte numbers says.
 * The order of the numbers is the one of `Dial` in shim.rs. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

struct dials {
    int64_t clock_ms;   /* added to the time of day */
    int64_t sync_errno; /* what a failing sync says */
    int64_t sync_fails; /* how many syncs still fail */
    int64_t sync_ms;    /* how long a sync takes at least */
    int64_t write_errno; /* what every write to a file says, if anything */
    int64_t write_rate;  /* kilobytes that are written to files in a second, if limited */
    int64_t devices[2];  /* the file systems to which the next two apply */
    int64_t hung;        /* the kinds of calls that block until this changes */
    int64_t read_errno;  /* the error of every read, if any */
};

/* The bits of `hung`, as in `Io` of shim.rs. */
enum { READS = 1, WRITES = 2, SYNCS = 4 };

static volatile struct dials *dials;
static int (*real_clock_gettime)(clockid_t, struct timespec *);
static int (*real_fsync)(int);
static int (*real_fdatasync)(int);
static ssize_t (*real_write)(int, const void *, size_t);
static ssize_t (*real_writev)(int, const struct iovec *, int);
static ssize_t (*real_pwrite)(int, const void *, size_t, off_t);

__attribute__((constructor)) static void begin(void) {
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    real_write = dlsym(RTLD_NEXT, "write");
    real_writev = dlsym(RTLD_NEXT, "writev");
    real_pwrite = dlsym(RTLD_NEXT, "pwrite64");
    const char *path = getenv("ANNALS_FAULTS_DIALS");
    int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (file < 0) return;
    void *mapped = mmap(NULL, sizeof(struct dials), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    if (mapped != MAP_FAILED) dials = mapped;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = real_clock_gettime ? real_clock_gettime(clock, time) : syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && dials && clock == CLOCK_REALTIME) {
        int64_t nanos = time->tv_nsec + dials->clock_ms % 1000 * 1000000;
        time->tv_sec += dials->clock_ms / 1000 + (nanos >= 1000000000) - (nanos < 0);
        time->tv_nsec = (nanos + 1000000000) % 1000000000;
    }
    return result;
}

static int is_on_faulty_device(int file) {
    struct stat what;
    return !fstat(file, &what) && (what.st_dev == dials->devices[0] || what.st_dev == dials->devices[1]);
}

static void block_while_hung(int file, int kind) {
    while (dials && dials->hung & kind && is_on_faulty_device(file)) usleep(20000);
}

static int read_fails(int file) {
    block_while_hung(file, READS);
    int error = dials ? dials->read_errno : 0;
    if (!error || !is_on_faulty_device(file)) return 0;
    errno = error;
    return 1;
}

ssize_t read(int file, void *to, size_t bytes) { return read_fails(file) ? -1 : syscall(SYS_read, file, to, bytes); }

ssize_t pread64(int file, void *to, size_t bytes, off_t at) {
    return read_fails(file) ? -1 : syscall(SYS_pread64, file, to, bytes, at);
}

static int synced(int file, int (*real)(int)) {
    if (!dials) return real(file);
    block_while_hung(file, SYNCS);
    if (dials->sync_ms > 0) usleep(dials->sync_ms * 1000);
    if (dials->sync_fails > 0) {
        dials->sync_fails--;
        errno = dials->sync_errno;
        return -1;
    }
    return real(file);
}

int fsync(int file) { return synced(file, real_fsync); }
int fdatasync(int file) { return synced(file, real_fdatasync); }

/* Whether a write of so many bytes fails; takes its time if not. Streams of the process and sockets are no files. */
static int refused(int file, size_t bytes) {
    struct stat what;
    block_while_hung(file, WRITES);
    if (!dials || file < 3 || (!dials->write_errno && !dials->write_rate)) return 0;
    if (fstat(file, &what) || !S_ISREG(what.st_mode)) return 0;
    if (dials->write_errno) {
        errno = dials->write_errno;
        return 1;
    }
    usleep(bytes * 1000 / dials->write_rate);
    return 0;
}

ssize_t write(int file, const void *from, size_t bytes) {
    return refused(file, bytes) ? -1 : real_write(file, from, bytes);
}

ssize_t writev(int file, const struct iovec *parts, int count) {
    size_t bytes = 0;
    for (int at = 0; at < count; at++) bytes += parts[at].iov_len;
    return refused(file, bytes) ? -1 : real_writev(file, parts, count);
}

ssize_t pwrite64(int file, const void *from, size_t bytes, off_t at) {
    return refused(file, bytes) ? -1 : real_pwrite(file, from, bytes, at);
}
