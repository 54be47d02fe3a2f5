// The commands `helium safekeeper add` and `helium safekeeper replace`.
//
// Each call corresponds to one run of the program. The safekeepers store the memberships. The cluster directory records
// their addresses, and which of them are spare or retired. A replacement changes one timeline at a time. Running the
// same command again resumes an interrupted replacement.

#pragma once

#include <cstdint>
#include <optional>

#include "common/base/result.h"

namespace helium::cli {

struct SafekeeperAddOptions {
  std::optional<uint16_t> pg_port, http_port;  // If unset, the next free ports are used.
};
Status add_safekeeper(const SafekeeperAddOptions& options);

struct SafekeeperReplaceOptions {
  uint64_t old_id = 0;
  uint64_t new_id = 0;  // If no safekeeper has this id, it is added.
  bool abort = false;   // Undo an unfinished replacement.
};
Status replace_safekeeper(const SafekeeperReplaceOptions& options);

}  // namespace helium::cli
