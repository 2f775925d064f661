#include "session.h"

#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

zhandle_t *open_session(const char *servers) {
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    /* Debian's libzookeeper cannot do TLS: see ../tls-tunnel. One that is built with OpenSSL has zookeeper_init_ssl(). */
    zhandle_t *session = zookeeper_init(servers ? servers : "localhost:2181", NULL, 10000, NULL, NULL, 0);
    if (session == NULL) {
        perror("cannot connect");
        exit(1);
    }
    while (zoo_state(session) != ZOO_CONNECTED_STATE)
        usleep(10000);
    return session;
}

static sem_t changes;

/* The library calls this for each change, and for each change of the session: a watch does not survive an expired one. It runs in
   a thread of the library, which must not wait for an answer, because no other thread receives answers. */
void on_change(zhandle_t *session, int type, int state, const char *path, void *context) {
    (void)session, (void)type, (void)state, (void)path, (void)context;
    sem_post(&changes);
}

void wait_for_change(void) {
    sem_wait(&changes);
}

static const char *sequence_number(const char *name) {
    size_t length = strlen(name);
    return length < 10 ? name : name + length - 10;
}

int wait_for_turn(zhandle_t *session, const char *path, char own[PATH_SIZE]) {
    int error = zoo_create(session, path, "", 0, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);
    if (error != ZOK && error != ZNODEEXISTS)
        return error;
    /* The name is Curator's, so that programs in Java, Go, Node and Rust can wait in the same queue. */
    char prefix[PATH_SIZE];
    snprintf(prefix, sizeof prefix, "%s/_c_%016llx-lock-", path, (unsigned long long)zoo_client_id(session)->client_id);
    error = zoo_create(session, prefix, "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL | ZOO_SEQUENCE, own, PATH_SIZE);

    while (error == ZOK) {
        struct String_vector names;
        if ((error = zoo_get_children(session, path, 0, &names)) != ZOK)
            break;
        /* Wait for the one before only. If everybody watched the first, all would wake up at each change. */
        char before[PATH_SIZE] = "";
        int is_waiting = 0;
        for (int i = 0; i < names.count; i++) {
            const char *number = sequence_number(names.data[i]);
            is_waiting |= strcmp(number, sequence_number(own)) == 0;
            if (strcmp(number, sequence_number(own)) < 0 && strcmp(number, sequence_number(before)) > 0)
                snprintf(before, sizeof before, "%s/%s", path, names.data[i]);
        }
        deallocate_String_vector(&names);
        if (!is_waiting)
            return ZNONODE; /* Somebody has deleted this session's znode. */
        if (before[0] == '\0')
            return ZOK;

        error = zoo_wexists(session, before, on_change, NULL, NULL);
        if (error == ZOK)
            wait_for_change();
        else if (error == ZNONODE)
            error = ZOK;
    }
    return error;
}
