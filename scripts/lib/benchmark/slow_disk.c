/* A disk that is slow or hangs. scripts/bench loads this library into a server (LD_PRELOAD) in place of fdatasync and fsync.
 *
 * The file named by the variable SLOW_DISK has the number of milliseconds by which each flush takes longer, or the bounds of a random
 * number. While another process holds an exclusive lock on that file, every flush waits.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static void wait_for_disk(void)
{
    char text[16] = "";
    int disk = open(getenv("SLOW_DISK"), O_RDONLY | O_CLOEXEC);
    if (disk < 0)
        abort();
    while (flock(disk, LOCK_SH) != 0)
        if (errno != EINTR)
            abort();
    if (read(disk, text, sizeof text - 1) < 0)
        abort();
    close(disk);
    char *second;
    long us = 1000 * strtol(text, &second, 10), most_us = 1000 * atol(second);
    if (most_us > us)
        us += random() % (most_us - us);
    struct timespec rest = { us / 1000000, us % 1000000 * 1000 };
    while (nanosleep(&rest, &rest) != 0 && errno == EINTR)
        ;
}

int fdatasync(int file)
{
    wait_for_disk();
    return (int)syscall(SYS_fdatasync, file);
}

int fsync(int file)
{
    wait_for_disk();
    return (int)syscall(SYS_fsync, file);
}
