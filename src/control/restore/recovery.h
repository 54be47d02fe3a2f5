// Describes what becomes of one timeline after disks were lost, and applies that to the state. This file does no I/O.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/state/config.h"
#include "control/core/catalog/catalog.h"
#include "control/core/operations/operation.h"

namespace helium::restore {

struct Recovery {
  enum class Kind {
    kComplete,    // Most of its safekeepers have it, so no commit is lost.
    kUnwritten,   // No WAL of it exists anywhere. It chooses its safekeepers again at its next start.
    kContinued,   // A successor begins at the end of its remaining WAL.
    kMovedBack,   // It begins after the end of an ancestor's remaining WAL. A successor begins at that end.
    kNotCreated,  // Its creation had not reached storage, and will be resumed.
    kDamaged,     // Storage cannot use it, so it stays as it is.
  };
  Kind kind = Kind::kComplete;
  TimelineId timeline{};
  // The branch has the data of timeline `end_timeline` up to `end_lsn`. They are unset for kDamaged, and for a
  // kNotCreated whose branch point still exists.
  TimelineId end_timeline{};
  Lsn end_lsn{};
  std::string last_commit_time{};  // In RFC 3339 format. Empty if it is not known.
  std::string problem{};           // For kDamaged, and for WAL that ends early because of damage.

  // What storage knows, and the uploaded state may be too old to know.
  Lsn start_lsn{};
  std::string system_id{};
  std::vector<uint64_t> members{};  // For kComplete.
  uint32_t generation = 1;

  bool has_successor() const { return kind == Kind::kContinued || kind == Kind::kMovedBack; }
  // Returns the successor's id. It depends only on `purpose` and the recovery, so a repeated attempt finds the timeline
  // that an interrupted one has created.
  TimelineId successor_id() const;
  std::string purpose{};
};

// Changes the timeline's record, and adds its successor if it has one. The successor gets the branch with its name and
// its endpoints. Returns the timeline that has the branch afterwards.
state::TimelineConfig& apply_recovery(state::TenantConfig& tenant, const Recovery& recovery);

// Makes the remaining steps of an open operation refer to the successor. Returns true if that changed any.
bool redirect_operation(control::Operation& operation, const Recovery& recovery);

// If the open operation is at its purge step, marks its timeline or project as being purged. The state is uploaded
// before a purge, so the objects may be gone already.
void mark_started_purge(state::ClusterConfig& config, const control::Operation& operation);

// Returns the catalog for a branch whose WAL after `end_lsn` is lost. The branch's next primary sets the passwords
// again that were set in that WAL, so connection strings stay valid and old passwords stay invalid. If the WAL that
// created the project's roles and databases is lost, the primary creates them again.
control::Catalog rewind_catalog(control::Catalog catalog, Lsn end_lsn);

// Describes the outcome in a few words, for a table.
std::string describe_outcome(const Recovery& recovery);
// Returns the problem of a timeline for which the pageserver has reported this `gap_lsn`, or "" if that is empty.
std::string describe_gap(const std::string& gap_lsn);

}  // namespace helium::restore
