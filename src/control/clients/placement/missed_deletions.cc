#include "control/clients/placement/missed_deletions.h"

#include <cstdlib>
#include <set>
#include <sstream>

namespace helium::clients {
namespace {

// The document's id is the safekeeper's id. Its body has one line "TENANT TIMELINE" for each timeline.
constexpr const char* kMissedDeletionsKind = "missed_deletions";

Result<std::set<TenantTimelineId>> load_missed_deletions(const state::Cluster& cluster, const std::string& id) {
  std::set<TenantTimelineId> deleted;
  const Result<state::Document> found = cluster.state().find(kMissedDeletionsKind, id);
  if (!found && found.error().code == ErrorCode::kNotFound) return deleted;
  if (!found) return fail(found.error());
  std::istringstream lines(found->body);
  for (std::string tenant_text, timeline_text; lines >> tenant_text >> timeline_text;) {
    const auto tenant = parse_tenant_id(tenant_text);
    const auto timeline = parse_timeline_id(timeline_text);
    if (!tenant || !timeline) return fail(ErrorCode::kCorrupt, "a stored list of missed deletions is malformed");
    deleted.insert({*tenant, *timeline});
  }
  return deleted;
}

}  // namespace

Status stage_missed_deletions(state::Cluster& cluster, uint64_t safekeeper,
                              const std::vector<TenantTimelineId>& deleted) {
  state::Document document{kMissedDeletionsKind, std::to_string(safekeeper), "", ""};
  HELIUM_ASSIGN(std::set<TenantTimelineId> all, load_missed_deletions(cluster, document.id));
  all.insert(deleted.begin(), deleted.end());
  for (const TenantTimelineId& id : all) document.body += to_string(id.tenant) + " " + to_string(id.timeline) + "\n";
  cluster.stage(std::move(document));
  return {};
}

Status resume_missed_deletions(state::Cluster& cluster, const std::function<bool(uint64_t)>& is_up) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(kMissedDeletionsKind));
  for (const state::Document& document : documents) {
    const state::SafekeeperConfig* safekeeper =
        cluster.config.find_safekeeper(std::strtoull(document.id.c_str(), nullptr, 10));
    const bool is_gone = safekeeper == nullptr || safekeeper->role == state::SafekeeperRole::kRetired;
    if (!is_gone && !is_up(safekeeper->id)) continue;
    HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
      HELIUM_ASSIGN(std::set<TenantTimelineId> deleted, load_missed_deletions(cluster, document.id));
      for (const TenantTimelineId& id : config.deletions) deleted.erase(id);
      for (const TenantTimelineId& id : deleted) {
        if (!is_gone && config.find_timeline(id) == nullptr) config.deletions.push_back(id);
      }
      cluster.stage({kMissedDeletionsKind, document.id, "", ""});
      return {};
    }));
  }
  return {};
}

}  // namespace helium::clients
