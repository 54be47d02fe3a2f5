#include "control/features/copies/copy_records.h"

#include <set>

#include "common/base/text/fields.h"
#include "common/state/error_codes.h"
#include "control/store/documents.h"
#include "control/core/events/events.h"

namespace helium::control {

HELIUM_FIELDS(CopyRecord, branch_id, branch_name, is_anonymized, awaits_rows, source_project_id, source_branch_id,
              source_branch_name, source_lsn, source_time, operation_id, started_by, outcome, is_cancel_requested,
              error, progress, report, created_at, started_at, updated_at)
HELIUM_FIELDS(Generation, number, system_id, created_at, replaced_at, has_weaker_rules, is_expired, deleted_branch_ids)
HELIUM_FIELDS(Refresh, project_id, branch_id, schedule, key_id, user_id, address, max_age_seconds, is_writable,
              sealed_hash_key, generations, failed_at, may_retry)

namespace {

constexpr const char *kCopyKind = "branch_copy", *kMaskingRulesKind = "masking_rules";
constexpr const char *kRefreshKind = "branch_refresh", *kFlaggedLabel = "flagged";
constexpr state::UnixMillis kFailedCopyRetentionMs = 24 * 3600 * 1000;
constexpr size_t kProjectRulesBytesMax = 64 << 20;

}  // namespace

Result<CopyRecord> load_copy(const state::Cluster& cluster, const TenantId& tenant, const std::string& branch_id) {
  const Result<state::Document> found = cluster.state().find(kCopyKind, branch_id);
  if (!found && found.error().code != ErrorCode::kNotFound) return fail(found.error());
  if (!found || found->owner != to_string(tenant)) return CopyRecord();
  return decode_document<CopyRecord>(kCopyKind, found->body);
}

Result<std::vector<CopyRecord>> list_copies(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list(kCopyKind, to_string(tenant)));
  std::vector<CopyRecord> records;
  for (const state::Document& document : documents) {
    HELIUM_ASSIGN(records.emplace_back(), decode_document<CopyRecord>(kCopyKind, document.body));
  }
  return records;
}

void stage_copy(state::Cluster& cluster, const TenantId& tenant, const CopyRecord& record) {
  cluster.stage({kCopyKind, record.branch_id, to_string(tenant), json_text(record)});
}

Result<std::vector<MaskingRule>> load_masking_rules(const state::Cluster& cluster, const std::string& owner_id) {
  return load_document<std::vector<MaskingRule>>(cluster, kMaskingRulesKind, owner_id);
}

void stage_masking_rules(state::Cluster& cluster, const TenantId& tenant, const std::string& owner_id,
                         const std::vector<MaskingRule>& rules) {
  cluster.stage({kMaskingRulesKind, owner_id, to_string(tenant), rules.empty() ? "" : json_text(rules)});
}

Status check_space_for_masking_rules(const state::Cluster& cluster, const state::TenantConfig& tenant,
                                     const std::string& branch_id, const std::vector<MaskingRule>& rules) {
  if (rules.empty()) return {};
  std::set<std::string> others;
  for (const state::TimelineConfig& timeline : tenant.timelines) others.insert(timeline.branch.id);
  others.erase(branch_id);
  HELIUM_ASSIGN(const std::vector<state::Document> documents,
                cluster.state().list(kMaskingRulesKind, to_string(tenant.id)));
  size_t bytes = json_text(rules).size();
  for (const state::Document& document : documents) bytes += others.contains(document.id) ? document.body.size() : 0;
  if (bytes <= kProjectRulesBytesMax) return {};
  return fail(kNotAllowed,
              fmt::format("the masking rules of a project's branches may have at most {} MB together",
                          kProjectRulesBytesMax >> 20),
              "Use rules for whole tables, or remove the rules of other branches. An anonymized branch has rules too.");
}

Result<std::optional<Refresh>> load_refresh(const state::Cluster& cluster, const std::string& branch_id) {
  HELIUM_ASSIGN(const Refresh refresh, load_document<Refresh>(cluster, kRefreshKind, branch_id));
  return refresh.branch_id.empty() ? std::nullopt : std::optional(refresh);
}

Result<std::vector<Refresh>> list_refreshes(const state::Cluster& cluster, std::optional<std::string> project_id) {
  return select_documents<Refresh>(cluster, {.kind = kRefreshKind, .owner = std::move(project_id)});
}

Result<std::vector<Refresh>> list_flagged_refreshes(const state::Cluster& cluster) {
  return select_documents<Refresh>(cluster, {.kind = kRefreshKind, .label = kFlaggedLabel});
}

void stage_refresh(state::Cluster& cluster, const Refresh& refresh) {
  state::Document document{kRefreshKind, refresh.branch_id, refresh.project_id, json_text(refresh)};
  bool is_flagged = refresh.failed_at != 0;
  for (const Generation& each : refresh.generations) is_flagged |= each.has_weaker_rules || each.is_expired;
  if (is_flagged) document.labels = {kFlaggedLabel};
  cluster.stage(std::move(document));
}

void stage_refresh_failure(state::Cluster& cluster, const TenantId& tenant, Refresh refresh, const Error& error) {
  refresh.failed_at = state::unix_millis();
  refresh.may_retry = error.code != kNotAllowed && error.code != kObjectNotFound;
  stage_refresh(cluster, refresh);
  stage_event(cluster, tenant, "branch.refresh_failed", {{"branch_id", refresh.branch_id}});
}

Status stage_copy_cleanup(state::Cluster& cluster, const state::TenantConfig& tenant) {
  std::set<std::string> owners;
  for (const state::TimelineConfig& timeline : tenant.timelines) owners.insert(timeline.branch.id);
  HELIUM_ASSIGN(const std::vector<Refresh> refreshes, list_refreshes(cluster, to_string(tenant.id)));
  for (const Refresh& each : refreshes) {
    if (owners.contains(each.branch_id))
      owners.insert(applied_rules_id(each.branch_id));
    else
      cluster.stage({kRefreshKind, each.branch_id});
  }
  HELIUM_ASSIGN(const std::vector<CopyRecord> records, list_copies(cluster, tenant.id));
  for (const CopyRecord& record : records) {
    if (record.outcome.empty()) owners.insert(record.operation_id);
    if (!owners.contains(record.branch_id) && state::unix_millis() - record.updated_at > kFailedCopyRetentionMs)
      cluster.stage({kCopyKind, record.branch_id});
  }
  HELIUM_ASSIGN(const std::vector<state::Document> rules,
                cluster.state().list(kMaskingRulesKind, to_string(tenant.id)));
  for (const state::Document& document : rules) {
    if (!owners.contains(document.id)) cluster.stage({kMaskingRulesKind, document.id});
  }
  return {};
}

}  // namespace helium::control
