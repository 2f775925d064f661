/* Apache's C client, multi-threaded and with OpenSSL. ../README.md has the line protocol. */
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zookeeper.h>

static sem_t connected, completed;
static int pipeline_error;
static char data[1 << 20];

static void on_event(zhandle_t *client, int type, int state, const char *path, void *context) {
    (void)client, (void)context;
    if (type != ZOO_SESSION_EVENT)
        printf("fired %s\n", path);
    else if (state == ZOO_CONNECTED_STATE)
        sem_post(&connected);
    else
        puts("disconnected");
}

static void on_written(int error, const struct Stat *stat, const void *context) {
    (void)stat, (void)context;
    if (error != ZOK)
        pipeline_error = error;
    sem_post(&completed);
}

static void on_read(int error, const char *value, int size, const struct Stat *stat, const void *context) {
    (void)value, (void)size;
    on_written(error, stat, context);
}

static int pipeline(zhandle_t *client, int writes, const char *path, int size, int count) {
    int error = pipeline_error = ZOK, sent = 0;
    while (sent < count && error == ZOK) {
        error = writes ? zoo_aset(client, path, data, size, -1, on_written, NULL) : zoo_aget(client, path, 0, on_read, NULL);
        sent += error == ZOK;
    }
    while (sent-- > 0)
        sem_wait(&completed);
    return error != ZOK ? error : pipeline_error;
}

/* `get` returns its result in `size`. */
static int execute(zhandle_t *client, const char *command, const char *path, int *size, int count) {
    if (strcmp(command, "create") == 0)
        return zoo_create(client, path, data, *size, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT, NULL, 0);
    if (strcmp(command, "ephemeral") == 0)
        return zoo_create(client, path, data, *size, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, NULL, 0);
    if (strcmp(command, "multi") == 0) {
        zoo_op_t create;
        zoo_op_result_t result;
        zoo_create_op_init(&create, path, data, *size, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT, NULL, 0);
        return zoo_multi(client, 1, &create, &result);
    }
    if (strcmp(command, "set") == 0)
        return zoo_set(client, path, data, *size, -1);
    if (strcmp(command, "get") == 0) {
        *size = sizeof data;
        return zoo_get(client, path, 1, data, size, NULL);
    }
    if (strcmp(command, "exists") == 0) {
        int error = zoo_exists(client, path, 1, NULL);
        return error == ZNONODE ? ZOK : error;
    }
    if (strcmp(command, "reads") == 0 || strcmp(command, "writes") == 0)
        return pipeline(client, strcmp(command, "writes") == 0, path, *size, count);
    return ZUNIMPLEMENTED;
}

static zhandle_t *open_session(const char *servers, int timeout, const char *directory) {
    if (directory == NULL)
        return zookeeper_init(servers, on_event, timeout, NULL, NULL, 0);
    char files[4096];
    snprintf(files, sizeof files, "%s/ca.pem,%s/client.pem,%s/client.pem,no-password", directory, directory, directory);
    return zookeeper_init_ssl(servers, files, on_event, timeout, NULL, NULL, 0);
}

int main(int argc, char **argv) {
    /* OpenSSL writes without MSG_NOSIGNAL. */
    signal(SIGPIPE, SIG_IGN);
    setlinebuf(stdout);
    sem_init(&connected, 0, 0);
    sem_init(&completed, 0, 0);
    zoo_set_debug_level(ZOO_LOG_LEVEL_WARN);
    zhandle_t *client = argc < 3 ? NULL : open_session(argv[1], atoi(argv[2]), argv[3]);
    if (client == NULL)
        return 1;
    sem_wait(&connected);
    puts("ok");

    static char line[1 << 16], command[sizeof line], path[sizeof line];
    while (fgets(line, sizeof line, stdin) != NULL) {
        int size = 0, count = 0;
        sscanf(line, "%s %s %d %d", command, path, &size, &count);
        int error = execute(client, command, path, &size, count);
        if (error == ZOK)
            printf("ok %d\n", size);
        else
            printf("error %d\n", error);
    }
    return 0;
}
