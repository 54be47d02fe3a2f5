#include "control/features/store_move/move_runner.h"

#include <thread>

#include "common/base/failpoint.h"
#include "common/base/log.h"
#include "common/base/quantity.h"
#include "common/base/threads/for_each.h"
#include "common/http/client.h"
#include "common/object_store/encryption/encrypted_store.h"
#include "common/object_store/move/store_mover.h"
#include "common/object_store/open_store.h"
#include "control/features/store_move/move_rules.h"
#include "control/nodes/orders.h"
#include "control/store/etcd/marker_options.h"
#include "control/store/etcd/replica.h"

namespace helium::store_move {
namespace {

using namespace std::chrono_literals;

constexpr control::TaskKind kStoreMoveTask{"store move"};
constexpr auto kConfirmTimeout = 5s, kTargetTestTimeout = 15s, kMoveRetryDelay = 3s, kDelayAfterFailedPause = 30s;

struct {
  Mutex mutex;
  std::string text GUARDED_BY(mutex);
} latest_progress;

void set_progress(std::string text) {
  const MutexLock lock(latest_progress.mutex);
  latest_progress.text = std::move(text);
}

void report_copy_progress(const CopyProgress& progress) {
  if (progress.done_objects > 0) hit_failpoint(Failpoint::kControlDiesAt, "during store copy");
  set_progress(fmt::format("copied or read back {} of {} objects of this pass ({} of {})", progress.done_objects,
                           progress.objects, format_size(progress.done_bytes), format_size(progress.bytes)));
}

Status check_has_move(const state::ClusterConfig& config, const StoreMove& move) {
  return config.store_move == move ? Status() : fail(ErrorCode::kCanceled, "the move was canceled");
}

class LeaderMoveHost final : public StoreMoveHost {
 public:
  explicit LeaderMoveHost(state::Cluster& cluster) : cluster_(cluster) {}

  Status check_is_current(const StoreMove& move) override {
    HELIUM_TRY(state::etcd::confirm_leadership(cluster_.dir()));
    const MutexLock lock(mutex_);
    HELIUM_TRY(cluster_.refresh());
    return check_has_move(cluster_.config, move);
  }

  Status replace(const StoreMove& move, const std::optional<StoreMove>& next) override {
    const std::string phase = next ? std::string(enum_name(next->phase)) : "moved";
    hit_failpoint(Failpoint::kControlDiesAt, "before store " + phase);
    HELIUM_TRY(cluster_.update(TenantId(), [&](state::ClusterConfig& config) -> Status {
      HELIUM_TRY(check_has_move(config, move));
      config.store_move = next;
      if (!next) switch_to_target(config, move);
      return {};
    }));
    hit_failpoint(Failpoint::kControlDiesAt, "after store " + phase);
    log::info("the move of the object store has a new phase", {{"phase", phase}, {"target", move.target.text}});
    if (!next && cluster_.config.has_network()) nodes::notify_nodes(cluster_.config);
    return {};
  }

  Status confirm_daemons() override { return confirm_storage_daemons(cluster_.config); }

  // The store is opened again, because the copier has the keys in its memory.
  Status check_target_keys() override {
    set_progress("testing the encryption keys");
    const StoreMove move = cluster_.config.store_move.value();
    HELIUM_ASSIGN(const auto target,
                  open_untested_store({move.target.text, move.target.s3, cluster_.store_key_file()}));
    for (const std::string& prefix : copied_prefixes()) {
      HELIUM_TRY(check_is_current(move));
      HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, target->list(prefix));
      HELIUM_TRY(for_each_concurrently(objects.size(), 16, [&](size_t index) -> Status {
        Bytes first_byte(1);
        const Status read = objects[index].size == 0 ? Status() : target->get_range(objects[index].key, 0, first_byte);
        if (read) return {};
        return fail(ErrorCode::kUnavailable, "the new store cannot be read: " + read.error().message,
                    "If this lasts, cancel the move, empty the new store, and begin again.");
      }));
    }
    return {};
  }

  // The mover calls this before it writes a final record, so a cancellation is excluded from here on.
  Status check_owns_source() override {
    if (!final_records_lock_) {
      HELIUM_ASSIGN(state::WorkLock lock, lock_final_records(cluster_));
      final_records_lock_.emplace(std::move(lock));
    }
    const StoreLocation location = cluster_.object_store().value();
    HELIUM_ASSIGN(const auto store, open_untested_store(location));
    return Marker(store, state::control_marker_options(cluster_, location)).check();
  }

