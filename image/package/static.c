// Linked into the static programs of ci/release. A static glibc would load the modules that the host's nsswitch.conf names,
// such as mdns or sss, and crash with those of another version. These sources are built in.
#include <nss.h>

__attribute__((constructor)) static void use_built_in_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
    __nss_configure_lookup("group", "files");
}
