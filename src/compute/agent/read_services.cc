#include "compute/agent/read_services.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/quantity.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/postgres/data_directory.h"
#include "compute/agent/pages/first_catalogs.h"
#include "compute/agent/pages/page_compare.h"
#include "common/base/failpoint.h"

namespace helium::agent {
namespace {

std::string describe_waiters(const std::vector<vfs::ProcessWait>& waits, vfs::WaitKind kind) {
  const auto oldest = std::ranges::find(waits, kind, &vfs::ProcessWait::kind);
  if (oldest == waits.end()) return "";
  const auto others = std::ranges::count(waits, kind, &vfs::ProcessWait::kind) - 1;
  return fmt::format(", process {} needs {}{}", oldest->pid, oldest->description,
                     others == 0 ? "" : fmt::format(", {} more are waiting", others));
}

}  // namespace

Status ReadServices::make_cache() {
  vfs::CacheOptions options;
  options.pgdata_dir = kPgdata;
  options.cache_dir = kCache;
  if (const auto megabytes = failpoint_number(Failpoint::kArenaMb)) options.arena_bytes = *megabytes << 20;
  options.budget_bytes = spec_.cache_bytes;
  options.temporary_limit_bytes = spec_.disk_limits.temporary_limit_bytes;
  options.disk_reserve_bytes = spec_.disk_limits.disk_reserve_bytes;
  if (failpoint_is_set(Failpoint::kCacheWaitsForStorage)) options.stall_timeout = std::chrono::hours(1);
  if (failpoint_is_set(Failpoint::kCacheStress)) options.stress = compare_evicted_page;
  HELIUM_ASSIGN(auto cache, vfs::CacheServer::create(options));
  const MutexLock lock(mutex_);
  cache_ = std::move(cache);
  return {};
}

Status ReadServices::connect(const WalRole& role, std::function<void()> on_fenced,
                             std::function<void(const Error&)> on_history_conflict) {
  const MutexLock lock(mutex_);
  if (canceled_) return fail(ErrorCode::kCanceled, "the compute is stopping");
  PageClient::Options options{
      .routes = routes_,
      .timeline = spec_.timeline,
      .term = role.term(),
      .pg_version = spec_.pg_version,
      .on_fenced = std::move(on_fenced),
      .primary = spec_.mode == EndpointMode::kPrimary,
      .history = role.term_history(),
      .on_history_conflict = std::move(on_history_conflict),
  };
  client_ = std::make_shared<PageClient>(options);
  // The prefetch connection gets no callbacks, so only the main connection reports fencing and history conflicts.
  options.on_fenced = nullptr;
  options.on_history_conflict = nullptr;
  prefetch_client_ = std::make_shared<PageClient>(options);
  return {};
}

Status ReadServices::start(const wire::BootstrapReply& bootstrap, const WalRole& role) {
  source_ = std::make_unique<PageserverSource>(PageserverSource::Options{
      .client = &client(),
      .start_lsn = bootstrap.lsn,
      .shipped_lsn = [&role] { return role.read_lsn(); },
      .to_storage_lsn = [&role](Lsn lsn) { return role.to_storage_lsn(lsn); },
      .writes_are_stored = [&role] { return role.writes_are_stored(); },
      .prefetch_connection = &prefetch_client(),
  });
  HELIUM_TRY(cache().start(source_.get()));
  if (!failpoint_is_set(Failpoint::kNoPrewarm))
    cache().prefetch_small_relations(first_catalogs(bootstrap, spec_.will_clear_secrets));
  return {};
}

std::vector<StorageWait> ReadServices::waits() const {
  const vfs::CacheMetrics cache = this->cache().metrics();
  std::vector<StorageWait> waits;
  if (const auto oldest = client().oldest_outstanding()) {
    const std::string waiters = describe_waiters(cache.waits, vfs::WaitKind::kPage);
    waits.push_back({"a page",
                     fmt::format("the pageserver at {}: {}{}", to_string(oldest->pageserver), oldest->reason, waiters),
                     oldest->id, StorageWait::Delays::kPages});
  }
  if (const auto oldest = std::ranges::find(cache.waits, vfs::WaitKind::kDiskSpace, &vfs::ProcessWait::kind);
      oldest != cache.waits.end()) {
    waits.push_back({"free space in the cache",
                     fmt::format("the pageserver at {} has not yet confirmed {} of written blocks{}",
                                 to_string(client().slowest_shard().pageserver()), format_size(cache.unstored_bytes),
                                 describe_waiters(cache.waits, vfs::WaitKind::kDiskSpace)),
                     static_cast<uint64_t>(oldest->since.time_since_epoch().count())});
  }
  return waits;
}

void ReadServices::set_routes(const ShardRoutes& routes) {
  const MutexLock lock(mutex_);
  routes_ = routes;
  if (client_) client_->set_routes(routes);
  if (prefetch_client_) prefetch_client_->set_routes(routes);
}

std::vector<ReadServices::ShardStatus> ReadServices::shards() const {
  const MutexLock lock(mutex_);
  std::vector<ShardStatus> shards;
  for (const ShardRoutes::Shard& each : routes_.shards) shards.push_back({each.pageservers.front()});
  for (uint32_t number = 0; client_ && number < client_->shard_count(); ++number)
    shards[number] = {client_->shard(number).pageserver(), client_->shard(number).connected()};
  return shards;
}

ReadServices::AwaitedShard ReadServices::awaited_shard() const {
  const MutexLock lock(mutex_);
  const auto oldest = client_ ? client_->oldest_outstanding() : std::nullopt;
  if (!oldest) return {0, routes_.shards.front().pageservers.front()};
  return {oldest->shard, oldest->pageserver};
}

void ReadServices::kill_postgres() {
  const MutexLock lock(mutex_);
  if (!cache_) return;
  cache_->fence();
  cache_->kill_all();
}

void ReadServices::cancel() {
  std::shared_ptr<PageClient> client, prefetch_connection;
  {
    const MutexLock lock(mutex_);
    canceled_ = true;
    client = client_;
    prefetch_connection = prefetch_client_;
  }
  // Called without the lock, because the client's threads may be about to call kill_postgres().
  if (client) client->stop();
  if (prefetch_connection) prefetch_connection->stop();
}

void ReadServices::stop() {
  if (has_cache()) cache().stop();
}

}  // namespace helium::agent
