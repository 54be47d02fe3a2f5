#include "control/state/branch_records.h"

#include <unistd.h>

#include <map>

#include "common/io/durable_file.h"
#include "control/state/etcd/replica.h"

namespace helium::state {
namespace {

constexpr const char* kTimelineRecord = ".timeline";
constexpr const char* kExpiryRecord = ".expiry";

std::filesystem::path record_file(const Cluster& cluster, const std::string& branch_id, const char* kind) {
  return cluster.dir() / "branch_records" / (branch_id + kind);
}

// A replica is never an old copy, and its files lack the changes of other leaders.
Result<std::string> read_branch_record(const Cluster& cluster, const Branch& branch, const char* kind) {
  if (etcd::is_replica(cluster.dir())) return fail(ErrorCode::kNotFound, "a replica has no records of branches");
  return read_text_file(record_file(cluster, branch.id, kind));
}

void write_branch_record(const std::filesystem::path& file, const std::string& text) {
  if (!make_dirs(file.parent_path()) || !write_durable(file, as_bytes(text))) ::unlink(file.c_str());
}

}  // namespace

void update_branch_records(const Cluster& cluster, const StateChanges& changes) {
  // A restore moves a branch id from one timeline to another, so the changes are matched by branch id.
  std::map<std::string, std::pair<const TimelineConfig*, const TimelineConfig*>> by_branch;
  for (const StateChanges::Timeline& change : changes.timelines) {
    if (change.before) by_branch[change.before->branch.id].first = &*change.before;
    if (change.after) by_branch[change.after->branch.id].second = &*change.after;
  }
  for (const auto& [id, change] : by_branch) {
    const auto [before, after] = change;
    if (before == nullptr) continue;
    const std::filesystem::path timeline_file = record_file(cluster, id, kTimelineRecord);
    const std::filesystem::path expiry_file = record_file(cluster, id, kExpiryRecord);
    if (after == nullptr) {
      ::unlink(timeline_file.c_str());
      ::unlink(expiry_file.c_str());
      continue;
    }
    if (before->id != after->id) write_branch_record(timeline_file, to_string(after->id));
    const UnixMillis old_expiry = before->branch.expires_at, new_expiry = after->branch.expires_at;
    if (old_expiry != new_expiry && (old_expiry != 0 || ::access(expiry_file.c_str(), F_OK) == 0))
      write_branch_record(expiry_file, std::to_string(new_expiry));
  }
}

std::optional<TimelineId> recorded_timeline(const Cluster& cluster, const Branch& branch) {
  const Result<TimelineId> id = parse_timeline_id(read_branch_record(cluster, branch, kTimelineRecord).value_or(""));
  return id ? std::optional(*id) : std::nullopt;
}

bool has_outdated_expiry(const Cluster& cluster, const Branch& branch) {
  if (branch.expires_at == 0 || branch.deleted) return false;
  const Result<std::string> recorded = read_branch_record(cluster, branch, kExpiryRecord);
  return recorded && *recorded != std::to_string(branch.expires_at);
}

}  // namespace helium::state
