// Handles the routes that begin, show and cancel the split of a project.

#include "common/base/quantity.h"
#include "control/api/call.h"
#include "control/clients/shards.h"
#include "control/controller/split_requests.h"
#include "control/core/operations/split.h"

namespace helium::api {
namespace {

std::string describe_split_progress(const state::ClusterConfig& config, const state::TenantConfig& tenant,
                                    const control::Split& split) {
  if (!split.error.empty()) return "Waiting: " + split.error;
  if (tenant.shard_map.serving_count() > split.former_shards) return "Switching the endpoints to the new shards";
  if (split.is_canceling) return "Discarding the new shards";
  if (split.former_shards + split.attached.size() < split.shards) return "Creating the new shards";
  const Result<clients::TenantShards> reported = clients::get_shards(config, tenant.id);
  if (!reported) return "Waiting: " + reported.error().message;
  uint64_t branches = 0, unfiltered_bytes = 0, lag_bytes = 0;
  for (const clients::ShardStatus& each : reported->shards) {
    if (each.id.number < split.former_shards) continue;
    branches = std::max(branches, each.missing_timelines);
    unfiltered_bytes += each.unfiltered_bytes;
    lag_bytes = std::max(lag_bytes, each.lag_bytes);
  }
  if (branches > 0) return fmt::format("Copying the branches, {} left", branches);
  if (unfiltered_bytes > 0) return fmt::format("Dividing the data, {} left to read", format_size(unfiltered_bytes));
  return fmt::format("Uploading and catching up, {} of WAL left", format_size(lag_bytes));
}

json show_split(Call& call) {
  const state::TenantConfig& tenant = call.project();
  const control::Split split = or_throw(control::load_split(call.cluster, tenant.id));
  if (split.status == control::SplitStatus::kNone) reject_request(kObjectNotFound, "the project has never been split");
  json view{{"status", enum_name(split.status)},
            {"former_shards", split.former_shards},
            {"shards", split.shards},
            {"is_automatic", split.is_automatic},
            {"is_committed",
             tenant.shard_map.serving_count() > split.former_shards || split.status == control::SplitStatus::kFinished},
            {"created_at", rfc3339(split.created_at)}};
  if (split.is_running()) view["progress"]["message"] = describe_split_progress(call.cluster.config, tenant, split);
  if (!split.is_running()) view["ended_at"] = rfc3339(split.ended_at);
  if (!split.error.empty()) view["error"]["message"] = split.error;
  return {{"split", view}};
}

json post_split(Call& call) {
  const TenantId id = call.project().id;
  call.body.check_known_fields({"shards"});
  const int64_t count = call.body["shards"].required().integer(-kJsonIntegerMax, kJsonIntegerMax, 0);
  or_throw(controller::request_split(call.cluster, id, count));
  call.audit_details["shards"] = std::to_string(count);
  controller::continue_split(call.engine, id);
  return show_split(call);
}

json delete_split(Call& call) {
  const TenantId id = call.project().id;
  or_throw(control::cancel_split(call.cluster, id));
  controller::continue_split(call.engine, id);
  return show_split(call);
}

}  // namespace

// A split uses the resources of the whole cluster and cannot be undone, and its errors name daemons.
Routes split_routes() {
  using enum Permission;
  return {{"POST", "P/split", kOperator, post_split, nullptr, 202},
          {"GET", "P/split", kOperator, show_split},
          {"DELETE", "P/split", kOperator, delete_split}};
}

}  // namespace helium::api
