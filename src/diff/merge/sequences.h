// Advances the target's sequences in a merge, and reserves ranges of values for a branch. Errors: those of the session.

#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/file/summary.h"
#include "diff/merge/locks.h"
#include "diff/merge/outcome.h"

namespace helium::diff::merge {

struct Sequence {
  int64_t last_value = 1;
  bool is_called = false;  // If this is false, nextval() returns last_value itself.
  int64_t increment = 1, start = 1, min = 1, max = INT64_MAX;
  bool cycles = false, is_cached = false;
};

// The next two functions are pure.

// Returns whether a sequence with this value has gone further in the direction of `sequence` than that has.
bool is_ahead_of(int64_t last_value, bool is_called, const Sequence& sequence);

struct ReservedRange {
  int64_t first = 0, last = 0;
  int64_t parent_next = 0;  // It is outside of the range, so a merge from the parent does not use the range up.
};

// Returns the next `count` values that neither sequence has used, or nothing if they do not have that many.
std::optional<ReservedRange> plan_reservation(const Sequence& parent, const Sequence& branch, int64_t count);

// Each of the `wanted` values has the name of a sequence in the target. A sequence never moves back, and one whose
// limits exclude the value, as on a branch with reserved values, does not move.

// Returns the locks that advance_sequences() needs. They stop nextval(), and they make setval() part of the
// transaction. An ordinary sequence needs none. It advances as for an INSERT, so a rollback does not set it back.
Result<std::vector<Lock>> find_sequence_locks(Session& session, const std::vector<SequenceValue>& wanted);
// Adds the sequences that it has advanced, and those that it could not advance, to `outcome`.
// Returns kTimeout if another session has taken one of the values meanwhile. The merge must then compare its keys
// again.
Status advance_sequences(Session& session, const std::vector<SequenceValue>& wanted, Outcome& outcome);

// The job "reserve_ids" (docs/internals/merge.md).
Result<nlohmann::json> run_reserve_ids_job(const nlohmann::json& job);

}  // namespace helium::diff::merge
