// The messages between the control plane and helium_follower, as plain values. docs/protocols/follower.md describes
// them.
//
// A *source* is an outside PostgreSQL server. Its *follower* keeps no state: the control plane repeats a SourceOrder,
// and gets a SourceReport each time. The source controls most texts in a report, so they are untrusted.

#pragma once

#include <cstdint>
#include <string>
#include <vector>
#include "common/base/lsn.h"
#include "common/base/text/fields.h"

namespace helium::wire {

inline constexpr const char* kSourceOrderPath = "/v1/source";

BOOST_DEFINE_ENUM_CLASS(SourceMode, kAuto, kPhysical, kLogical)

// What the user has chosen.
struct SourceOptions {
  std::string url{};             // A URI or a connection string of libpq. It may have the password.
  std::string ca_certificate{};  // PEM. If it is empty, the machine's authorities verify the server.
  SourceMode mode = SourceMode::kAuto;
  uint64_t copy_bytes_per_second = 0;         // 0 means no limit.
  std::vector<std::string> accepted_risks{};  // Ids of problems.
  friend bool operator==(const SourceOptions&, const SourceOptions&) = default;
};
HELIUM_FIELDS(SourceOptions, url, ca_certificate, mode, copy_bytes_per_second, accepted_risks)

// A blocker prevents following. So does a risk, unless the user has accepted it. A warning becomes a finding.
BOOST_DEFINE_ENUM_CLASS(ProblemLevel, kNote, kWarning, kRisk, kBlocker)

struct SourceProblem {
  std::string id{};
  ProblemLevel level = ProblemLevel::kBlocker;
  std::string message{};
  std::string fix{};  // SQL to run on the source, or empty.
  friend bool operator==(const SourceProblem&, const SourceProblem&) = default;
};
HELIUM_FIELDS(SourceProblem, id, level, message, fix)

// The id of the problem that lasts until the next copy, and prevents a cutover.
inline constexpr const char* kUnreadablePages = "unreadable_pages";

struct SourceRole {
  std::string name{};
  uint32_t oid = 0;
  bool can_login = false, is_superuser = false;
  friend bool operator==(const SourceRole&, const SourceRole&) = default;
};
HELIUM_FIELDS(SourceRole, name, oid, can_login, is_superuser)

struct SourceDatabase {
  std::string name{};
  uint32_t oid = 0;
  std::string owner{};
  friend bool operator==(const SourceDatabase&, const SourceDatabase&) = default;
};
HELIUM_FIELDS(SourceDatabase, name, oid, owner)

// The roles of a source without the predefined ones, and its databases without the templates.
struct SourceCatalog {
  std::vector<SourceRole> roles{};
  std::vector<SourceDatabase> databases{};
  friend bool operator==(const SourceCatalog&, const SourceCatalog&) = default;
};
HELIUM_FIELDS(SourceCatalog, roles, databases)

// The result of examining a source.
struct SourceCheck {
  SourceMode mode = SourceMode::kPhysical;  // Never kAuto.
  std::string address{};                    // "USER@HOST:PORT/DATABASE"
  std::string hosts{};                      // All hosts and ports of the URL.
  int pg_version = 0;                       // The major version.
  std::string system_id{};                  // In decimal. Empty if the role may not read it.
  bool has_checksums = false, is_standby = false;
  uint64_t size_bytes = 0;
  SourceCatalog catalog{};
  std::vector<SourceProblem> problems{};
  // The control plane compares these fields with its own installation.
  int minor_version = 0;
  std::vector<std::string> extensions{};
  std::vector<std::string> collation_versions{};  // Of the libraries that are in use: "libc 2.36", "icu 153.120".
};
HELIUM_FIELDS(SourceCheck, hosts, minor_version, extensions, collation_versions, mode, address, pg_version, system_id,
              has_checksums, is_standby, size_bytes, catalog, problems)

// A PostgreSQL timeline of the source, and the position at which it begins.
struct SourceTimeline {
  uint32_t id = 1;
  Lsn begin{};
  friend bool operator==(const SourceTimeline&, const SourceTimeline&) = default;
};
HELIUM_FIELDS(SourceTimeline, id, begin)
using SourceHistory = std::vector<SourceTimeline>;  // Oldest first.

struct SourceOrder {
  SourceOptions options{};
  std::string slot{};  // The name of the replication slot. Every other object that Helium creates there begins with it.
  std::string system_id{};  // As in SourceCheck.
  bool has_checksums = false;
  bool needs_copy = false;  // True until the timeline has a complete copy.
  // These fields are for the physical mode.
  Lsn start_lsn{};          // Set once storage has the timeline, which begins here.
  SourceHistory history{};  // The history to which the timeline's WAL belongs.
  // In the logical mode, a new number other than 0 requests a verification, or else the last changes for a cutover.
  uint64_t sync_request = 0;
  bool is_final_sync = false;
  uint64_t written_rows = 0;  // As it was reported at the cutover.
  friend bool operator==(const SourceOrder&, const SourceOrder&) = default;
};
HELIUM_FIELDS(SourceOrder, options, slot, system_id, has_checksums, needs_copy, start_lsn, history, sync_request,
              is_final_sync, written_rows)

BOOST_DEFINE_ENUM_CLASS(FollowerState,
                        kConnecting,  // It tries again after `error`.
                        kCopying, kFollowing,
                        kForked,     // The source has lost the WAL after `fork_lsn`.
                        kNeedsCopy,  // The source no longer has the changes that come next.
                        kCopyFailed)

struct SourceReport {
  FollowerState state = FollowerState::kConnecting;
  std::string error{};
  uint64_t copied_bytes = 0, copy_bytes = 0;
  Lsn source_lsn{}, commit_lsn{};  // The end of the source's WAL, and how much of it is durable in Helium.
  int64_t complete_until = 0;      // Helium has all commits before this time of the source, in Unix milliseconds.
  uint64_t retained_bytes = 0;     // The WAL that the slot holds on the source.
  std::vector<SourceProblem> problems{};
  SourceCatalog catalog{};  // Empty until it has been read.
  // These fields are for the physical mode.
  Lsn start_lsn{};          // Where the WAL of the running copy begins.
  SourceHistory history{};  // If it is not empty, the follower waits for an order that has it.
  Lsn fork_lsn{};
  bool is_standby = false;    // `complete_until` then says nothing about the commits of its primary.
  bool is_shut_down = false;  // The last record is the source's shutdown checkpoint, and it has not run since.
  // These fields are for the logical mode.
  uint64_t completed_sync = 0;                    // The last `sync_request` that is done.
  std::vector<SourceProblem> cutover_problems{};  // Why the source could still change at a final sync.
  uint64_t written_rows = 0;                      // The source's statistics had counted this many by then.
};
HELIUM_FIELDS(SourceReport, state, error, copied_bytes, copy_bytes, source_lsn, commit_lsn, complete_until,
              retained_bytes, problems, catalog, start_lsn, history, fork_lsn, is_standby, is_shut_down, completed_sync,
              cutover_problems, written_rows)

}  // namespace helium::wire
