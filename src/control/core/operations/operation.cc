#include "control/core/operations/operation.h"

#include <fmt/format.h>

#include "common/base/threads/backoff.h"
#include "common/state/error_codes.h"
#include "control/core/public_error.h"

namespace helium::control {

Status check_no_conflict(const Operation& operation, const std::vector<Operation>& open) {
  const auto excludes = [](const Operation& one, const Operation& other) {
    if (other.is_process_command()) return false;  // Like a wake, it is ordered by the lock of its timeline.
    return std::ranges::any_of(one.holds, [&](const std::string& id) {
      return id == to_string(other.tenant) || other.holds.contains(id) || other.shares.contains(id);
    });
  };
  for (const Operation& other : open) {
    if (other.tenant != operation.tenant || (!excludes(operation, other) && !excludes(other, operation))) continue;
    const std::string last_error =
        other.error.message.empty() ? "" : "; its last error: " + public_message(other.error);
    return fail(kObjectLocked,
                fmt::format("conflicting operation {} ({}) is not finished{}", other.id, other.action, last_error),
                "Try again when it has finished.");
  }
  return {};
}

Timeout retry_backoff(const Operation& operation) { return Backoff(Timeout(50), Timeout(2000)).at(operation.failures); }

}  // namespace helium::control
