#include "control/features/store_move/move_commands.h"

#include <thread>

#include "common/base/output.h"
#include "common/object_store/encryption/encrypted_store.h"
#include "common/object_store/move/store_mover.h"
#include "common/object_store/open_store.h"
#include "common/object_store/shared_store.h"
#include "common/state/notice.h"
#include "common/state/work_lock.h"
#include "control/clients/store_ownership.h"
#include "control/features/backup/cluster_keys.h"
#include "control/features/backup/restore_record.h"
#include "control/features/backup/state_upload.h"
#include "control/features/encryption/key_access.h"
#include "control/features/store_move/move_rules.h"
#include "control/features/store_move/move_runner.h"
#include "control/features/verification/scrub.h"
#include "control/store/etcd/replica.h"

namespace helium::store_move {
namespace {

// Returns anything but an absolute path unchanged.
std::string without_links(const std::string& text) {
  std::error_code error;
  const std::filesystem::path path = std::filesystem::weakly_canonical(text, error);
  return !text.starts_with('/') || error ? text : (path.has_filename() ? path : path.parent_path()).string();
}

bool is_at_target(const state::ClusterConfig& config, const StoreMove& move) {
  return StoreLocation{config.object_store, config.s3} == move.target &&
         config.store_encrypted == move.is_target_encrypted;
}

// A move removes what the source lacks, so the target may have only what a canceled move of this cluster has left.
Status check_target_is_unused(ObjectStore& target, const StoreMove& move, bool has_canceled_move) {
  if (has_canceled_move && seems_encrypted(target) == move.is_target_encrypted) return {};
  for (const std::string_view name : kTopLevelNames) {
    if (has_canceled_move && name == "moves") continue;
    HELIUM_ASSIGN(const auto objects, target.list_after(fmt::format("{}/", name), "", 1));
    if (!objects.empty())
      return fail(ErrorCode::kExists, fmt::format("{} is not empty: it has '{}'", target.describe(), objects[0].key),
                  "Nothing was changed. Choose an empty directory or prefix.");
  }
  return {};
}

Result<std::shared_ptr<ObjectStore>> open_source_without_key(const state::Cluster& cluster) {
  return open_untested_store({cluster.object_store()->text, cluster.config.s3});
}

Result<std::shared_ptr<ObjectStore>> create_target(const StoreLocation& location) {
  if (location.is_directory()) HELIUM_TRY(create_shared_directory(location.text));
  return open_store(location);
}

Status remove_stored_move(state::Cluster& cluster) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_final_records(cluster));
  HELIUM_TRY(cluster.refresh());
  const std::optional<StoreMove> move = cluster.config.store_move;
  if (!move) return fail(ErrorCode::kInvalid, "the object store is not moving");
  if (move->phase == StoreMovePhase::kFinishing) {
    HELIUM_ASSIGN(const auto source, open_source_without_key(cluster));
    HELIUM_ASSIGN(const auto target, open_untested_store(move->target));
    HELIUM_TRY(state::etcd::confirm_leadership(cluster.dir()));
    HELIUM_TRY(withdraw_final_records(*source, *target, cluster.config.cluster_id));
  }
  return cluster.update(TenantId(), [](state::ClusterConfig& config) {
    config.store_move.reset();
    return Status();
  });
}

}  // namespace

Status begin_move(state::Cluster& cluster, StoreMove move) {
  move.target.text = without_links(move.target.text);
  move.nonce = new_move_nonce();
  if (const std::optional<StoreMove>& running = cluster.config.store_move;
      running ? running->target == move.target && running->is_target_encrypted == move.is_target_encrypted
              : is_at_target(cluster.config, move))
    return {};
  const StoreLocation source{without_links(cluster.object_store()->text), cluster.config.s3};
  const std::string dir = without_links(cluster.dir());
  const auto check_state = [&]() -> Status {
    HELIUM_TRY(check_move(cluster.config, dir, source, move));
    HELIUM_TRY(backup::check_restore_is_finished(cluster));
    HELIUM_ASSIGN(const bool is_rotating, backup::is_cluster_key_rotating(cluster));
    if (!is_rotating) return {};
    return fail(ErrorCode::kInvalid, "the cluster key is being rotated", "Finish the rotation first.");
  };
  HELIUM_TRY(check_state());
  HELIUM_ASSIGN(const state::WorkLock lock, encryption::lock_keys(cluster, state::WorkLock::Mode::kExclusive));
  HELIUM_TRY(clients::check_store_is_not_foreign(cluster));

  print_progress("Testing {} ...", move.target.text);
  HELIUM_TRY(confirm_storage_daemons(cluster.config));
  HELIUM_ASSIGN(const auto source_store, open_source_without_key(cluster));
  HELIUM_TRY(check_has_no_other_cluster(*source_store, cluster.config.cluster_id));
  HELIUM_ASSIGN(const std::shared_ptr<ObjectStore> target, create_target(move.target));
  const MoveRecords records(*target, cluster.config.cluster_id);
  HELIUM_ASSIGN(const bool has_canceled_move, records.is_unfinished_target());
  HELIUM_TRY(check_target_is_unused(*target, move, has_canceled_move));
  HELIUM_TRY(state::check_not_interrupted());
  // The cluster key may have been rotated since the canceled move created its keys.
  if (!cluster.config.store_encrypted && seems_encrypted(*target) == true)
    HELIUM_TRY(DataKeys(target, wrapping_keys_in(cluster.store_key_file())).current(kClusterKeyOwner));
  HELIUM_TRY(MoveRecords(*source_store, cluster.config.cluster_id).put(MoveRecords::kMoving, move.target.text));
  HELIUM_TRY(records.put(MoveRecords::kStarted, source.text));
  HELIUM_TRY(cluster.update(TenantId(), [&](state::ClusterConfig& config) -> Status {
    HELIUM_TRY(check_state());
    config.store_move = move;
    return {};
  }));
  // The daemons learn of the target only from the configuration. Nothing is copied before they have confirmed it.
  const Status confirmed = confirm_storage_daemons(cluster.config);
  if (confirmed) return {};
  HELIUM_TRY(remove_stored_move(cluster));
  if (!has_canceled_move) (void)target->remove(records.key(MoveRecords::kStarted));  // Another move accepts it.
  return confirmed;
}

