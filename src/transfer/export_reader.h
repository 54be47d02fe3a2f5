// ExportReader: a timeline at one leased LSN, read over the page service.
//
// It renews the lease while it is used, and outlasts a restart of the pageserver. Should the lease be lost, reads fail: they
// are never of another LSN. Memory: a few requests of a megabyte.
// Errors: the pageserver's; kTimeout: no answer for two minutes; kCanceled: `interrupted`. Threads: one.

#pragma once

#include <atomic>
#include <deque>
#include <future>

#include "compute/page_client.h"

namespace helium::transfer {

struct ExportSource {
  HostPort page_service, http;
  TenantTimelineId timeline;
  int pg_version = 0;
  Lsn lsn;          // as the lease named it
  Lsn renewal_lsn;  // the same; or what was asked for, where that was rounded down into an ancestor's WAL
};

class ExportReader {
 public:
  using TakePages = std::function<Status(uint32_t first_blkno, ByteView pages)>;

  ExportReader(ExportSource source, const std::atomic<bool>& interrupted);

  Result<wire::BootstrapReply> bootstrap();
  Result<wire::BootstrapFilesReply> files(const Bytes& cursor);
  Result<wire::ListRelsReply> list_rels(uint32_t spcnode, uint32_t dbnode);

  // All pages of a fork or SLRU segment, in runs that cross no segment file's end. `take` is called on this thread, by this or
  // a later call, at the latest by finish_pages().
  Status read_pages(const wire::BlockOwner& owner, uint32_t nblocks, const TakePages& take);
  Status finish_pages();

 private:
  using Clock = std::chrono::steady_clock;
  struct Run {
    uint32_t first_blkno;
    std::future<Result<Bytes>> pages;
    TakePages take;
  };

  template <typename Value>
  Result<Value> await(std::future<Result<Value>> answer);
  void renew_lease_if_due();
  Status take_oldest_run();

  const ExportSource source_;
  const std::atomic<bool>& interrupted_;
  Clock::time_point renewed_at_ = Clock::now();
  std::deque<Run> runs_;
  compute::PageClient client_;
};

}  // namespace helium::transfer
