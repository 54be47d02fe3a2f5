// Looks up the functions and variables that the PostgreSQL executable exports to extensions. The library cannot link
// against them, because it is also loaded into other programs, and because they differ between PostgreSQL versions.
//
// Threads: Only the process's main thread, because the library is built without locks for static variables.

#pragma once

#include <dlfcn.h>

namespace helium::vfs {

// Sets `target` to the address of a function or variable of PostgreSQL. If the program does not have it, sets `target`
// to null and returns false.
template <typename T>
bool find_symbol(T& target, const char* name) {
  target = reinterpret_cast<T>(dlsym(RTLD_DEFAULT, name));
  return target != nullptr;
}

// Returns a group of symbols, which is looked up at the first call. `Symbols` is a struct of pointers. Its method
// `bool load()` fills them in and returns whether all required ones exist. The result is stored in its member
// `is_complete`, which the caller must check before it uses a pointer.
template <typename Symbols>
const Symbols& postgres_symbols() {
  static const Symbols symbols = [] {
    Symbols loaded{};
    loaded.is_complete = loaded.load();
    return loaded;
  }();
  return symbols;
}

}  // namespace helium::vfs
