// Safekeeper owns all timelines of one safekeeper and the background threads that exchange WAL positions through the
// storage broker, do maintenance, and upload WAL to the object store.
//
// The data directory contains:
// - <tenant>/<timeline>/, the files of a timeline.
// - <tenant>/<timeline>.deleted, the tombstone of a deleted timeline.
// - <tenant>/<timeline>.creating, a marker that exists while a creation is unfinished.
// - upload_incomplete, which exists after a stop that could not upload all committed WAL.
// - safekeeper.id, which stops a safekeeper with another id from using this state.
//
// Startup removes only the files of unfinished creations and deletions. A timeline with damaged or missing files fails
// its requests with the reason, and the other timelines keep working.
// Opening reads only the control files. A timeline that was open during a crash is recovered on first use, or in the
// background, one at a time. Until it is recovered, it serves no requests and its WAL positions are not published to
// the broker.
// Calls return kNotFound if the timeline does not exist here, and kExists if it was deleted or exists with other
// parameters. All calls are thread safe.

#pragma once

#include <filesystem>
#include <map>
#include <memory>
#include <set>
#include <thread>
#include <vector>

#include "common/base/ids.h"
#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "common/broker_client/client.h"
#include "common/io/net.h"
#include "safekeeper/consensus/control_file.h"
#include "safekeeper/server/metrics.h"
#include "safekeeper/wal/offloader.h"
#include "safekeeper/wal/wal_backup.h"
#include "safekeeper/timeline/activity_table.h"
#include "safekeeper/timeline/timeline.h"

namespace helium::safekeeper {

class Safekeeper {
 public:
  struct Options {
    uint64_t id = 0;
    std::filesystem::path datadir;
    std::optional<HostPort> broker;  // Without a broker, commit_lsn comes only from proposers.
    // With an object store, finished WAL is uploaded and then removed from the local disk.
    Environment environment = {};
    uint64_t keep_wal_bytes = 1024ull * 1024 * 1024;  // Maximum uploaded WAL that stays local for lagging readers.
    uint64_t lag_limit_bytes = 0;                     // See run_push().
    Age evict_idle_after{15 * 60 * 1000};
    WalBackup::Options backup = {};  // Used only with an object store.
  };
  // Loads all timelines. Returns kInvalid if the directory belongs to another safekeeper, or kIo.
  static Result<std::unique_ptr<Safekeeper>> open(Options options);
  ~Safekeeper();  // Calls stop().
  // Starts the background threads. With a broker, it subscribes and publishes this safekeeper under the given
  // addresses.
  void start(const HostPort& wal_address, const HostPort& http_address);
  uint64_t lag_limit_bytes() const { return options_.lag_limit_bytes; }
  // Stops all timelines and joins the background threads.
  void stop();

  // Creates a timeline. Succeeds if it already exists with the same parameters.
  Status create_timeline(const ControlFile& initial);
  // Deletes a timeline. Writes a tombstone file, which prevents the reuse of its id, and then removes its files.
  // Succeeds if the timeline was already deleted.
  Status delete_timeline(const TenantTimelineId& id);
  // Deletes the timeline because this safekeeper is not a member in `generation`. Returns kFenced if it has accepted a
  // later generation.
  Status leave_timeline(const TenantTimelineId& id, uint64_t generation);
  // Returns the timeline, recovering it first if necessary. Recovery errors are passed on.
  Result<std::shared_ptr<Timeline>> timeline(const TenantTimelineId& id);
  struct TimelineListing {
    TenantTimelineId id;
    // Null if the timeline could not be loaded. A loaded timeline may still need recovery.
    std::shared_ptr<Timeline> timeline;
    std::string error_text;  // Why the timeline could not be loaded.
  };
  std::vector<TimelineListing> timelines() const;
  std::optional<TimelineListing> find_listing(const TenantTimelineId& id) const;
  size_t timeline_count() const;
  const ActivityTable& activity() const { return activity_; }

