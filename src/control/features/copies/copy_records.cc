#include "control/features/copies/copy_records.h"

#include <set>

#include "common/base/text/fields.h"
#include "common/state/error_codes.h"
#include "control/store/documents.h"

namespace helium::control {

HELIUM_FIELDS(CopyRecord, branch_id, branch_name, is_anonymized, awaits_rows, source_project_id, source_branch_id,
              source_branch_name, source_lsn, source_time, operation_id, started_by, outcome, is_cancel_requested,
              error, progress, report, created_at, started_at, updated_at)

namespace {

constexpr const char *kCopyKind = "branch_copy", *kMaskingRulesKind = "masking_rules";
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

Status stage_copy_cleanup(state::Cluster& cluster, const state::TenantConfig& tenant) {
  std::set<std::string> owners;
  for (const state::TimelineConfig& timeline : tenant.timelines) owners.insert(timeline.branch.id);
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
