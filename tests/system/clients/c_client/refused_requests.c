/* A C client for clients/refused_requests.py, which describes what it does and prints.  Argument: HOST:PORT. */
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <time.h>
#include <zookeeper/zookeeper.h>

enum { SESSION_MS = 60000, WAIT_SECONDS = 30, LARGE = 500000, OVERSIZED = 2000000 };

static char data[OVERSIZED];
static sem_t connected, changed, answered;
static atomic_int disconnections, answer;

static void on_event(zhandle_t *zk, int type, int state, const char *path, void *context) {
    (void)zk, (void)path, (void)context;
    if (type != ZOO_SESSION_EVENT) sem_post(&changed);
    else if (state == ZOO_CONNECTED_STATE) sem_post(&connected);
    else disconnections++;
}

static void on_answer(int code, const void *context) {
    (void)context;
    answer = code;
    sem_post(&answered);
}

static int comes(sem_t *event) {
    struct timespec deadline = {.tv_sec = time(NULL) + WAIT_SECONDS};
    return sem_timedwait(event, &deadline) == 0;
}

static void say(const char *step, int result) {
    printf("c %s: %d\n", step, result);
}

static int multi(zhandle_t *zk, int bytes, int is_asynchronous) {
    static zoo_op_t ops[2];
    static zoo_op_result_t results[2];
    zoo_set_op_init(&ops[0], "/c", "", 0, -1, NULL);
    zoo_create_op_init(&ops[1], "/c-new", data, bytes, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);
    if (!is_asynchronous) return zoo_multi(zk, 2, ops, results);
    int code = zoo_amulti(zk, 2, ops, results, on_answer, NULL);
    if (code != ZOK) return code;
    return comes(&answered) ? answer : ZOPERATIONTIMEOUT;
}

int main(int count, char **arguments) {
    if (count != 2) return 2;
    setvbuf(stdout, NULL, _IOLBF, 0);
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    sem_init(&connected, 0, 0);
    sem_init(&changed, 0, 0);
    sem_init(&answered, 0, 0);
    zhandle_t *zk = zookeeper_init(arguments[1], on_event, SESSION_MS, NULL, NULL, 0);
    if (zk == NULL || !comes(&connected)) return 1;
    struct Stat stat;
    say("ephemeral", zoo_create(zk, "/c", "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, NULL, 0));
    say("large create", zoo_create(zk, "/c-new", data, LARGE, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0));
    say("large multi", multi(zk, LARGE, 0));
    say("first watch", zoo_exists(zk, "/c", 1, &stat));
    say("second watch", zoo_exists(zk, "/", 1, &stat));
    say("oversized set", zoo_set(zk, "/c", data, OVERSIZED, -1));
    say("oversized multi", multi(zk, OVERSIZED, 0));
    say("oversized asynchronous multi", multi(zk, OVERSIZED, 1));
    say("small set", zoo_set(zk, "/c", "1", 1, 0));
    say("events", comes(&changed));
    /* This library never retries. */
    say("retries", 0);
    say("disconnections", disconnections);
    return zookeeper_close(zk) != ZOK;
}
