#include "control/store/branch_records.h"

#include <unistd.h>

#include <map>

#include "common/io/durable_file.h"
#include "control/store/etcd/replica.h"

namespace helium::state {
namespace {

constexpr const char* kTimelineRecord = ".timeline";
constexpr const char* kExpiryRecord = ".expiry";

std::filesystem::path record_file(const std::filesystem::path& cluster_dir, const std::string& branch_id,
                                  const char* kind) {
  return cluster_dir / "branch_records" / (branch_id + kind);
}

// A replica is never an old copy, and its files lack the changes of other leaders.
Result<std::string> read_branch_record(const std::filesystem::path& cluster_dir, const Branch& branch,
                                       const char* kind) {
  if (etcd::is_replica(cluster_dir)) return fail(ErrorCode::kNotFound, "a replica has no records of branches");
  return read_text_file(record_file(cluster_dir, branch.id, kind));
}

void write_branch_record(const std::filesystem::path& file, const std::string& text) {
  if (!make_dirs(file.parent_path()) || !write_durable(file, as_bytes(text))) ::unlink(file.c_str());
}

}  // namespace

void update_branch_records(const std::filesystem::path& cluster_dir, const StateChanges& changes) {
  // A restore moves a branch id from one timeline to another, so the changes are matched by branch id.
  std::map<std::string, std::pair<const TimelineConfig*, const TimelineConfig*>> by_branch;
  for (const StateChanges::Timeline& change : changes.timelines) {
    if (change.before) by_branch[change.before->branch.id].first = &*change.before;
    if (change.after) by_branch[change.after->branch.id].second = &*change.after;
  }
  for (const auto& [id, change] : by_branch) {
    const auto [before, after] = change;
    if (before == nullptr) continue;
    const std::filesystem::path timeline_file = record_file(cluster_dir, id, kTimelineRecord);
    const std::filesystem::path expiry_file = record_file(cluster_dir, id, kExpiryRecord);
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

std::optional<TimelineId> recorded_timeline(const std::filesystem::path& cluster_dir, const Branch& branch) {
  const Result<TimelineId> id =
      parse_timeline_id(read_branch_record(cluster_dir, branch, kTimelineRecord).value_or(""));
  return id ? std::optional(*id) : std::nullopt;
}

bool has_outdated_expiry(const std::filesystem::path& cluster_dir, const Branch& branch) {
  if (branch.expires_at == 0 || branch.deleted) return false;
  const Result<std::string> recorded = read_branch_record(cluster_dir, branch, kExpiryRecord);
  return recorded && *recorded != std::to_string(branch.expires_at);
}

}  // namespace helium::state
