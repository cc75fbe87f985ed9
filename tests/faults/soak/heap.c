// A preloaded library that appends the bytes in use by malloc to the file $HEAP_FILE, once per second. Needs glibc 2.33.

#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static void *sample(void *path) {
    int file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    for (;; sleep(1)) {
        struct mallinfo2 heap = mallinfo2();
        dprintf(file, "%zu\n", heap.uordblks + heap.hblkhd);
    }
    return NULL;
}

__attribute__((constructor)) static void start(void) {
    pthread_t thread;
    char *path = getenv("HEAP_FILE");
    if (path) pthread_create(&thread, NULL, sample, path);
}
