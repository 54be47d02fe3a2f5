// TimelineListeners notifies the sessions of one timeline, and the Safekeeper, when the timeline changes. It also
// keeps the positions that the timeline's readers have reported.
//
// All calls except set_hooks() are thread safe.

#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "common/base/lsn.h"
#include "common/base/threads/mutex.h"

namespace helium::safekeeper {

// A reader's name and reported positions, for the status API and for WAL retention.
struct ReaderStatus {
  std::string name;
  std::string kind;  // "feed" for a pageserver, "replication" for PostgreSQL's protocol.
  Lsn sent, received, flushed, applied;
};

// Callbacks into the Safekeeper. Writers call them, so they must be quick.
struct TimelineHooks {
  std::function<void()> on_housekeeping_needed;  // Called when the next WAL segment should be prepared.
  // Called when a value that is published to the broker changes, and when the timeline stops being evicted.
  std::function<void()> on_progress;
};

class TimelineListeners {
 public:
  // Registers `on_change` to be called after each change of commit_lsn, term, history or membership, and when the
  // timeline stops. It runs in the thread that made the change, so it must be quick and must not call anything that
  // locks the timeline. Returns the listener's id. Remove the listener before destroying anything that it captures.
  uint64_t add(std::function<void()> on_change);
  // Removes a listener and its reader status.
  void remove(uint64_t listener_id);

  // Records how far the session with this listener id has streamed WAL, for the status API and for WAL retention.
  void set_reader_status(uint64_t listener_id, ReaderStatus status);
  std::vector<ReaderStatus> readers() const;

  // Must be called before another thread uses the timeline.
  void set_hooks(TimelineHooks hooks) { hooks_ = std::move(hooks); }

  // Calls the `on_progress` hook and then all listeners.
  void notify_all();
  // Calls only the `on_progress` hook, for a change that no session waits for.
  void notify_progress() const;
  void request_housekeeping() const;

 private:
  TimelineHooks hooks_;

  mutable Mutex mutex_;
  uint64_t next_id_ GUARDED_BY(mutex_) = 1;
  std::map<uint64_t, std::function<void()>> listeners_ GUARDED_BY(mutex_);
  std::map<uint64_t, ReaderStatus> readers_ GUARDED_BY(mutex_);
};

}  // namespace helium::safekeeper
