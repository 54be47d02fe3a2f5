// Offloader uploads finished WAL to the object store, removes local WAL that is already there, and unloads or evicts
// idle timelines. retention.h makes the decisions, and WalEvictor carries out the crash-safe steps.
//
// After an object store error it retries with a backoff of up to a minute, and trims nothing meanwhile. A content error
// (other bytes under a segment's name, or damage in the local segment) is logged as an error and retried every minute.
// The class is not thread safe.

#pragma once

#include <map>
#include <memory>
#include <optional>
#include <span>

#include "common/base/ids.h"
#include "safekeeper/server/metrics.h"
#include "safekeeper/wal/retention.h"
#include "safekeeper/timeline/timeline.h"

namespace helium::safekeeper {

class Offloader {
 public:
  struct Options {
    uint64_t safekeeper_id = 0;
    uint64_t keep_bytes = 1024ull * 1024 * 1024;  // Maximum local WAL kept for readers that may need it soon.
    Age idle_after{15 * 60 * 1000};
  };
  Offloader(Options options, const TimeSource& time, Metrics& metrics)
      : options_(options), time_(time), metrics_(metrics) {}

  // Time since the last message from each other safekeeper. A safekeeper that never sent one has no entry.
  using PeerSilence = std::map<uint64_t, Age>;
  // Does the uploading, trimming and unloading that is due for one timeline. Returns true if more segments are ready
  // for upload.
  bool run_round(Timeline& timeline, const PeerSilence& silence);
  // Drops the state of a deleted timeline.
  void remove_timeline(const TenantTimelineId& id) { states_.erase(id); }

 private:
  using TimePoint = TimeSource::TimePoint;
  struct State {
    // When a segment became ready for upload, or backup_lsn last advanced, whichever is later. Zero if no segment is
    // ready.
    TimePoint waiting_since{};
    Lsn backup_lsn;  // The timeline's backup_lsn at the time waiting_since.
    TimePoint retry_at{};
    Age backoff{0};
    std::string last_error;                   // The error that was last logged.
    std::optional<SegmentVerifier> verifier;  // Kept between calls to check records that span segments.
    TimePoint verifier_used_at{};
  };
  bool offload(Timeline& timeline, const RetentionInputs& inputs, const PeerSilence& silence, State& state);
  void trim(Timeline& timeline, const RetentionInputs& inputs, State& state);
  void unload_if_idle(Timeline& timeline, const RetentionInputs& inputs, State& state);
  void on_failure(const Timeline& timeline, const char* log_message, const Error& error, State& state);
  void on_success(State& state);

  const Options options_;
  const TimeSource& time_;
  Metrics& metrics_;
  std::map<TenantTimelineId, State> states_;
};

}  // namespace helium::safekeeper