  uint64_t id() const { return options_.id; }
  Metrics& metrics() { return metrics_; }
  WalBackup* backup() const { return backup_.get(); }  // Null without an object store.
  // Reports the current positions of the timelines that are not dormant to backup(). This also happens once a second in
  // the background. Returns false if a timeline was left out because it still needs crash recovery.
  bool observe_timelines();

  // The background threads make the next two calls once a second. A test may make them instead of calling start().
  // Saves positions, starts due uploads and finds the idle timelines. Returns the number of timelines that it visited.
  size_t run_housekeeping();
  // Returns the timelines that are published in this round even if they have not changed.
  std::set<TenantTimelineId> timelines_to_republish(uint64_t round);

 private:
  explicit Safekeeper(Options options);
  Status recover() EXCLUDES(mutex_);
  Status recover_tenant(const std::filesystem::path& dir, TenantId tenant) EXCLUDES(mutex_);
  std::filesystem::path timeline_dir(const TenantTimelineId& id) const;
  std::filesystem::path tombstone_path(const TenantTimelineId& id) const;
  std::filesystem::path creation_marker_path(const TenantTimelineId& id) const;
  Status clean_up_creations(const std::filesystem::path& dir, TenantId tenant);
  Status create_files(const ControlFile& initial);
  Status undo_creation(const TenantTimelineId& id);
  Status remove_creation_marker(const TenantTimelineId& id);
  void remove_files(const TenantTimelineId& id);
  void register_timeline(const std::shared_ptr<Timeline>& timeline) REQUIRES(mutex_);
  TimeSource::TimePoint now() const { return options_.environment.time->now(); }
  std::vector<std::shared_ptr<Timeline>> timelines_to_visit() const;  // All that are neither dormant nor broken.
  void on_timeline_changed(const TenantTimelineId& id);
  void schedule_publish(const TenantTimelineId& id);
  std::shared_ptr<Timeline> find(const TenantTimelineId& id) const;  // Null if missing or broken.
  void on_broker_message(const broker::TimelineProgress& progress);
  void publish_loop();
  void publish(const TenantTimelineId& id, const Timeline& timeline);
  void housekeeping_loop();
  std::vector<Metrics::TimelinePositions> timeline_positions() const;
  void recovery_loop();
  void offload_loop();
  void catch_up_loop();
  std::optional<HostPort> peer_wal_address(uint64_t safekeeper_id) const;
  Offloader::PeerSilence peer_silence() const;

  const Options options_;
  std::shared_ptr<void> datadir_lock_;  // Lock on safekeeper.id, which allows only one process per data directory.
  Metrics metrics_;
  ActivityTable activity_;  // Has the same ids as timelines_.
  // Only run_housekeeping() uses these two.
  MeasuredResource tenant_lags_{Resource::kLagBytes}, tenant_disks_{Resource::kDiskBytes};
  std::unique_ptr<WalBackup> backup_;
  HostPort wal_address_, http_address_;

  mutable Mutex mutex_;
  struct Entry {
    std::shared_ptr<Timeline> timeline;
    Error load_error;
  };
  std::map<TenantTimelineId, Entry> timelines_ GUARDED_BY(mutex_);
  std::set<TenantTimelineId> being_created_ GUARDED_BY(mutex_);

  Mutex work_mutex_;
  CondVar work_cv_;
  CondVar publish_cv_;  // Wakes the idle publisher thread.
  bool stopping_ GUARDED_BY(work_mutex_) = false;
  bool housekeeping_requested_ GUARDED_BY(work_mutex_) = false;
  // Timelines whose changes the broker has not been sent.
  std::set<TenantTimelineId> unpublished_ GUARDED_BY(work_mutex_);

  std::unique_ptr<broker::BrokerClient> broker_;
  std::thread publish_thread_, housekeeping_thread_, recovery_thread_, offload_thread_, catch_up_thread_;

  mutable Mutex peer_contacts_mutex_;
  struct PeerContact {
    TimeSource::TimePoint received_at;
    std::string wal_address;
  };
  std::map<uint64_t, PeerContact> peer_contacts_
      GUARDED_BY(peer_contacts_mutex_);  // The last broker message from each other safekeeper.
};

}  // namespace helium::safekeeper
