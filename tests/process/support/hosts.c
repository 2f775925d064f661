/* Makes a process behave as if it ran on a host of its own, without root and without a name server. hosts.rs preloads it.
 *
 * - The name 127-1-2-3.localhost resolves to 127.1.2.3, and that address back to the name. Names below .invalid do not exist,
 *   and neither do the hosts of the manual's examples: zk1, zk2 and so on.
 * - If TEST_HOST_ADDRESS is set, connections come from that address, and not from 127.0.0.1. It also takes the place of
 *   "all addresses" and of 127.0.0.1 itself. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

/* The C library's own function. */
#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

/* glibc declares bind and connect with a union of pointers; this is its member for any address. */
#define ANY(address) ((address).__sockaddr__)

union address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static bool is_ip(const struct sockaddr *address, socklen_t length) {
    return length <= sizeof(union address) && (address->sa_family == AF_INET || address->sa_family == AF_INET6);
}

/* In network byte order. IPv6's "all addresses" counts as IPv4's; its other addresses give INADDR_NONE. */
static in_addr_t ipv4_of(const union address *address) {
    if (address->any.sa_family == AF_INET) {
        return address->v4.sin_addr.s_addr;
    }
    if (IN6_IS_ADDR_UNSPECIFIED(&address->v6.sin6_addr) || IN6_IS_ADDR_V4MAPPED(&address->v6.sin6_addr)) {
        return address->v6.sin6_addr.s6_addr32[3];
    }
    return INADDR_NONE;
}

/* A copy of the address, with this host's own in place of "all addresses" and of 127.0.0.1. */
static union address on_this_host(const struct sockaddr *original, socklen_t length, in_addr_t own) {
    union address address;
    memcpy(&address, original, length);
    in_addr_t ip = ipv4_of(&address);
    if (ip != htonl(INADDR_ANY) && ip != htonl(INADDR_LOOPBACK)) {
        return address;
    }
    if (address.any.sa_family == AF_INET) {
        address.v4.sin_addr.s_addr = own;
    } else {
        address.v6.sin6_addr.s6_addr32[2] = htonl(0xffff);
        address.v6.sin6_addr.s6_addr32[3] = own;
    }
    return address;
}

int bind(int socket, __CONST_SOCKADDR_ARG original, socklen_t length) {
    const char *own = getenv("TEST_HOST_ADDRESS");
    if (own == NULL || !is_ip(ANY(original), length)) {
        return NEXT(bind)(socket, original, length);
    }
    union address address = on_this_host(ANY(original), length, inet_addr(own));
    return NEXT(bind)(socket, &address.any, length);
}

int connect(int socket, __CONST_SOCKADDR_ARG original, socklen_t length) {
    const char *own = getenv("TEST_HOST_ADDRESS");
    if (own == NULL || ANY(original)->sa_family != AF_INET || !is_ip(ANY(original), length)) {
        return NEXT(connect)(socket, original, length);
    }
    struct sockaddr_in source = {.sin_family = AF_INET, .sin_addr.s_addr = inet_addr(own)};
    /* This fails if the program has chosen a source itself, which then stays. */
    NEXT(bind)(socket, (struct sockaddr *)&source, sizeof source);
    union address address = on_this_host(ANY(original), length, source.sin_addr.s_addr);
    return NEXT(connect)(socket, &address.any, length);
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    unsigned char second, third, fourth;
    int end = 0;
    char address[INET_ADDRSTRLEN];
    if (name != NULL && sscanf(name, "127-%hhu-%hhu-%hhu.localhost%n", &second, &third, &fourth, &end) == 3 && end > 0) {
        snprintf(address, sizeof address, "127.%u.%u.%u", second, third, fourth);
        name = address;
    } else if (name != NULL && strstr(name, ".invalid") != NULL) {
        return EAI_NONAME;
    } else if (name != NULL && sscanf(name, "zk%hhu%n", &second, &end) == 1 && name[end] == '\0') {
        return EAI_NONAME;
    }
    return NEXT(getaddrinfo)(name, service, hints, found);
}

int getnameinfo(const struct sockaddr *address, socklen_t length, char *name, socklen_t name_size, char *service,
                socklen_t service_size, int flags) {
    int failure = NEXT(getnameinfo)(address, length, name, name_size, service, service_size, flags | NI_NUMERICHOST);
    unsigned char second, third, fourth;
    bool wants_name = failure == 0 && name != NULL && !(flags & NI_NUMERICHOST);
    if (wants_name && sscanf(name, "127.%hhu.%hhu.%hhu", &second, &third, &fourth) == 3) {
        snprintf(name, name_size, "127-%u-%u-%u.localhost", second, third, fourth);
    }
    return failure;
}
