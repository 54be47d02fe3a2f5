// Timeline is one timeline at one safekeeper. It carries out the Acceptor's decisions on files.
//
// Its directory holds the control file and the WAL segments. Everything that a reply promises is durable before the
// call returns. append() is the exception: it only writes, and flush() syncs and returns the reply.
//
// Errors are the acceptor's (kFenced, kInvalid, kCorrupt) and the disk's. After kNoSpace nothing has changed, and the
// caller may retry later. A timeline with damaged files is kept as "broken", and every call fails with the reason.
//
// An idle timeline needs no open files or buffers, and with an object store no local WAL either. The first call that
// needs WAL files reopens them, and returns only after that. view() is accurate in all of these states. docs/internals/offload.md
// explains why no data is lost in the transitions.
//
// All calls are thread safe. write_mutex_ serializes WAL writes, control_mutex_ serializes control file writes, and
// state_mutex_ is held only briefly. They are locked in this order.

#pragma once

#include <chrono>
#include <deque>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "safekeeper/consensus/acceptor.h"
#include "safekeeper/consensus/control_file.h"
#include "safekeeper/environment.h"
#include "safekeeper/server/metrics.h"
#include "safekeeper/wal/retention.h"
#include "safekeeper/wal/wal_archive.h"
#include "safekeeper/wal/wal_storage.h"
#include "common/wire/wal_commit.h"

namespace helium::safekeeper {

class Timeline {
 public:
  enum class Residency {
    kRecovering,  // It was open during a crash, so the end of its WAL must be found first.
    kOpen,
    kClosed,      // WAL is on the local disk, and no files are open.
    kEvicted,     // No WAL is on the local disk.
  };
  static std::string_view name_of(Residency residency);
  // A consistent snapshot of the timeline's public state.
  struct View {
    wire::Membership membership;
    bool filling = false;  // True for a new member that does not count toward a quorum yet.
    uint64_t term = 0;
    uint64_t log_term = 0;
    Lsn start_lsn, flush_lsn, commit_lsn;
    TermHistory history;            // The whole adopted history.
    TermHistory committed_history;  // The entries that start at or before commit_lsn.
    Residency residency = Residency::kOpen;
    Lsn local_start_lsn;        // Earlier WAL is not on the local disk.
    Lsn backup_lsn;             // WAL up to here is in the object store. Invalid if there is none.
    Lsn remote_consistent_lsn;  // A pageserver has reported WAL up to here as durable. Invalid if unknown.
  };

  // Durably creates the directory and the control file. The first segment is created on first use.
  static Status create(const Environment& environment, const std::filesystem::path& folder, const ControlFile& initial);
  // Loads a timeline by reading only its control file. Returns kNotFound if the file is missing, kCorrupt if it is
  // damaged, and kInvalid if it belongs to another safekeeper. Unless recovered() is true, call ensure_recovered()
  // before anything else.
  static Result<std::shared_ptr<Timeline>> load(const Environment& environment, const std::filesystem::path& folder,
                                                uint64_t safekeeper_id, Metrics& metrics);
  bool recovered() const { return recovered_; }
  bool is_open() const { return openings_ > closings_; }
  // Finds the end of WAL if a crash left it unknown. Returns kCorrupt or a disk error on failure.
  Status ensure_recovered();
  // Calls load() and then ensure_recovered().
  static Result<std::shared_ptr<Timeline>> open(const Environment& environment, const std::filesystem::path& folder,
                                                uint64_t safekeeper_id, Metrics& metrics);
  // Saves the current positions in the control file.
  ~Timeline();

  const TenantTimelineId& id() const { return control_.id; }
  const ControlFile& constants() const { return control_; }  // Read only the constant fields (ids, version).
  const std::filesystem::path& folder() const { return folder_; }
  const Environment& environment() const { return environment_; }
  View view() const;
  uint64_t current_term() const { return current_term_; }  // The acceptor's term, read without a lock.
  uint32_t current_generation() const { return current_generation_; }

  // -- the proposer's messages ------------------------------------------------------------------------------------
  Result<wire::GreetingReply> greet(const wire::Greeting& greeting);
  Result<wire::VoteReply> vote(const wire::VoteRequest& request);
  Result<wire::AppendReply> elected(const wire::Elected& message);
  // Writes WAL without syncing it. Returns kUnavailable if the append leaves a gap that reaches into a later segment.
  // Any expired WAL in the gap has then been skipped, and the proposer must query the end of the log again.
  Status append(const wire::Append& append);
  wire::AppendReply flush();

  // Fetches WAL of log_term up to upto_lsn from a peer, skipping expired WAL (rule 7). `peer` is its PostgreSQL
  // protocol address.
  Status catch_up(const HostPort& peer, uint32_t generation, uint64_t log_term, const TermHistory& history,
                  Lsn upto_lsn);

