// Macros that define replacements for libc functions. The symbol names are set with asm labels, because libc's headers
// declare the real functions with attributes of their own.

#pragma once

#include <errno.h>

#define HOOK extern "C" __attribute__((visibility("default")))
// HOOK_AS(int, unlink, (const char* path)) { … } defines the symbol "unlink".
#define HOOK_AS(type, name, args)              \
  HOOK type helium_##name args __asm__(#name); \
  type helium_##name args
// Defines `name` as a second symbol for the hook `target`.
#define HOOK_ALIAS(name, target) \
  HOOK decltype(helium_##target) helium_##name __asm__(#name) __attribute__((alias(#target)));

namespace helium::vfs {

// Sets errno and returns -1.
inline int fail_with_errno(int error) {
  errno = error;
  return -1;
}

}  // namespace helium::vfs
