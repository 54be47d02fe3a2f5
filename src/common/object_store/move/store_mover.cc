#include "common/object_store/move/store_mover.h"

#include "common/base/check.h"
#include "common/base/log.h"

namespace helium {
namespace {

constexpr std::chrono::seconds kShortPassTime{5};
// A pause may last this long, plus three times as long as the pass before it.
constexpr std::chrono::seconds kPauseAllowance{15};
// One pass copies, and the next reads back. Only requests that began before the pause can make more necessary.
constexpr int kPausedPassesMax = 6;

StoreMove in_phase(StoreMove move, StoreMovePhase phase) {
  move.phase = phase;
  move.nonce = new_move_nonce();
  return move;
}

}  // namespace

Status end_interrupted_pause(const StoreMove& move, StoreMoveHost& host) {
  CHECK(move.phase == StoreMovePhase::kPaused);
  return host.replace(move, in_phase(move, StoreMovePhase::kCopying));
}

Status withdraw_final_records(ObjectStore& source, ObjectStore& target, const std::string& cluster_id) {
  const MoveRecords records(source, cluster_id);
  HELIUM_TRY(source.remove(records.key(MoveRecords::kMoved)));
  if (const Status removed = target.remove(records.key(MoveRecords::kComplete)); !removed)
    log::warn("the target of the abandoned move may appear complete, so do not restore from it",
              {{"error", removed.error()}});
  return {};
}

Status run_store_move(StoreMove move, StoreMoveHost& host, ObjectStore& source, ObjectStore& target,
                      const StoreCopier::Options& options) {
  StoreCopier copier(source, target, options);
  const auto is_current = [&] { return host.check_is_current(move); };
  const auto enter = [&](StoreMovePhase phase) -> Status {
    const StoreMove next = in_phase(move, phase);
    HELIUM_TRY(host.replace(move, next));
    move = next;
    return {};
  };

  CHECK(move.phase != StoreMovePhase::kPaused);
  if (move.phase == StoreMovePhase::kCopying) {
    HELIUM_TRY(host.confirm_daemons());
    const auto now = std::chrono::steady_clock::now;
    auto pass_began = now();
    bool must_check_keys = options.encrypting_target != nullptr;
    for (int passes = 1;; ++passes, pass_began = now()) {
      HELIUM_ASSIGN(const CopyPass pass, copier.run_pass(false, is_current));
      if (passes == 1 || pass.transfer_time >= kShortPassTime) continue;
      // The source has no keys that a pass could compare. After a long check, the copier must catch up again.
      const auto check_began = now();
      if (std::exchange(must_check_keys, false)) HELIUM_TRY(host.check_target_keys());
      if (now() - check_began < kShortPassTime) break;
    }
    HELIUM_TRY(host.confirm_daemons());  // A pause would be useless if one is down.
    const auto may_stay_paused = [&, deadline = now() + kPauseAllowance + 3 * (now() - pass_began)] {
      return now() < deadline ? is_current() : fail(ErrorCode::kTimeout, "the last objects took too long to copy");
    };
    HELIUM_TRY(enter(StoreMovePhase::kPaused));
    HELIUM_TRY(host.confirm_daemons());
    for (int passes = 1;; ++passes) {
      HELIUM_ASSIGN(const CopyPass pass, copier.run_pass(true, may_stay_paused));
      if (pass.were_equal) break;
      if (passes == kPausedPassesMax)
        return fail(ErrorCode::kUnavailable, "the two stores still differ although the cluster writes to neither",
                    "Check that no other program changes them.");
    }
    HELIUM_TRY(enter(StoreMovePhase::kFinishing));
  }

  const auto may_finish = [&]() -> Status {
    const Status owned = host.check_owns_source();
    HELIUM_TRY(is_current());
    if (!owned && owned.error().code == ErrorCode::kFenced)
      HELIUM_TRY(withdraw_final_records(source, target, options.cluster_id));
    return owned;
  };
  // In this order, a restore accepts at least one of the stores at any moment. A restore from the source writes its
  // marker and then reads kMoved, and this does the opposite, so at most one of the two succeeds.
  HELIUM_TRY(may_finish());
  HELIUM_TRY(MoveRecords(target, options.cluster_id).put(MoveRecords::kComplete, source.describe()));
  HELIUM_TRY(is_current());
  HELIUM_TRY(MoveRecords(source, options.cluster_id).put(MoveRecords::kMoved, target.describe()));
  HELIUM_TRY(may_finish());
  HELIUM_TRY(host.replace(move, std::nullopt));
  (void)copier.remove_progress();  // What remains is small, and nothing reads it.
  return {};
}

}  // namespace helium
