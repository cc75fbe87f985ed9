// Linked into the static binary, where glibc cannot rely on dynamic loading.
#include <nss.h>
#include <string.h>
#include <sys/random.h>

// Restricts name lookups to the sources that are built into glibc. Otherwise glibc would load the modules that
// /etc/nsswitch.conf names, which can crash unless the host has the same glibc version.
__attribute__((constructor)) static void use_built_in_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}

// Replaces dlsym, which finds nothing in a static binary. The getrandom crate would then require /dev/urandom.
void *__wrap_dlsym(void *handle, const char *name) {
    return strcmp(name, "getrandom") == 0 ? (void *)getrandom : NULL;
}