  // Returns the best peer for an automatic catch-up (rule 7, peer_follower.h), ignoring the ids in `without`. Returns
  // nullopt if no peer has reported more WAL that this member may take.
  std::optional<MemberProgress> donor(const std::set<uint64_t>& without = {}) const;
  // Catches up from `donor`. Errors are those of catch_up(). Returns kUnavailable if the peer is unreachable or does
  // not know yet that the start of its log term is committed.
  Status follow(const MemberProgress& donor, const HostPort& peer);

  // Records the progress that another member reported, which may advance commit_lsn (rule 7).
  void on_peer(const MemberProgress& progress);
  // The last report of another member, and its age.
  struct Peer {
    MemberProgress progress;
    std::chrono::milliseconds age;
  };
  std::vector<Peer> peers() const;

  // -- membership changes, sent by a changer or forwarded by a proposer ------------------------------------------------
  // The reply shows whether the request took effect. After an error, such as a full disk, the outcome is unknown and
  // the caller should retry.
  Result<wire::MembershipReply> prepare(const wire::PrepareRequest& request);
  Result<wire::MembershipReply> accept(const wire::AcceptRequest& request);
  Result<wire::MembershipReply> fill(const wire::FillRequest& request);
  wire::MembershipReply membership() const;

  // -- readers ---------------------------------------------------------------------------------------------------------
  // Returns kFenced unless `term` is the acceptor's term or log term, and kLsnInFuture if `end` is after flush_lsn.
  Status check_uncommitted_read(uint64_t term, Lsn end) const;

  // Registers `changed` to be called after each change of commit_lsn, term, history or membership, and when the
  // timeline stops. It runs in the thread that made the change, so it must be quick and must not call back into the
  // timeline. Remove the listener before destroying anything that it captures.
  uint64_t add_listener(std::function<void()> changed);
  void remove_listener(uint64_t number);
  bool stopping() const { return stopping_; }

  // A reader's name and reported positions, for the status API.
  struct Reader {
    std::string name;
    std::string kind;  // "feed" for a pageserver, "replication" for PostgreSQL's protocol.
    Lsn sent, received, flushed, applied;
  };
  void note_reader(uint64_t number, Reader reader);
  std::vector<Reader> readers() const;

  // -- background maintenance, from one thread -------------------------------------------------------------------------
  // Prepares the next segment if needed, and periodically saves changed positions in the control file.
  void housekeep();
  // Set the hooks before another thread uses the timeline. Writers call them, so they must be quick.
  struct Hooks {
    std::function<void()> wants_housekeeping;
    std::function<void()> progressed;  // Called when flush_lsn, commit_lsn, the term or the history changes.
  };
  void set_hooks(Hooks hooks) { hooks_ = std::move(hooks); }

  // Stops readers and writers. Every later call fails with kCanceled.
  void stop();
  // Returns kFenced, without stopping, if it has accepted a later one.
  Status stop_unless_later_than(uint64_t generation);

  // -- WAL residency (timeline_residency.cc) ---------------------------------------------------------------------------
  // A snapshot of the inputs for the decisions in retention.h.
  struct Retention {
    Residency residency = Residency::kOpen;
    Lsn start_lsn, local_start_lsn, backup_lsn, remote_consistent_lsn;
    Lsn verify_lsn;  // The value in the control file.
    Lsn flush_lsn, commit_lsn;
    std::vector<UploaderCandidate> peers;  // silent_for is not filled in.
    std::vector<Lsn> wanted_from;          // Positions of readers, other members and the pageserver's durable state.
    bool has_writers = false;
    bool is_filling = false;
    Age idle_for{0};
  };
  Retention retention() const;
  // Null without an object store.
  WalArchive* archive() const { return archive_.get(); }
  // Returns true if the segment that contains `lsn` may be read from the local disk. A crash may leave files of other
  // segments, which can be incomplete.
  bool is_local(Lsn lsn) const;
  // A counter that increases whenever local segment files are removed that may later be recreated.
  uint64_t files_epoch() const { return files_epoch_; }

  // These calls record how much WAL is in the object store or durable at a pageserver. The values only increase, are
  // capped at the local commit_lsn, and are saved soon. note_backup() returns true if the value increased.
  bool note_backup(Lsn backup_lsn);
  void note_remote_consistent(Lsn lsn);

  // Keeps the timeline open for writing while the Writer exists.
  class Writer {
   public:
    explicit Writer(Timeline& timeline) : timeline_(timeline) { ++timeline_.writers_; }
    ~Writer() {
      timeline_.touch();
      --timeline_.writers_;
    }
    Writer(const Writer&) = delete;
    Writer& operator=(const Writer&) = delete;

