// StaticWal is the WAL role of a compute that shows the timeline at one fixed LSN, on which it holds a lease.
//
// PostgreSQL runs as a standby that never receives WAL, so no safekeeper is needed. Errors and threads: see WalRole.

#pragma once

#include <atomic>

#include "common/base/threads/periodic_task.h"
#include "compute/agent/standby/lease.h"
#include "compute/agent/wal/wal_role.h"

namespace helium::agent {

class StaticWal final : public WalRole {
 public:
  StaticWal(const EndpointSpec& spec, Peers& peers, Events events)
      : spec_(spec), events_(std::move(events)), lease_(spec, peers) {}

  Status claim() override;
  Result<wire::BootstrapReply> bootstrap(PageClient& client) override {
    return request_bootstrap(client, spec_, start_lsn(), "");
  }
  std::optional<RecoveryStart> recovery() const override { return RecoveryStart(); }
  Status start(const LocalFiles& files, vfs::CacheServer& cache, PageClient& client) override;

  void cancel() override { stop_.request_stop(); }
  Lsn start_lsn() const override { return Lsn(lsn_.load()); }
  Lsn read_lsn() const override { return start_lsn(); }
  Lsn to_storage_lsn(Lsn) const override { return start_lsn(); }
  std::vector<StorageWait> waits() const override { return lease_.waits(); }
  void stop() override { renewer_ = {}; }

  const Lease& lease() const { return lease_; }

 private:
  const EndpointSpec& spec_;
  const Events events_;
  std::stop_source stop_;
  std::atomic<uint64_t> lsn_{0};
  Lease lease_;
  PeriodicTask renewer_;
};

}  // namespace helium::agent
