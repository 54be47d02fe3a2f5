// The limits that keep one WAL record, list or job from exhausting the pageserver's memory
// (docs/internals/accounts.md).

#pragma once

#include <algorithm>
#include <string>
#include "common/base/result.h"

namespace helium::pageserver {

struct StepLimits {
  // A budget below the default does not lower the limits, so every pageserver can ingest what one with the default can.
  static StepLimits for_budget(uint64_t budget_bytes) { return {std::max(budget_bytes, StepLimits().budget_bytes)}; }
  // Returns a value of memory-budget, such as "2GB", that admits a record of this length.
  static std::string budget_for_record(uint64_t bytes) {
    return std::to_string((bytes - 1) / StepLimits().record_bytes() + 1) + "GB";
  }

  uint64_t budget_bytes = 1 << 30;

  uint64_t record_bytes() const { return budget_bytes / 16; }  // For a record that cannot be shortened.
  // The relation forks or SLRU segments that one record may change, and that one list may have.
  uint64_t files() const { return budget_bytes / 1024; }
  uint64_t list_bytes() const { return budget_bytes / 4; }  // For the lists that the jobs of one tenant hold together.
};

// Returns kInvalid with a message that names the setting. `what` is a clause such as "the branch has more than 5
// files".
inline std::unexpected<Error> exceeds_memory_budget(const std::string& what, const std::string& size = "SIZE") {
  return fail(ErrorCode::kInvalid, what + ", which is more than the pageserver's memory-budget allows",
              "Raise it with 'helium config set memory-budget " + size + "', and restart the pageserver.");
}

}  // namespace helium::pageserver
