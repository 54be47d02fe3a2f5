#include "control/findings/storage_findings.h"

#include <sys/stat.h>
#include "control/clients/store_ownership.h"
#include "control/clients/timelines.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"
#include "common/state/error_codes.h"
#include "control/features/backup/cluster_keys.h"
#include "control/features/backup/restore_record.h"
#include "control/features/backup/state_upload.h"
#include "control/findings/node_findings.h"
#include "control/store/etcd/replica.h"
#include "control/features/backup/verification.h"

namespace helium::findings {
namespace {

void add_wal_backup_findings(const state::Cluster& cluster, const clients::RecoveryPoint& point, Findings& findings) {
  if (!cluster.object_store())
    return (void)findings.add("backup_unsafe",
                              "the cluster has no object store, so the loss of this machine loses all data");
  if (clients::is_store_on_same_disk(cluster))
    findings.add("backup_unsafe",
                 "the object store is on the same disk as the cluster, so the loss of that disk loses all data. "
                 "Use S3 or another disk; see docs/operations/backup.md");

  if (point.is_late)
    findings.add("backup_late",
                 fmt::format("the recovery point is late ({}): {}", clients::describe_lag(point.lag), point.problem));
  else if (!point.problem.empty() && !point.timelines.empty())
    findings.add("backup_late",
                 fmt::format("the recovery point is {}: {}", clients::describe_lag(point.lag), point.problem));
  else if (point.lag)
    findings.ok("the object store has all commits up to " + clients::describe_lag(point.lag));
}

void add_verification_findings(const state::Cluster& cluster, Findings& findings) {
  const backup::VerificationStatus status = backup::verification_status(cluster);
  for (const auto& each : status.damaged) {
    if (!each.timeline.is_valid() && each.key.starts_with("wal/")) {
      findings.add("backup_unverified",
                   fmt::format("the last scrub could not verify '{}': {}", each.key, each.problem));
      continue;
    }
    Finding& added = findings.add(each.blocks_restore ? KindId("backup_damaged") : KindId("unneeded_object_damaged"),
                                  fmt::format("the object '{}' could not be repaired: {}", each.key, each.problem));
    if (each.tenant.is_valid()) added.project_id = to_string(each.tenant);
  }
  if (status.drill_failed_at != 0) findings.add("drill_failed", "the last drill has failed: " + status.drill_error);
  if (status.is_drill_overdue) findings.add("backup_unverified", "no scheduled drill has succeeded for two intervals");
  if (status.is_scrub_overdue) findings.add("backup_unverified", "the scheduled scrub has not finished in time");
}

}  // namespace

size_t count_wal_disks(const state::Cluster& cluster) {
  std::set<std::pair<state::NodeId, dev_t>> disks;
  for (const state::SafekeeperConfig& each : cluster.config.safekeepers) {
    struct stat dir{};
    if (each.role == state::SafekeeperRole::kActive &&
        (each.node != cluster.config.own_node || ::stat(cluster.safekeeper_files(each.id).dir.c_str(), &dir) == 0))
      disks.emplace(each.node, dir.st_dev);
  }
  return disks.size();
}

void add_branch_findings(const state::Cluster& cluster, const clients::StorageHealth& storage, Findings& findings) {
  using enum clients::HealthFinding::Kind;
  // If an endpoint runs, the cluster is not stopped, but has lost all of its storage.
  if (storage.is_all_down() && control::running_among(cluster, control::local_endpoints(cluster)).empty()) return;
  const state::ClusterConfig& config = cluster.config;
  const size_t before = findings.list.size();
  for (const clients::BranchHealth& branch : storage.branches) {
    for (const clients::HealthFinding& each : branch.health.findings) {
      const KindId id = each.kind == kNoQuorum         ? KindId("no_quorum")
                        : each.kind == kPageserverDown ? KindId("pageserver_down")
                        : each.kind == kIngestStalled  ? KindId("ingest_stalled")
                        : each.is_problem              ? KindId("wal_copy_lost")
                                                       : KindId("few_wal_copies");
      Finding& added = findings.add(id, fmt::format("branch '{}' of project {}: {}", branch.branch_name,
                                                    clients::project_label(config, branch.id.tenant), each.text));
      added.project_id = to_string(branch.id.tenant);
      added.branch_id = branch.branch_id;
      added.branch_name = branch.branch_name;
      if (branch.has_wal) added.wal_copies = branch.health.wal_copies;
      for (const auto& [member, copy] : branch.copies) {
        if (copy != clients::WalCopy::State::kPresent && config.find_safekeeper(member))
          added.node = name_of_node(config, config.find_safekeeper(member)->node);
      }
      if (each.kind == kPageserverDown || each.kind == kIngestStalled)
        added.node =
            name_of_node(config, config.pageserver_of(config.shard_by_number(branch.id.tenant, each.shard)).node);
    }
  }
  if (findings.list.size() == before && !storage.branches.empty())
    findings.ok("all copies of the WAL are available, and ingest keeps up");
  const auto has_one_copy = [](const clients::BranchHealth& each) { return each.copies.size() == 1; };
  if (count_wal_disks(cluster) == 1 || std::ranges::any_of(storage.branches, has_one_copy))
    findings.add("copies_share_disk", "all copies of the WAL are on one disk");
}

void add_backup_findings(const state::Cluster& cluster, const clients::RecoveryPoint& point, Findings& findings) {
  add_wal_backup_findings(cluster, point, findings);
  add_verification_findings(cluster, findings);
  if (findings.check("state_mismatch", backup::check_restore_is_finished(cluster)) && backup::is_expiry_paused(cluster))
    findings.add("unfinished_change", kUnconfirmedRestore);
  if (const Result<bool> is_rotating = backup::is_cluster_key_rotating(cluster);
      findings.check("state_mismatch", without_value(is_rotating)) && *is_rotating)
    findings.add("unfinished_change",
                 "the rotation of the cluster key is unfinished. Save the output of 'helium cluster key --new', "
                 "and run 'helium cluster rotate-key --finish FILE'.");
  if (!cluster.object_store() || state::etcd::is_follower(cluster.dir())) return;
  const backup::UploadStatus upload = backup::upload_status(cluster);
  if (upload.is_late() || !upload.lag)
    findings.add("backup_late", "the control plane's latest state is not uploaded" +
                                    (upload.error.empty() ? "" : ": " + upload.error));
  else
    findings.ok("the control plane's state is uploaded");
}

}  // namespace helium::findings