 private:
  std::optional<state::WorkLock> final_records_lock_;
  state::Cluster& cluster_;
  Mutex mutex_;  // Serializes the copier's threads, which refresh cluster_.
};

Status continue_move(state::Cluster& cluster, const StoreMove& move) {
  LeaderMoveHost host(cluster);
  if (move.phase == StoreMovePhase::kPaused) return end_interrupted_pause(move, host);
  // An encrypted store is copied as it is, together with its keys.
  HELIUM_ASSIGN(const auto source, open_untested_store({cluster.object_store()->text, cluster.config.s3}));
  HELIUM_ASSIGN(const auto target, open_untested_store(move.target));
  const bool encrypts = move.is_target_encrypted && !cluster.config.store_encrypted;
  const auto encrypting_target = encrypts ? with_encryption(target, cluster.store_key_file()) : nullptr;
  return run_store_move(move, host, *source, *target,
                        {.cluster_id = cluster.config.cluster_id,
                         .encrypting_target = encrypting_target.get(),
                         .on_progress = report_copy_progress});
}

void run_move_task(state::Cluster& cluster) {
  const std::optional<StoreMove> move = cluster.config.store_move;
  const Status done = move ? continue_move(cluster, *move) : Status();
  if (done || done.error().code == ErrorCode::kCanceled) return set_progress("");
  const std::string text = "it will be retried, because " + done.error().full_text();
  if (current_progress() != text) log::info("the move of the object store will be retried", {{"error", done.error()}});
  set_progress(text);
  if (!cluster.refresh()) return;
  const std::optional<StoreMove> stored = cluster.config.store_move;
  const bool has_ended_pause = stored && stored->phase == StoreMovePhase::kPaused && continue_move(cluster, *stored);
  // The uploads need time to catch up before the next pause.
  std::this_thread::sleep_for(has_ended_pause ? kDelayAfterFailedPause : kMoveRetryDelay);
}

}  // namespace

void add_move_reconciler(control::Engine& engine) {
  engine.add_reconciler("store move", 1s, [&engine](state::Cluster& cluster) {
    if (cluster.config.store_move)
      engine.start_task(kStoreMoveTask, "cluster", run_move_task);
    else
      set_progress("");
    return Status();
  });
}

Result<state::WorkLock> lock_final_records(const state::Cluster& cluster) {
  return state::WorkLock::acquire(cluster, "the end of the move of the object store", 2min);
}

std::string current_progress() {
  const MutexLock lock(latest_progress.mutex);
  return latest_progress.text;
}

Status confirm_storage_daemons(const state::ClusterConfig& config) {
  std::vector<std::pair<std::string, HostPort>> daemons;
  const auto add = [&](const char* kind, const auto& daemon, const HostPort& address) {
    if (const state::NodeConfig* node = config.find_node(daemon.node))
      daemons.emplace_back(
          fmt::format("{} {}{}", kind, daemon.id, config.has_network() ? " on node '" + node->name + "'" : ""),
          address);
  };
  for (const state::PageserverConfig& each : config.pageservers) add("pageserver", each, config.http_address(each));
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    if (each.role != state::SafekeeperRole::kRetired) add("safekeeper", each, config.direct_address(each).http());
  }
  if (config.has_network()) nodes::notify_nodes(config);
  const bool tests_target = config.store_move && config.store_move->phase == StoreMovePhase::kCopying;
  const auto deadline = std::chrono::steady_clock::now() + kConfirmTimeout;
  return for_each_concurrently(daemons.size(), 32, [&](size_t index) -> Status {
    const auto& [name, address] = daemons[index];
    for (;; std::this_thread::sleep_for(100ms)) {
      const Result<http::Response> response =
          http::request(address, "POST", kConfirmStorePath, "{}", tests_target ? kTargetTestTimeout : kConfirmTimeout);
      const Result<std::string> revision = http::expect_ok(response);
      if (revision && std::strtoull(revision->c_str(), nullptr, 10) >= config.revision) return {};
      if (std::chrono::steady_clock::now() < deadline) continue;
      if (response && !revision) return fail(Error(revision.error()).context(name + " cannot use the new store"));
      return fail(ErrorCode::kUnavailable,
                  name + (response ? " has not received the configuration" : " does not respond"),
                  "A move needs all pageservers and safekeepers. Run 'helium start' on its machine, or remove it.");
    }
  });
}

}  // namespace helium::store_move
