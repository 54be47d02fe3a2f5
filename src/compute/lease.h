// Lease: has the pageserver keep the history that a read-only compute reads: one LSN, or for a standby all from one on.
//
// Nothing that is read depends on it: what is not retained any more is refused, never answered wrongly.
// Ownership: spec and peers outlive it. Errors: kLsnTooOld: that history is gone, for good. Threads: any.
// The request: docs/pageserver_api.md, lsn_lease.

#pragma once

#include <mutex>
#include <stop_token>
#include <string>

#include "compute/peers.h"
#include "compute/storage_watch.h"

namespace helium::compute {

class Lease {
 public:
  Lease(const EndpointSpec& spec, Peers& peers) : spec_(spec), peers_(peers) {}

  // Asks until it is granted or refused (or kCanceled). Returns the position at or before `lsn` that a compute can start at.
  Result<Lsn> take(Lsn lsn, const std::stop_token& stop);
  // Asks once, if that is due. Only a refusal is an error. From one thread.
  Status renew(Lsn lsn);

  std::string valid_until() const;         // by the pageserver's clock
  std::vector<StorageWait> waits() const;  // while it is not granted

 private:
  Result<Lsn> ask(Lsn lsn);

  const EndpointSpec& spec_;
  Peers& peers_;
  std::chrono::steady_clock::time_point due_;

  mutable std::mutex mutex_;  // guards what follows
  std::string valid_until_;
  std::string trouble_;
};

}  // namespace helium::compute