   private:
    Timeline& timeline_;
  };
  // Resets the idle timer.
  void touch() { last_used_ = now(); }

  // Opens the WAL files unless they are open, restoring them from the object store if necessary. Returns kUnavailable
  // if the store is unreachable, kNoSpace, or kCorrupt.
  Status wake();
  // Closes the WAL files. Does nothing while a Writer exists.
  Status unload();
  // Closes the WAL files and removes them once the object store has all WAL. Does nothing while a Writer exists.
  Status evict();
  // Removes local WAL before `to` (see trim_to() in retention.h). Returns kInvalid if the object store does not have
  // it.
  Status trim(Lsn to);

 private:
  using TimePoint = TimeSource::TimePoint;
  Timeline(const Environment& environment, std::filesystem::path folder, ControlFile control, Metrics& metrics);

  TimePoint now() const { return environment_.time->now(); }
  Status check_running() const;
  Status write(const wire::Append& append);
  Result<bool> skip_expired();  // In timeline_skip.cc. Returns true if the log skipped to the horizon.
  bool flush_locked();  // Requires write_mutex_. Returns true if commit_lsn advanced.
  void sync(WalStorage& storage, const WalStorage::PendingSync& pending);
  bool note_durable(Lsn record_end);  // Requires write_mutex_ and state_mutex_. True if commit_lsn advanced.
  Result<wire::AppendReply> adopt(const Acceptor::ElectedDecision& decision);  // Requires write_mutex_.
  template <typename Decide>
  Result<wire::MembershipReply> change_membership(Decide decide);
  // Writes the control file. Requires control_mutex_. `also` may change further fields.
  Status write_control(const AcceptorState& state, Lsn flushed_lsn, Lsn verify_lsn,
                       const std::function<void(ControlFile& next)>& also = {});
  AcceptorState state_now() const;
  Age age_of(TimePoint then) const { return std::chrono::duration_cast<Age>(now() - then); }
  std::vector<MemberProgress> heard_of_peers() const;  // Requires state_mutex_.
  void measure_commit();  // Requires state_mutex_.
  void notify();

  // The functions below require write_mutex_.
  Status open_locked();
  Status restore(const ControlFile& control);
  Result<Bytes> read_partial(const ControlFile& control) const;
  Status close_locked();
  Status fall_asleep_at(const WalHorizon& horizon, ByteView head);
  Status leave_disk(const std::string& partial_object);
  // Checks that the object store has all whole segments in the range, except expired ones.
  Status check_in_store(Lsn from, Lsn to) const;
  void set_residency(Residency residency);

  const Environment environment_;
  const std::filesystem::path folder_;
  const std::unique_ptr<WalArchive> archive_;
  Metrics& metrics_;
  Hooks hooks_;
  std::atomic<uint64_t> current_term_;
  std::atomic<uint32_t> current_generation_;
  std::atomic<bool> stopping_ = false;
  std::atomic<bool> recovered_;
  std::atomic<int> writers_ = 0;
  std::atomic<TimePoint> last_used_;
  std::atomic<uint64_t> files_epoch_ = 0;
  std::atomic<uint64_t> openings_ = 0;  // Changed under write_mutex_ and control_mutex_.
  std::atomic<uint64_t> closings_ = 0;

  Mutex write_mutex_;
  std::shared_ptr<WalStorage> storage_;  // Null while closed. Changed under write_mutex_.

  Mutex control_mutex_;
  ControlFile control_;  // The content of the file on disk. Ids and versions are constant.
  TimePoint control_written_;

  mutable Mutex state_mutex_;
  Acceptor acceptor_;
  // The term and value of the latest commit_lsn received from a proposer, which may be after our flush_lsn.
  uint64_t told_commit_term_ = 0;
  Lsn told_commit_lsn_;
  struct Heard {
    MemberProgress progress;
    TimePoint at;
    Lsn own_commit_lsn;  // Our commit_lsn at the time of the report.
  };
  std::map<uint64_t, Heard> peers_;
  struct Flushed {
    Lsn lsn;
    TimePoint at;
  };
  std::deque<Flushed> waiting_for_commit_;  // Synced batches, for the commit latency metric. The size is bounded.
  struct Keeping {
    Residency residency = Residency::kOpen;
    Lsn local_start_lsn, verify_lsn;  // The values in the control file.
    Lsn backup_lsn, remote_consistent_lsn;
  } keeping_;

  mutable Mutex listeners_mutex_;
  uint64_t next_listener_ = 1;
  std::map<uint64_t, std::function<void()>> listeners_;
  std::map<uint64_t, Reader> readers_;
};

}  // namespace helium::safekeeper
