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
// Each shard checks its own blocks. Shard 0 starts the same verification on the others and waits for their reports, and
// they fetch the visibility maps from it. A split that narrows a shard meanwhile fails the verification.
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
  uint32_t shard_count = 0;           // Shard 0 sends it to the others, together with both LSNs.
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
  std::vector<nlohmann::json> other_shards;  // The responses to GET …/verify of the shards that have ended.
};

// Waits until a shard has ingested the WAL that shard 0 has. Errors: kCanceled, and kUnavailable if it makes no
// progress.
Status wait_for_shard_ingest(Timeline& timeline, Lsn lsn, const std::function<bool()>& is_canceled);

class Verification {
 public:
  Verification(std::weak_ptr<Tenant> tenant, std::shared_ptr<Timeline> timeline, std::vector<HostPort> sources,
               VerifyRequest request, Lsn from_lsn, Lsn to_lsn, std::shared_ptr<Metrics> metrics);
  ~Verification();  // Cancels the verification and waits for its thread.

  VerifyState state() const;
  bool is_running() const;
  void cancel();

 private:
  // The verification also ends when its timeline is closed, for example for a rebuild.
  bool canceled() const { return canceled_ || timeline_->is_closed(); }
  void run();
  Status check_all();
  Result<nlohmann::json> call_shard(uint32_t number, ShardCall call) const;  // The path follows …/verify.
  Status start_other_shards() const;
  Status wait_for_other_shards();
  Result<layer::SharedBytes> fetch_map_page(const pg::RelTag& map, uint32_t blkno) const;
  Status check_records();
  Status read_from(const HostPort& source, Lsn& at);
  Status check_sizes_of(const pg::DecodedRecord& record, Lsn before, Lsn end);
  Status check_pages();

  const std::weak_ptr<Tenant> tenant_;
  const std::shared_ptr<Timeline> timeline_;
  const pg::BlockOwnership ownership_ = timeline_->store()->ownership();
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
  using Id = std::pair<ShardId, TimelineId>;

  Verifications(Tenants& tenants, std::shared_ptr<Metrics> metrics) : tenants_(tenants), metrics_(std::move(metrics)) {}

  Status start(const Id& id, const VerifyRequest& request);
  // Returns the state of the latest verification, or kNotFound if none was started.
  Result<VerifyState> state(const Id& id) const;
  Status cancel(const Id& id);
  void stop();  // Cancels all verifications.

 private:
  Result<std::shared_ptr<Verification>> find(const Id& id) const;

  Tenants& tenants_;
  const std::shared_ptr<Metrics> metrics_;
  mutable Mutex mutex_;
  std::map<Id, std::shared_ptr<Verification>> verifications_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
