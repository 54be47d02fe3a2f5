#include "control/api/access/restricted_keys.h"

#include <algorithm>

#include "common/state/endpoint.h"
#include "common/state/error_codes.h"
#include "control/api/access/authorize.h"
#include "control/core/branch_rules.h"
#include "control/store/documents.h"

namespace helium::api {
namespace {

constexpr int64_t kHourMs = 3'600'000;
constexpr int64_t kDefaultLifetimeMs = 24 * kHourMs, kLifetimeDaysMax = 7;
// These limits keep one key from using up the branches and endpoints of its project.
constexpr ptrdiff_t kBranchesPerKey = 50;
constexpr size_t kEndpointsPerKeyBranch = 2;
constexpr size_t kKeyBranchDepthMax = 5;

// Returns the ancestors of a branch that the key has created, including deleted ones. The oldest is last.
std::vector<const state::Branch*> own_ancestors(const Call& call, const std::string& branch_id) {
  state::TenantConfig& tenant = *call.unchecked_project();
  const std::vector<std::string> own = created_branches(call);
  std::vector<const state::Branch*> found;
  const state::TimelineConfig* each = control::find_branch_by_id(tenant, branch_id);
  while (each != nullptr && each->ancestor_id) {
    each = std::as_const(tenant).find_timeline(*each->ancestor_id);
    if (each != nullptr && std::ranges::count(own, each->branch.id) > 0) found.push_back(&each->branch);
  }
  return found;
}

}  // namespace

// Other options of a new branch, such as reserved ids, may change its parent. The parent's past may hold data that was
// removed on purpose.
void check_restricted_branch_options(const Call& call, const Input& branch) {
  if (!call.key.is_restricted()) return;
  const std::string parent = branch["parent_id"].text(call.key.branches_of);
  if ((parent != call.key.branches_of && !is_authorized(call, Permission::kUseBranch, {.branch_id = parent})) ||
      branch["parent_lsn"] || branch["parent_timestamp"])
    reject_request(
        kPermissionDenied,
        fmt::format("this API key can create branches only from the current state of {} or of its own branches",
                    call.key.branches_of));
  if (branch)
    branch.check_known_fields(
        {"name", "replaces", "parent_id", "expires_at", "ttl_seconds", "protected", "init_source"});
  branch["init_source"].one_of({"parent-data"});
}

state::TimelineConfig& branch_or_key_parent(Call& call, const std::string& branch_id) {
  if (!call.key.is_restricted() || branch_id != call.key.branches_of) return call.branch(branch_id);
  state::TimelineConfig* parent = control::find_branch_by_id(call.project(), branch_id);
  if (parent == nullptr || !parent->branch.is_listed())
    reject_request(kObjectNotFound, "the parent branch of this API key was deleted");
  return *parent;
}

void claim_branch(Call& call, state::TimelineConfig& timeline, state::UnixMillis now) {
  if (!call.key.is_restricted()) return;
  if (branch_or_key_parent(call, call.key.branches_of).branch.has_source)
    reject_request(kPermissionDenied, "a restricted key cannot copy a branch that follows a source",
                   "Ask an admin for a key for the branches of an anonymized copy.");
  state::TenantConfig& tenant = call.project();
  std::vector<std::string> ids = created_branches(call);
  // A branch that has lost its expiry time is not the key's any longer, even if it gets one again later.
  std::erase_if(ids,
                [&](const std::string& id) { return !is_authorized(call, Permission::kUseBranch, {.branch_id = id}); });
  const auto is_live = [&](const std::string& id) { return !control::find_branch_by_id(tenant, id)->branch.deleted; };
  if (std::ranges::count_if(ids, is_live) >= kBranchesPerKey)
    reject_request(kNotAllowed, fmt::format("this API key has reached its limit of {} branches", kBranchesPerKey),
                   "Delete one first.");
  if (own_ancestors(call, timeline.branch.id).size() >= kKeyBranchDepthMax)
    reject_request(kNotAllowed,
                   fmt::format("the branches of this API key can be nested at most {} deep", kKeyBranchDepthMax));
  ids.push_back(timeline.branch.id);
  call.cluster.stage({control::kKeyBranchesKind, std::to_string(call.key.id), call.key.project, json_text(ids)});
  if (timeline.branch.expires_at == 0) timeline.branch.expires_at = now + kDefaultLifetimeMs;
}

void check_restricted_lifetime(const Call& call, const state::Branch& branch, state::UnixMillis now) {
  if (!call.key.is_restricted()) return;
  // Otherwise a chain of children could retain an old state of the key's parent for ever.
  const std::vector<const state::Branch*> ancestors = own_ancestors(call, branch.id);
  const state::Branch& first = ancestors.empty() ? branch : *ancestors.back();
  const state::UnixMillis latest = (first.created_at != 0 ? first.created_at : now) + kLifetimeDaysMax * 24 * kHourMs;
  if (branch.is_protected || branch.expires_at == 0 || branch.expires_at > latest)
    reject_request(
        kPermissionDenied,
        fmt::format(
            "the branches of this API key must expire within {} days of their creation, and their children within the same days",
            kLifetimeDaysMax),
        "Ask a person to keep the branch for longer.");
}

void check_restricted_endpoints(Call& call, const control::Operation& operation,
                                const state::TimelineConfig& timeline) {
  if (!call.key.is_restricted()) return;
  auto count =
      static_cast<size_t>(std::ranges::count(call.endpoints_of(timeline), false, &state::Endpoint::is_point_in_time) +
                          std::ranges::count(operation.steps, control::StepKind::kPutEndpoint, &control::Step::kind));
  for (const control::Operation& other : or_throw(control::open_operations(call.cluster, operation.tenant))) {
    if (other.branch_id == timeline.branch.id)
      count += std::ranges::count(other.steps, control::StepKind::kPutEndpoint, &control::Step::kind);
  }
  if (count >= kEndpointsPerKeyBranch)
    reject_request(kNotAllowed,
                   fmt::format("a branch of this API key can have at most {} endpoints", kEndpointsPerKeyBranch));
}

}  // namespace helium::api
