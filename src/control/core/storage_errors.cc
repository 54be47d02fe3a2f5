#include "control/core/storage_errors.h"

#include "control/clients/storage_api.h"

namespace helium::control {
namespace {

Error outage_error(const char* message, const Error& cause) {
  return {
      .code = kTemporarilyUnavailable, .message = message, .detail = cause.description(), .hint = "Try again later."};
}

}  // namespace

Error pageserver_outage(const Error& cause) { return outage_error("the pageserver is not available", cause); }

Error safekeeper_outage(const Error& cause) { return outage_error("too few safekeepers are available", cause); }

Error diagnose_outage(const state::ClusterConfig& config, const TenantId& tenant, Error error) {
  if (is_public(error) || !is_retryable(error) || error.code == ErrorCode::kNoSpace) return error;
  if (!clients::check_pageserver(config, tenant)) return pageserver_outage(error);
  if (const state::TenantConfig* known = config.find_tenant(tenant)) {
    std::set<uint64_t> checked{known->shards[0].pageserver};
    for (const state::ShardConfig& shard : std::span(known->shards).first(known->shard_map.serving_count()))
      if (checked.insert(shard.pageserver).second && !clients::check_pageserver(config, shard.pageserver))
        return pageserver_outage(error);
  }
  if (!clients::check_safekeeper_majority(config)) return safekeeper_outage(error);
  return error;
}

Error branch_point_error(const state::ClusterConfig& config, const TenantId& tenant, Error error) {
  // Here, kExists comes from check_one_history() and means that the WAL histories of the storage daemons conflict.
  if (error.code == ErrorCode::kExists) error.code = kHistoryConflict;
  return diagnose_outage(config, tenant, make_public(std::move(error)));
}

}  // namespace helium::control
