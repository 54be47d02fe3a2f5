// All kinds of findings. docs/troubleshooting/findings.md has a runbook entry for each.

#pragma once

#include <string_view>

namespace helium::findings {

// A critical finding is a problem that makes clients fail now.
enum class Level { kCritical, kProblem, kWarning };

struct Kind {
  std::string_view id;
  Level level;
  std::string_view effect;  // What users notice.
};

inline constexpr Kind kKinds[] = {
    {"node_down", Level::kCritical, "Clients of this node's proxy fail, and its work moves away."},
    {"node_excluded", Level::kCritical, "The node serves no clients, and its endpoints move away."},
    {"proxy_unavailable", Level::kCritical, "Clients of this proxy fail, unless they try another."},
    {"relay_unreachable", Level::kCritical, "Clients of one node cannot reach the endpoints on another."},
    {"no_leader", Level::kCritical, "The API does not work, and nothing fails over."},
    {"control_plane_down", Level::kCritical, "The API on this node does not work, and wakes may wait."},
    {"commits_wait", Level::kCritical, "Commits on this endpoint do not return."},
    {"reads_wait", Level::kCritical, "Queries that need uncached pages do not return."},
    {"logins_wait", Level::kCritical, "New connections to this endpoint fail."},
    {"endpoint_failed", Level::kCritical, "The endpoint serves no clients."},
    {"endpoint_unavailable", Level::kCritical, "The endpoint serves no clients, and cannot move."},
    {"no_quorum", Level::kCritical, "Commits to this branch wait."},
    {"pageserver_down", Level::kCritical, "Uncached reads and wakes of this branch wait."},
    {"tenant_unavailable", Level::kCritical, "Uncached reads and wakes of the project wait."},
    {"repeated_failover", Level::kCritical, "The project stays unavailable until a delay has passed."},
    {"mass_failure", Level::kCritical, "Failovers wait for a minute."},
    {"project_broken", Level::kCritical, "The project or branch cannot be read."},
    {"disk_failed", Level::kCritical, "Nothing that needs this disk works."},
    {"disk_full", Level::kCritical, "Ingest stops on this node, and in the end commits wait."},
    {"certificate_expired", Level::kCritical, "Connections that verify the certificate fail."},
    {"disk_slow", Level::kProblem, "Work on this node is slow."},
    {"port_unreachable", Level::kProblem, "Work that needs this connection waits or moves."},
    {"store_unreachable", Level::kProblem, "The backup falls behind. Branching and failovers to this node wait."},
    {"daemon_failed", Level::kProblem, "The daemon's work waits, or has less redundancy."},
    {"wal_copy_lost", Level::kProblem, "The next failure of a safekeeper stops commits."},
    {"source_stopped", Level::kProblem, "The followed branch gets no changes, and the source holds WAL for it."},
    {"source_slot_left", Level::kProblem, "A replication slot that nothing uses holds WAL on the source."},
    {"source_after_cutover", Level::kProblem,
     "Clients may write to the old server, and those changes never reach Helium."},
    {"ingest_stalled", Level::kProblem, "Reads of recent changes and new branches wait."},
    {"history_conflict", Level::kProblem, "Endpoints of the branch cannot start."},
    {"state_mismatch", Level::kProblem, "A branch is missing, unknown or not cleaned up."},
    {"subscription_failing", Level::kProblem, "The branch falls behind its publisher, which retains WAL."},
    {"transaction_ids_old", Level::kProblem, "PostgreSQL refuses writes at an age of two billion."},
    {"backup_damaged", Level::kProblem, "A restore would fail or lack data."},
    {"drill_failed", Level::kProblem, "A restore may fail."},
    {"installation_broken", Level::kProblem, "Some commands or starts fail on this machine."},
    {"access_open", Level::kProblem, "Other users of this machine can reach data."},
    {"daemon_stopped", Level::kWarning, "The daemon's work waits, or has less redundancy."},
    {"few_wal_copies", Level::kWarning, "The next failure of a safekeeper stops commits."},
    {"copies_share_disk", Level::kWarning, "The loss of one disk loses the commits that are not uploaded."},
    {"zone_loss_unsafe", Level::kWarning, "The loss of this zone would cause an outage."},
    {"control_majority_at_risk", Level::kWarning, "The loss of another control node stops the API and failovers."},
    {"shared_zone", Level::kWarning, "The loss of one zone can stop commits."},
    {"no_secondary", Level::kWarning, "Reads are slower after a failover."},
    {"wrong_clock", Level::kWarning, "The node gets no work."},
    {"drain_blocked", Level::kWarning, "The drain does not finish."},
    {"paused", Level::kWarning, "Nothing fails over."},
    {"move_failing", Level::kWarning, "A repair or a move does not finish."},
    {"disk_low", Level::kWarning, "Caches and temporary files may soon be unable to grow."},
    {"slot_holds_wal", Level::kWarning, "Storage grows, and VACUUM cannot clean the catalogs."},
    {"key_creator_inactive", Level::kWarning, "Requests with this API key fail, or will soon."},
    {"refresh_failed", Level::kWarning, "An anonymized branch serves older data than its schedule promises."},
    {"generation_outdated", Level::kWarning, "Branches have values that are masked by now, or retain an old copy."},
    {"certificate_expiring", Level::kWarning, "Connections that verify the certificate will fail soon."},
    {"backup_unsafe", Level::kWarning, "The loss of one disk loses all data."},
    {"backup_late", Level::kWarning, "A restore would lose more than the last minute."},
    {"unneeded_object_damaged", Level::kWarning, "A restore of the latest state still works."},
    {"backup_unverified", Level::kWarning, "Nobody knows whether a restore works."},
    {"unused_history_conflict", Level::kWarning, "An endpoint could not start on this branch."},
    {"unfinished_change", Level::kWarning, "An upgrade, a restore, a move or a change of keys is incomplete."},
    {"source_lags", Level::kWarning, "New branches of the source have old data."},
    {"source_notice", Level::kWarning, "The source or its branches may need attention."},
    {"endpoint_notice", Level::kWarning, "The endpoint may not work as it was configured."},
    {"machine_notice", Level::kWarning, "This machine may limit or expose the cluster."},
};

// Returns null for an unknown id.
constexpr const Kind* find_kind(std::string_view id) {
  for (const Kind& each : kKinds)
    if (each.id == id) return &each;
  return nullptr;
}

// Names a kind. An unknown id does not compile.
struct KindId {
  consteval KindId(const char* id) : kind(*find_kind(id)) {}
  KindId(const Kind& found) : kind(found) {}
  Kind kind;
};

}  // namespace helium::findings
