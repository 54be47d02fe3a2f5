#include "common/auth/claims.h"

namespace helium::auth {

std::string_view role_name(Role role) {
  switch (role) {
    case Role::kControl: return "control plane";
    case Role::kPageserver: return "pageserver";
    case Role::kSafekeeper: return "safekeeper";
    case Role::kBroker: return "storage broker";
    case Role::kCompute: return "compute";
    case Role::kReader: return "read-only compute";
    case Role::kReplica: return "replica";
    case Role::kNode: return "node";
    case Role::kOperator: return "cluster operator";
  }
  return "unknown role";
}

bool permits(const Claims& claims, Action action, const std::optional<TenantTimelineId>& timeline) {
  using enum Action;
  const auto is = [&](auto... allowed) { return ((action == allowed) || ...); };
  const bool is_own = timeline == claims.timeline;
  switch (claims.role) {
    case Role::kControl: return is(kManage, kReadTimelineStatus, kLease, kReadPages, kStreamWal, kCallShard);
    case Role::kPageserver: return is(kStreamWal, kFeedWal, kSubscribe, kCallShard);
    case Role::kSafekeeper: return is(kReadTimelineStatus, kStreamWal, kFeedWal, kReadTail, kPublish, kSubscribe);
    case Role::kBroker: return false;
    case Role::kCompute: return is_own && is(kReadPages, kStreamWal, kReadTail, kWriteWal);
    case Role::kReader: return is_own && is(kReadTimelineStatus, kLease, kReadPages, kStreamWal);
    case Role::kReplica: return is_own && is(kStreamWal);
    case Role::kNode: return is(kCallAsNode);
    case Role::kOperator: return is(kOperate);
  }
  return false;
}

}  // namespace helium::auth
