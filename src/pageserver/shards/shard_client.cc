#include "pageserver/shards/shard_client.h"

#include <fmt/format.h>
#include <future>

#include "common/http/client.h"
#include "common/wire/json_reader.h"
#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/format.h"
#include "common/base/threads/thread.h"

namespace helium::pageserver {
namespace {

// Writes the claim that marks a shard as deleted, unless it exists. Another claim can take the generation first,
// because the shard may fail over, or its pageserver may still be executing a deletion whose request has timed out.
Status claim_as_deleted(layer::RemoteTenant& remote) {
  constexpr int kAttempts = 3;
  for (int attempt = 1;; ++attempt) {
    HELIUM_ASSIGN(const layer::Claim claim, remote.newest_claim());
    if (claim.owner == layer::Claim::kDeleted) return {};
    Status claimed = remote.claim({claim.generation + 1, std::string(layer::Claim::kDeleted), claim.assignment});
    if (claimed || attempt == kAttempts) return claimed;
  }
}

}  // namespace

Result<nlohmann::json> call_shard_at(const std::string& address, const ShardId& shard, const ShardCall& call) {
  HELIUM_ASSIGN(const HostPort server, parse_host_port(address));
  HELIUM_ASSIGN(const std::string body,
                http::expect_ok(http::request(server, call.method, "/v1/tenant/" + to_string(shard) + call.path,
                                              call.body.is_null() ? "" : call.body.dump(), call.timeout)));
  return wire::parse_json_object(body);
}

// A pageserver that hangs would hold a long call until its timeout, although the shard has failed over.
Result<nlohmann::json> ShardClient::send(const std::string& address, const ShardId& shard, const ShardCall& call) {
  if (call.timeout <= ShardCall().timeout) return transport_(address, shard, call);
  const auto task =
      std::make_shared<std::packaged_task<Result<nlohmann::json>()>>(std::bind_front(transport_, address, shard, call));
  std::future<Result<nlohmann::json>> response = task->get_future();
  HELIUM_ASSIGN(std::thread thread, start_thread([task] { (*task)(); }));
  thread.detach();
  while (response.wait_for(std::chrono::seconds(2)) != std::future_status::ready) {
    const Result<layer::Claim> claim = layer::RemoteTenant(store_, shard).newest_claim();
    if (claim ? claim->address != address : claim.error().code == ErrorCode::kCanceled)
      return fail(ErrorCode::kUnavailable, "its pageserver has changed");
  }
  return response.get();
}

Result<nlohmann::json> ShardClient::call(const ShardId& shard, const ShardCall& call) {
  MutexLock lock(mutex_);
  std::string known = addresses_[shard];
  lock.unlock();
  Result<nlohmann::json> response =
      known.empty() ? fail(ErrorCode::kUnavailable, "no pageserver has attached it") : send(known, shard, call);
  while (!response) {
    const Result<layer::Claim> claim = layer::RemoteTenant(store_, shard).newest_claim();
    if (!claim && known.empty()) response = fail(ErrorCode::kUnavailable, claim.error().message);
    if (!claim || claim->address.empty() || claim->address == known) break;
    lock.lock();
    addresses_[shard] = known = claim->address;
    lock.unlock();
    response = send(known, shard, call);
  }
  if (response) return response;
  Error error = std::move(response).error();
  if (error.code == ErrorCode::kNotFound || error.code == ErrorCode::kTimeout) error.code = ErrorCode::kUnavailable;
  error.message = fmt::format("shard {}: {}", shard.number, error.message);
  return fail(std::move(error));
}

Status ShardClient::delete_shards(const TenantId& tenant, const std::function<bool(const ShardId&)>& is_obsolete) {
  HELIUM_ASSIGN(const std::set<ShardId> listed, layer::RemoteTenant::list_tenants(*store_, to_string(tenant) + "-"));
  std::vector<ShardId> shards;
  std::ranges::copy_if(listed, std::back_inserter(shards), is_obsolete);
  for (const ShardId& shard : shards) {
    if (call(shard, {"DELETE", "/obsolete", nullptr, std::chrono::seconds(2)})) continue;
    layer::RemoteTenant remote(store_, shard);
    if (const Status claimed = claim_as_deleted(remote); !claimed)
      return fail(ErrorCode::kUnavailable, fmt::format("could not delete shard {}: {}", shard, claimed.error().message),
                  "Try again.");
    HELIUM_TRY(remote.remove_all());
  }
  return {};
}

}  // namespace helium::pageserver
