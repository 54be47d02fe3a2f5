#include "safekeeper/timeline/control_file_writer.h"

#include <algorithm>

#include "common/base/log.h"

namespace helium::safekeeper {
namespace {

constexpr auto kSavePositionsInterval = std::chrono::seconds(5);

}  // namespace

Status ControlFileWriter::save(const AcceptorState& acceptor, Lsn flushed_lsn, Lsn verify_lsn,
                               const std::function<void(ControlFile& next)>& modify) {
  const TimelineState::WalLocation location = state_.wal_location();
  ControlFile next = saved_;
  next.acceptor = acceptor;
  next.flushed_lsn = flushed_lsn;
  next.verify_lsn = verify_lsn;
  next.backup_lsn = location.backup_lsn;
  next.remote_consistent_lsn = location.remote_consistent_lsn;
  if (modify) modify(next);
  HELIUM_TRY(context_.disk().replace_file(context_.dir / kControlFileName, encode_control_file(next)));
  saved_ = std::move(next);
  state_.on_control_file_saved(saved_);
  saved_at_ = context_.now();
  return {};
}

bool ControlFileWriter::save_positions_if_due(const WalStorage* storage) {
  if (context_.now() - saved_at_ < kSavePositionsInterval) return false;
  TimelineState::Snapshot current = state_.snapshot_with_trimmed_history();
  const bool changed = current.flush_lsn != saved_.flushed_lsn || current.acceptor != saved_.acceptor ||
                       current.location.backup_lsn != saved_.backup_lsn ||
                       current.location.remote_consistent_lsn != saved_.remote_consistent_lsn;
  if (!changed) return true;
  // verify_lsn, the LSN at which crash recovery starts reading, must not exceed the flush_lsn saved with it. More WAL
  // may have been written since flush_lsn was read above, so cap verify_lsn. A timeline whose WAL files are closed
  // keeps the verify_lsn that is already in the control file.
  const Lsn verify_lsn =
      saved_.clean_close || !storage ? saved_.verify_lsn : std::min(storage->verify_lsn(), current.flush_lsn);
  if (Status written = save(current.acceptor, current.flush_lsn, verify_lsn); !written) {
    log::warn("could not save WAL positions in the control file",
              {{"timeline", to_string(context_.id())}, {"error", written.error()}});
    saved_at_ = context_.now();
    return false;
  }
  state_.install(std::move(current.acceptor));  // Only commit_lsn can have changed meanwhile.
  return false;
}

}  // namespace helium::safekeeper
