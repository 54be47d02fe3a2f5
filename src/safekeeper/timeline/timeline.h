// Timeline is one timeline at one safekeeper. Its directory holds the control file and the WAL segments.
//
// It owns these parts. Each part uses only those below it:
//
//   AcceptorHost       runs the commit protocol. AcceptorHost::flush() acknowledges WAL to the proposer.
//   WalEvictor         removes local WAL that is in the object store or has expired.
//   TimelineWal        opens, syncs and closes the WAL files.
//   ControlFileWriter  saves the control file.
//   TimelineState      holds the Acceptor and all positions in memory, including those of the other members.
//   TimelineListeners  notifies sessions of changes, and knows the positions of readers.
//
// All calls are thread safe. The lock order is TimelineWal::write_mutex, ControlFileWriter::mutex, and then the mutex
// inside TimelineState. Listeners may be called while write_mutex is held, but never with one of the other two.

#pragma once

#include <filesystem>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "common/base/result.h"
#include "safekeeper/timeline/acceptor_host.h"
#include "safekeeper/timeline/control_file_writer.h"
#include "safekeeper/timeline/timeline_context.h"
#include "safekeeper/timeline/timeline_listeners.h"
#include "safekeeper/timeline/timeline_state.h"
#include "safekeeper/timeline/timeline_wal.h"
#include "safekeeper/timeline/wal_evictor.h"
#include "common/base/accounts/tenant_account.h"

namespace helium::safekeeper {

class Timeline {
 public:
  // Durably creates the directory and the control file. The first segment is created on first use.
  static Status create(const Environment& environment, const std::filesystem::path& dir, const ControlFile& initial);
  // Loads a timeline by reading only its control file. Returns kNotFound if the file is missing, kCorrupt if it is
  // damaged, and kInvalid if it belongs to another safekeeper. Unless recovered() is true, call ensure_recovered()
  // before anything else. `metrics` must outlive the timeline. The destructor saves the current WAL positions in the
  // control file.
  static Result<std::shared_ptr<Timeline>> load(const Environment& environment, const std::filesystem::path& dir,
                                                uint64_t safekeeper_id, Metrics& metrics);
  // Calls load() and then ensure_recovered().
  static Result<std::shared_ptr<Timeline>> open(const Environment& environment, const std::filesystem::path& dir,
                                                uint64_t safekeeper_id, Metrics& metrics);
  bool recovered() const { return wal_.recovered(); }
  // Finds the end of WAL if a crash left it unknown. Returns kCorrupt or a disk error on failure.
  Status ensure_recovered() { return recovered() ? Status() : wal_.ensure_open(); }

  // -- the parts ------------------------------------------------------------------------------------------------------
  AcceptorHost& acceptor() { return acceptor_; }
  WalEvictor& evictor() { return evictor_; }
  TimelineWal& wal() { return wal_; }
  // The delay for each megabyte of appended WAL (backup_throttle.h). WalBackup sets it, and run_push() applies it.
  std::atomic<std::chrono::microseconds>& backup_delay() { return backup_delay_; }
  TenantAccount& account() const { return *account_; }
  TimelineListeners& listeners() { return listeners_; }
  const TimelineListeners& listeners() const { return listeners_; }

  const TenantTimelineId& id() const { return context_.id(); }
  const TimelineConstants& constants() const { return context_.constants; }
  const std::filesystem::path& dir() const { return context_.dir; }
  const Environment& environment() const { return context_.environment; }
  WalArchive* archive() const { return context_.archive.get(); }  // Null without an object store.

  // -- the current state ----------------------------------------------------------------------------------------------
  TimelineView view() const { return state_.view(); }
  RetentionInputs retention_inputs() const;
  // The promised term and the membership generation. They are read without a lock, so a listener may call them.
  uint64_t current_term() const { return state_.current_term(); }
  uint32_t current_generation() const { return state_.current_generation(); }

  // -- the progress of other members, the object store and the pageserver ---------------------------------------------
  // Records the progress that another member reported, which may advance commit_lsn (rule 7).
  void on_peer_progress(const MemberProgress& progress);
  std::vector<PeerStatus> peers() const { return state_.peers(); }
  // Returns the best peer for an automatic catch-up (rule 7, peer_follower.h), ignoring the ids in `excluded`. Returns
  // nullopt if no peer has reported more WAL that this member may take.
  std::optional<MemberProgress> choose_donor(const std::set<uint64_t>& excluded = {}) const {
    return state_.choose_donor(excluded);
  }
  // These calls record how much WAL is in the object store or durable at a pageserver. The values only increase, are
  // capped at the local commit_lsn, and are written to the control file within a few seconds. advance_backup_lsn()
  // returns true if the value increased.
  bool advance_backup_lsn(Lsn backup_lsn);
  void advance_remote_consistent_lsn(Lsn lsn);

  // -- shutdown -------------------------------------------------------------------------------------------------------
  // Stops readers and writers. Every later call that can fail returns kCanceled.
  void stop();
  // Like stop(), but returns kFenced without stopping if this member has accepted a later membership generation.
  Status stop_unless_generation_is_newer(uint64_t generation);
  // Waits for the recovery and the writes of WAL or of the control file that began before stop().
  void wait_for_file_access();
  bool stopping() const { return state_.stopping(); }

 private:
  Timeline(const Environment& environment, std::filesystem::path dir, const ControlFile& control, Metrics& metrics);

  // Each member refers to earlier ones, so the order matters.
  const TimelineContext context_;
  TimelineListeners listeners_;
  std::atomic<std::chrono::microseconds> backup_delay_{};
  const std::shared_ptr<TenantAccount> account_ = TenantAccount::of(context_.id().tenant);
  TimelineState state_;
  ControlFileWriter control_file_;
  TimelineWal wal_;
  WalEvictor evictor_;
  AcceptorHost acceptor_;
};

}  // namespace helium::safekeeper
