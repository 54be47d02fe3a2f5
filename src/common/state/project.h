// The API's view of tenants and timelines, as plain values. A project is a tenant. A branch points to a timeline, and a
// reset or restore moves it to another timeline.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/state/project_settings.h"

namespace helium::state {

using UnixMillis = int64_t;  // Milliseconds since the Unix epoch. 0 means "never" or "not set".

inline UnixMillis unix_millis() {
  return std::chrono::system_clock::now().time_since_epoch() / std::chrono::milliseconds(1);
}

// Formats a time in UTC with milliseconds: "2026-11-22T06:00:00.000Z".
std::string rfc3339(UnixMillis time);

// A point in time on two clocks: the wall clock and helium_control's running time. Data is purged only when it is due
// by both, so a jump of the wall clock destroys nothing.
struct Instant {
  UnixMillis at = 0;
  int64_t uptime_ms = 0;  // The total running time of helium_control, over all its runs.
  explicit operator bool() const { return at != 0; }
  friend bool operator==(const Instant&, const Instant&) = default;
};

struct Project {
  std::string name;  // If empty, the tenant id serves as the name.
  UnixMillis created_at = 0, updated_at = 0;
  Instant deleted;
  bool is_purging = false;     // True once the project can no longer be recovered.
  std::string default_branch;  // The id of the default branch.
  bool stores_passwords = true;
  ProjectSettings settings{};
  friend bool operator==(const Project&, const Project&) = default;
};

inline constexpr std::string_view kHistoryPrefix = "hist-";

// The attributes that the API has for a branch. The name of a deleted branch or a snapshot must stay available for
// other branches. For those, TimelineConfig::branch_name therefore holds the branch id, and `label` holds the name that
// users see.
struct Branch {
  std::string id;  // "br-…", "snap-…", or "hist-…" (history_timelines.h).
  std::string label;
  UnixMillis created_at = 0, updated_at = 0, reset_at = 0, expires_at = 0;
  Instant deleted;
  bool is_purging = false;
  bool is_protected = false;
  // True if the branch follows an outside server, or did so and was not cut over. Users cannot write to it.
  bool has_source = false;
  bool is_closed = false;        // True while the branch moves to another timeline. No endpoint can start.
  std::string annotation;        // The branch's annotation in the API, as JSON. Empty if it has none.
  std::string source_branch_id;  // For a snapshot, or a branch restored from one: the id of the original branch.
  bool is_snapshot() const { return id.starts_with("snap-"); }
  bool is_history() const { return id.starts_with(kHistoryPrefix); }
  bool is_listed() const { return !deleted && !is_snapshot() && !is_history(); }
  friend bool operator==(const Branch&, const Branch&) = default;
};

// Derives an id like "br-calm-river-4f09a1c2d3e4" deterministically from `seed`. Clients use this shape to distinguish
// ids from names.
std::string readable_id(std::string_view prefix, std::string_view seed);

}  // namespace helium::state
