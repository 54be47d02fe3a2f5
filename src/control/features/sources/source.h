// The record of the outside server that a project follows, and what should happen to it next. Does no I/O.

#pragma once

#include "common/state/config.h"
#include "common/wire/source/messages.h"

namespace helium::sources {

struct Source {
  TenantId tenant{};  // Invalid if the project has no source.
  std::string branch_id{};
  wire::SourceOrder order{};  // Without the URL.
  std::string encrypted_url{};
  wire::SourceCheck check{};  // The latest one that succeeded.
  state::UnixMillis checked_at = 0;
  std::string operation_id{};                           // The latest copy or fork.
  state::UnixMillis next_copy_at = 0;                   // No automatic copy starts earlier.
  std::string stop_reason{};                            // Why it needs a copy.
  std::vector<wire::SourceProblem> lasting_problems{};  // They end with the next copy.
  std::string org_id{};
  bool is_paused = false;
  bool is_restored = false;  // The original of a restored cluster may use the slot, until the user resumes the source.
  bool is_removed = false;   // The record stays until the slot is dropped, even without its project.
  state::UnixMillis cut_over_at = 0;
  bool has_run_after_cutover = false;

  bool is_logical() const { return check.mode == wire::SourceMode::kLogical; }
  bool accepts(const std::string& risk) const { return std::ranges::count(order.options.accepted_risks, risk) > 0; }
};
HELIUM_FIELDS(Source, tenant, branch_id, order, encrypted_url, check, checked_at, operation_id, next_copy_at,
              stop_reason, lasting_problems, org_id, is_paused, is_restored, is_removed, cut_over_at,
              has_run_after_cutover)

inline constexpr state::UnixMillis kDayMs = 24 * 3600 * 1000;

enum class SourceAction {
  kWait,  // An operation has the source.
  kRemove,
  kWatchOldServer,
  kForget,
  kStop,
  kCopy,
  kFollow
};
SourceAction choose_action(const Source& source, bool has_branch, bool has_open_operation, state::UnixMillis now);

// Returns the timeline that the source's branch has now, or null if the branch or its project is deleted.
const state::TimelineConfig* followed_timeline(const state::ClusterConfig& config, const Source& source);

// Returns true for a blocker, and for a risk that the user has not accepted.
bool prevents_following(const wire::SourceProblem& problem, const wire::SourceOptions& options);

// The PostgreSQL with which Helium would run the source's branches.
struct Installation {
  int minor_version = 0;
  std::set<std::string> extensions{};
  std::string platform{};  // As describe_pg_platform() returns it.
};
// Adds a problem for each difference that matters.
void compare_with_installation(const Installation& installed, wire::SourceCheck& check);

// Returns the SQL that removes what Helium has created on the source.
std::string removal_sql(const Source& source);

}  // namespace helium::sources
