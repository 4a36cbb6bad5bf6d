/* A static executable crashes in shared libraries that were built for another C library, so it must
 * never load one. The linker redirects both of glibc's loaders here (--wrap): the public one, and
 * the one behind NSS, iconv and IDN. Their callers treat the library as not installed. */
#include <stddef.h>

void* __wrap_dlopen(const char* name, int mode) {
  (void)name;
  (void)mode;
  return NULL;
}

void* __wrap___libc_dlopen_mode(const char* name, int mode) { return __wrap_dlopen(name, mode); }
