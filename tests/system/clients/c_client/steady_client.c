/* A C client for support/steady_clients.py, which describes what it does and prints.  Arguments: NAME HOST:PORT. */
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

enum { SESSION_MS = 30000, WRITES_IN_FLIGHT = 4, PAUSE_US = 20000 };

static const char *name;
static char path[64];
static sem_t connected, answered, changed;
static atomic_int is_signalled = 1, has_failed;

static void on_event(zhandle_t *zk, int type, int state, const char *at, void *context) {
    (void)zk, (void)context;
    if (type == ZOO_SESSION_EVENT) {
        printf("%s state %s\n", name, state == ZOO_CONNECTED_STATE ? "CONNECTED" : state == ZOO_EXPIRED_SESSION_STATE ? "LOST" : "SUSPENDED");
        sem_post(&connected);
    } else if (strcmp(at, path) == 0) {
        sem_post(&changed);
    } else {
        is_signalled = 1;
    }
}

static void on_written(int code, const struct Stat *stat, const void *number) {
    if (code == ZOK) {
        printf("%s written %ld %d\n", name, (long)(intptr_t)number, stat->version);
    } else {
        printf("%s failed %ld %d\n", name, (long)(intptr_t)number, code);
        has_failed = 1;
    }
    sem_post(&answered);
}

/* Reads the signal if it has changed, and the client's own znode, each with a watch. */
static int read_both(zhandle_t *zk) {
    char data[32];
    int length = sizeof data, code;
    struct Stat stat;
    if (atomic_exchange(&is_signalled, 0)) {
        if ((code = zoo_get(zk, "/signal", 1, data, &length, NULL)) != ZOK) return code;
        printf("%s signal %.*s\n", name, length, data);
    }
    while (sem_trywait(&changed) == 0) continue;
    if ((code = zoo_exists(zk, path, 1, &stat)) == ZOK) printf("%s read %d\n", name, stat.version);
    return code;
}

static void *work(void *zk) {
    sem_wait(&connected);
    for (intptr_t number = 0;; usleep(PAUSE_US)) {
        int code = read_both(zk);
        if (code != ZOK) {
            printf("%s unread %d\n", name, code);
            is_signalled = 1;
            continue;
        }
        has_failed = 0;
        for (int i = 0; i < WRITES_IN_FLIGHT; i++, number++) {
            code = zoo_aset(zk, path, "c", 1, -1, on_written, (void *)number);
            if (code != ZOK) on_written(code, NULL, (void *)number);
        }
        for (int i = 0; i < WRITES_IN_FLIGHT; i++) sem_wait(&answered);
        if (!has_failed) sem_wait(&changed);
    }
    return NULL;
}

int main(int count, char **arguments) {
    if (count != 3) return 2;
    name = arguments[1];
    snprintf(path, sizeof path, "/%s", name);
    setvbuf(stdout, NULL, _IOLBF, 0);
    zoo_set_debug_level(0);
    sem_init(&connected, 0, 0);
    sem_init(&answered, 0, 0);
    sem_init(&changed, 0, 0);
    zhandle_t *zk = zookeeper_init(arguments[2], on_event, SESSION_MS, NULL, NULL, 0);
    pthread_t worker;
    if (zk == NULL || pthread_create(&worker, NULL, work, zk) != 0) return 1;
    while (getchar() != EOF) continue;
    return 0;
}
