// Lets the library see each utility statement before PostgreSQL runs it.
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 utility.h, cmdtag.h.

#pragma once

#include "compute/vfs/preload/postgres/raise_error.h"

namespace helium::vfs {

// The type of ProcessUtility_hook. `text` has all statements that the client sent together.
using UtilityHook = void (*)(void* statement, const char* text, bool is_read_only, int context, void* parameters,
                             void* environment, void* receiver, void* completion);

inline constexpr int kUtilityFromClient = 0;  // the context PROCESS_UTILITY_TOPLEVEL

struct UtilitySymbols {
  UtilityHook* hook;
  UtilityHook standard;
  int (*tag_of)(void* statement);
  const char* (*name_of_tag)(int tag);
  bool is_complete;

  bool load() {
    return find_symbol(hook, "ProcessUtility_hook") && find_symbol(standard, "standard_ProcessUtility") &&
           find_symbol(tag_of, "CreateCommandTag") && find_symbol(name_of_tag, "GetCommandTagName");
  }
};

// Installs `hook`, and returns the function that it must call to run a statement. Call it only inside PostgreSQL.
inline UtilityHook add_utility_hook(UtilityHook hook) {
  const UtilitySymbols& pg = postgres_symbols<UtilitySymbols>();
  if (!pg.is_complete) raise_error("0A000", "this release of PostgreSQL lacks a function that Helium needs");
  const UtilityHook next = *pg.hook != nullptr ? *pg.hook : pg.standard;
  *pg.hook = hook;
  return next;
}

// Returns a constant text such as "ALTER TABLE" for the statement that a hook has got.
inline const char* command_tag(void* statement) {
  const UtilitySymbols& pg = postgres_symbols<UtilitySymbols>();
  return pg.name_of_tag(pg.tag_of(statement));
}

}  // namespace helium::vfs
