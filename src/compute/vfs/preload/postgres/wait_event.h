// Identifies the place in PostgreSQL from which a call comes, by the wait event that PostgreSQL reports around it.
// Source: PostgreSQL 14 to 18, src/include/utils/wait_event.h.

#pragma once

#include <strings.h>

#include "compute/vfs/preload/process.h"

namespace helium::vfs {

// Returns true if this process reports the wait event `name` of class IO, as pg_stat_activity spells it. Case is
// ignored, because it differs between versions.
inline bool is_in_io_wait(const char* name) {
  constexpr uint32_t kClassMask = 0xFF000000, kClassIo = 0x0A000000;
  static const auto reported = static_cast<uint32_t* const*>(dlsym(RTLD_DEFAULT, "my_wait_event_info"));
  static const auto name_of = reinterpret_cast<const char* (*)(uint32_t)>(dlsym(RTLD_DEFAULT, "pgstat_get_wait_event"));
  if (reported == nullptr || name_of == nullptr || (**reported & kClassMask) != kClassIo) return false;
  return strcasecmp(name_of(**reported), name) == 0;
}

}  // namespace helium::vfs
