// Verification checks one timeline on request, while the timeline continues to serve reads.
//
// It has two optional phases:
// - The records phase streams the timeline's WAL again from a safekeeper, which downloads it from the object store if
//   necessary. Each check image (wal_consistency_checking) is compared with the page that the pageserver serves at that
//   record's end (oracle.h). Sizes are compared with those before the record (size_check.h).
// - The pages phase reconstructs and checks every page at the end of the range (page_check.h).
//
// A branch is verified from its branch point on. Earlier history belongs to its ancestor.
//
// Verifications runs at most one verification per timeline, each on its own thread, and keeps the latest report.
// start() returns kExists if one is already running, or kNotFound, kLsnTooOld, kLsnInFuture or kInvalid. An error
// during the run marks it as failed and keeps the findings so far. Thread safe.

#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>

#include "common/base/ids.h"
#include "common/base/threads/mutex.h"
#include "pageserver/read/oracle.h"
#include "pageserver/read/page_check.h"
#include "pageserver/tenant/tenants.h"

namespace helium::pageserver {

struct VerifyRequest {
  // Where to start. It is rounded down to a record end at which ingest stored a WalPosition. The default is the start
  // of the timeline's retained WAL.
  std::optional<Lsn> from_lsn;
  std::optional<Lsn> to_lsn;  // The default is last_record_lsn.
  bool records = true;
  bool pages = true;
  std::vector<HostPort> safekeepers;  // Safekeepers with the WAL, in addition to those known from the broker.
};

struct VerifyState {
  enum class Phase : uint8_t { kRecords, kPages, kDone, kFailed, kCanceled };
  Phase phase = Phase::kRecords;
  std::string error;
  VerifyRequest request;
  Lsn from_lsn, to_lsn;
  uint64_t done = 0, total = 0;  // The progress of the current phase, in bytes of WAL or in pages.
  uint64_t records_read = 0;
  uint64_t wal_bytes_read = 0;
  std::map<std::string, Oracle::Count> records;
  std::vector<Oracle::Difference> record_differences;
  uint64_t size_differences = 0;
  std::vector<Oracle::Difference> first_size_differences;  // At most Oracle::kMaxReportedDifferences entries.
  PageFindings pages;                                      // Filled in when the pages phase ends.
};

class Verification {
 public:
  Verification(std::shared_ptr<Timeline> timeline, std::vector<HostPort> sources, VerifyRequest request, Lsn from_lsn,
               Lsn to_lsn, std::shared_ptr<Metrics> metrics);
  ~Verification();  // Cancels the verification and waits for its thread.

  VerifyState state() const;
  bool is_running() const;
  void cancel();

 private:
  // The verification also ends when its timeline is closed, for example for a rebuild.
  bool canceled() const { return canceled_ || timeline_->is_closed(); }
  void run();
  Status check_records();
  Status read_from(const HostPort& source, Lsn& at);
  Status check_sizes_of(const pg::DecodedRecord& record, Lsn before, Lsn end);
  Status check_pages();

  const std::shared_ptr<Timeline> timeline_;
  const std::vector<HostPort> sources_;
  const VerifyRequest request_;
  const Lsn from_lsn_, to_lsn_;
  Oracle oracle_;
  std::atomic<bool> canceled_{false};

  mutable Mutex mutex_;
  // The progress and findings so far, except for the results of the redo comparison, which oracle_ holds.
  VerifyState state_ GUARDED_BY(mutex_);
  std::thread thread_;
};

class Verifications {
 public:
  Verifications(Tenants& tenants, std::shared_ptr<Metrics> metrics) : tenants_(tenants), metrics_(std::move(metrics)) {}

  Status start(const TenantTimelineId& id, const VerifyRequest& request);
  // Returns the state of the latest verification, or kNotFound if none was started.
  Result<VerifyState> state(const TenantTimelineId& id) const;
  Status cancel(const TenantTimelineId& id);
  void stop();  // Cancels all verifications.

 private:
  Result<std::shared_ptr<Verification>> find(const TenantTimelineId& id) const;

  Tenants& tenants_;
  const std::shared_ptr<Metrics> metrics_;
  mutable Mutex mutex_;
  std::map<TenantTimelineId, std::shared_ptr<Verification>> verifications_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
