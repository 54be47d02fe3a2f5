// ShardClient sends requests to the pageservers that own shards. It takes each address from the shard's claim, and
// reads the claim again after an error, so it follows a shard that moves. It blocks, and is thread safe.

#pragma once

#include <map>

#include "common/base/threads/mutex.h"
#include "common/io/net.h"
#include "common/object_store/shard_map.h"

namespace helium::pageserver {

struct ShardCall {
  std::string method;
  std::string path;  // what follows /v1/tenant/SHARD, including any query
  nlohmann::json body = nullptr;
  Timeout timeout = std::chrono::seconds(30);
};

// Sends one request to the management API at `address`. Errors: those of http::expect_ok().
Result<nlohmann::json> call_shard_at(const std::string& address, const ShardId& shard, const ShardCall& call);
using ShardTransport = std::function<decltype(call_shard_at)>;

class ShardClient {
 public:
  ShardClient(std::shared_ptr<ObjectStore> store, ShardTransport transport)
      : store_(std::move(store)), transport_(std::move(transport)) {}

  // Errors name the shard. kNotFound becomes kUnavailable, because only shard 0 decides what exists.
  Result<nlohmann::json> call(const ShardId& shard, const ShardCall& call);
  // Deletes the tenant's shards other than 0 for which `is_obsolete` returns true, in the object store, and at their
  // pageservers if those respond. The call may be repeated.
  Status delete_shards(const TenantId& tenant, const std::function<bool(const ShardId&)>& is_obsolete);

 private:
  Result<nlohmann::json> send(const std::string& address, const ShardId& shard, const ShardCall& call);

  const std::shared_ptr<ObjectStore> store_;
  const ShardTransport transport_;
  Mutex mutex_;
  std::map<ShardId, std::string> addresses_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
