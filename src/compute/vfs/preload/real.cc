#include "compute/vfs/preload/real.h"

#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

namespace helium::vfs::real {

#define X(name) decltype(&::name) name##_ptr = nullptr;
HELIUM_REAL_FUNCTIONS(X)
#undef X

namespace {
void* find_in_libc(const char* name) {
  void* found = dlsym(RTLD_NEXT, name);
  if (found == nullptr) {
    dprintf(2, "libhelium_vfs: could not find function %s in libc\n", name);
    abort();
  }
  return found;
}
}  // namespace

void load_libc_functions() {
#define X(name) name##_ptr = reinterpret_cast<decltype(name##_ptr)>(find_in_libc(#name));
  HELIUM_REAL_FUNCTIONS(X)
#undef X
}

}  // namespace helium::vfs::real