Status replace_lost_store(state::Cluster& cluster, StoreMove move) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_final_records(cluster));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const auto source, open_source_without_key(cluster));
  if (source->list("markers/"))
    return fail(ErrorCode::kInvalid, fmt::format("{} still responds", source->describe()), "Omit --old-store-is-lost.");
  move.target.text = without_links(move.target.text);
  const std::optional<StoreMove> running = cluster.config.store_move;
  const bool has_all_objects =
      running && running->phase == StoreMovePhase::kFinishing && running->target == move.target;
  if (!has_all_objects)
    HELIUM_TRY(check_move(cluster.config, without_links(cluster.dir()), *cluster.object_store(), move));
  HELIUM_ASSIGN(const auto target, create_target(move.target));
  HELIUM_TRY(has_all_objects
                 ? MoveRecords(*target, cluster.config.cluster_id).put(MoveRecords::kComplete, source->describe())
                 : check_target_is_unused(*target, move, false));
  HELIUM_TRY(cluster.update(TenantId(), [&](state::ClusterConfig& config) {
    switch_to_target(config, has_all_objects ? *running : move);
    return Status();
  }));
  print_line("The object store is {}. Run 'helium restart' on each node, and 'helium tenant attach' for each project. "
             "'helium cluster scrub' then shows what is lost.",
             move.target.text);
  return {};
}

Status follow_move(state::Cluster& cluster, bool waits) {
  const std::optional<StoreMove> move = cluster.config.store_move;
  const std::string source = cluster.object_store()->text;
  std::string printed;
  for (int tick = 0; cluster.config.store_move; ++tick) {
    const StoreMove& current = *cluster.config.store_move;
    const std::string progress = current_progress();
    const std::string line = fmt::format("Moving to {}{}{}{}", current.target.text,
                                         current.phase == StoreMovePhase::kCopying ? "" : ", with uploads paused",
                                         progress.empty() ? "" : ": ", progress);
    if (!waits) {
      print_line("{}", line);
      return {};
    }
    if (tick % 10 == 0 && std::exchange(printed, line) != line) print_progress("{}", line);
    if (!state::check_not_interrupted())
      return fail(ErrorCode::kCanceled, "the command was interrupted, but the move continues",
                  "Follow it with 'helium store move', or end it with 'helium store move --cancel'.");
    std::this_thread::sleep_for(std::chrono::milliseconds(200));
    HELIUM_TRY(cluster.refresh());
  }
  if (move && !is_at_target(cluster.config, *move)) return fail(ErrorCode::kCanceled, "the move was canceled");
  if (const Status uploaded = waits ? backup::upload_state(cluster) : Status(); !uploaded)
    print_progress("warning: {}", uploaded.error().message);
  print_line("The object store is {}, and it is {}encrypted.", cluster.object_store()->text,
             cluster.config.store_encrypted ? "" : "not ");
  if (!move) return {};
  print_progress("Checking the backup in the new store ...");
  if (const Status checked = verification::scrub_now(cluster, {}); !checked)
    return fail(checked.error().code,
                "the cluster has moved, but its backup is not verified: " + checked.error().message,
                fmt::format("Do not delete {} until 'helium cluster scrub' succeeds.", source));
  print_line("The backup is complete. The cluster no longer uses {}, so you can delete it.", source);
  return {};
}

Status cancel_move(state::Cluster& cluster) {
  const std::string target = cluster.config.store_move.value_or(StoreMove()).target.text;
  HELIUM_TRY(remove_stored_move(cluster));
  print_line("The move is canceled. Delete the partial copy in {}, unless you want to continue it later.", target);
  return {};
}

}  // namespace helium::store_move
