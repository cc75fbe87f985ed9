/* A bad wire between two network devices: wire A B DELAY_MS JITTER_MS LOST_PERCENT TWICE_PERCENT MAX_FRAME_BYTES
 *
 * Passes every frame on after DELAY_MS plus up to JITTER_MS, which lets frames overtake one another, and loses or
 * doubles some. Frames travel with the offloading headers of the kernel, so that they may be longer than a packet.
 * Those above MAX_FRAME_BYTES are dropped. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <linux/if_packet.h>
#include <linux/virtio_net.h>
#include <net/ethernet.h>
#include <net/if.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { LONGEST = 70000, MOST = 20000 };

struct frame {
    struct frame *next;
    int64_t due_us;
    int to;
    ssize_t bytes;
    char data[];
};

static struct frame *waiting;
static int count;

static int64_t now_us(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000ll + time.tv_nsec / 1000;
}

static int device(const char *name) {
    int on = 1, file = socket(AF_PACKET, SOCK_RAW, htons(ETH_P_ALL));
    struct sockaddr_ll address = {
        .sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ALL), .sll_ifindex = if_nametoindex(name)};
    if (file < 0 || setsockopt(file, SOL_PACKET, PACKET_VNET_HDR, &on, sizeof on) ||
        setsockopt(file, SOL_PACKET, PACKET_IGNORE_OUTGOING, &on, sizeof on) ||
        bind(file, (struct sockaddr *)&address, sizeof address)) {
        perror(name);
        exit(1);
    }
    return file;
}

static void wait_for(int to, const char *data, ssize_t bytes, int64_t due_us) {
    struct frame **at = &waiting, *frame = count < MOST ? malloc(sizeof *frame + bytes) : NULL;
    if (!frame) return; /* the queue of a device is not endless either */
    count++;
    frame->due_us = due_us, frame->to = to, frame->bytes = bytes;
    memcpy(frame->data, data, bytes);
    while (*at && (*at)->due_us <= due_us) at = &(*at)->next;
    frame->next = *at;
    *at = frame;
}

int main(int count_of, char **given) {
    static char data[LONGEST];
    if (count_of != 8) return 2;
    struct pollfd ends[2] = {{device(given[1]), POLLIN, 0}, {device(given[2]), POLLIN, 0}};
    int64_t delay_us = atoll(given[3]) * 1000, jitter_us = atoll(given[4]) * 1000 + 1;
    int lost = atoi(given[5]), twice = atoi(given[6]);
    int64_t max_bytes = atoll(given[7]) + sizeof(struct virtio_net_hdr);
    puts("ready");
    fflush(stdout);
    for (;;) {
        int64_t left_us = waiting ? waiting->due_us - now_us() : 0;
        struct timespec left = {.tv_sec = left_us / 1000000, .tv_nsec = left_us % 1000000 * 1000};
        if (!waiting || left_us > 0) ppoll(ends, 2, waiting ? &left : NULL, NULL);
        else poll(ends, 2, 0);
        for (int from = 0; from < 2; from++) {
            if (!(ends[from].revents & POLLIN)) continue;
            ssize_t bytes = recv(ends[from].fd, data, sizeof data, MSG_DONTWAIT);
            if (bytes <= 0 || bytes > max_bytes || rand() % 100 < lost) continue;
            /* What the kernel has checked on the way in is no request for the way out. */
            ((struct virtio_net_hdr *)data)->flags &= VIRTIO_NET_HDR_F_NEEDS_CSUM;
            for (int copies = 1 + (rand() % 100 < twice); copies > 0; copies--)
                wait_for(ends[!from].fd, data, bytes, now_us() + delay_us + rand() % jitter_us);
        }
        while (waiting && waiting->due_us <= now_us()) {
            struct frame *frame = waiting;
            waiting = frame->next;
            count--;
            if (send(frame->to, frame->data, frame->bytes, 0) < 0) perror("send");
            free(frame);
        }
    }
}
