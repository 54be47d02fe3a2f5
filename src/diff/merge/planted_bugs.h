// Deliberate bugs, each of which omits one rule of docs/internals/merge.md. The random test of merges uses them to show
// that it would notice the omission. A job can select one only if Failpoint::kPlantedBugs is set.

#pragma once

#include <string_view>
#include <utility>

namespace helium::diff::merge {

enum class MergeBug {
  kNone,
  kSkipsUncompared,       // A change that the diff does not have is left out.
  kIgnoresDataMoves,      // The effect of a migration is copied, although the other side has written rows.
  kUndoesTwice,           // An undo does not look for an earlier undo of the same commits.
  kCountsEqualOnce,       // Equal changes of a column without a rule count once.
  kIgnoresChangedKeys,    // A changed key counts as a delete and an insert.
  kRevertsPrerequisites,  // An undo of a table also reverts the objects that the table needs.
};

inline constexpr std::pair<std::string_view, MergeBug> kMergeBugs[] = {
    {"skips_uncompared", MergeBug::kSkipsUncompared},
    {"ignores_data_moves", MergeBug::kIgnoresDataMoves},
    {"undoes_twice", MergeBug::kUndoesTwice},
    {"counts_equal_once", MergeBug::kCountsEqualOnce},
    {"ignores_changed_keys", MergeBug::kIgnoresChangedKeys},
    {"reverts_prerequisites", MergeBug::kRevertsPrerequisites}};

}  // namespace helium::diff::merge
