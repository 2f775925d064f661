/* Part of the static binary. There, glibc can only use its own two ways to find hosts: /etc/hosts and DNS. For any other that
 * /etc/nsswitch.conf names, it would load a module of the machine's own glibc into the process, which works only if both are
 * of the same version. So nsswitch.conf is not read. */
#include <nss.h>

__attribute__((constructor)) static void use_built_in_lookups(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
    __nss_configure_lookup("group", "files");
    __nss_configure_lookup("services", "files");
    __nss_configure_lookup("networks", "files");
    __nss_configure_lookup("protocols", "files");
}
