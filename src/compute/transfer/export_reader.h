// ExportReader reads a timeline at one LSN from the pageserver's page service. The caller must have obtained a lease on
// that LSN, which keeps garbage collection from removing the data.
//
// The reader renews the lease while it is in use, and survives a split or a restart of the pageserver. If the lease is
// lost, reads fail and never return data from another LSN. It buffers a few megabytes for each shard. Errors: those of
// the pageserver, kTimeout after two minutes without a response, and kCanceled if `interrupted` is set. Not thread
// safe.

#pragma once

#include <atomic>
#include <deque>
#include <future>

#include "compute/agent/pages/page_client.h"

namespace helium::transfer {

struct ExportSource {
  agent::ShardRoutes routes;
  HostPort http;  // the API of the pageserver of shard 0
  TenantTimelineId timeline;
  int pg_version = 0;
  Lsn lsn;  // The LSN that the lease was granted for.
  // The LSN to send when renewing the lease. It normally equals `lsn`. If the pageserver rounded the user's LSN down to
  // one in the WAL of an ancestor timeline, it is the user's LSN from before the rounding.
  Lsn renewal_lsn;
};

class ExportReader {
 public:
  using PageConsumer = std::function<Status(uint32_t first_blkno, ByteView pages)>;

  ExportReader(ExportSource source, const std::atomic<bool>& interrupted);

  Result<wire::BootstrapReply> bootstrap();
  Result<wire::BootstrapFilesReply> files(const Bytes& cursor);
  Result<wire::ListRelsReply> list_rels(uint32_t spcnode, uint32_t dbnode);

  // Requests all pages of a fork or SLRU segment, in runs of consecutive blocks that never cross the end of a segment
  // file. `consume` receives each run on the calling thread, during this call, a later one, or at the latest
  // finish_pages().
  Status read_pages(const wire::BlockOwner& owner, uint32_t nblocks, const PageConsumer& consume);
  Status finish_pages();

 private:
  using Clock = std::chrono::steady_clock;
  struct Run {
    uint32_t first_blkno;
    std::future<Result<Bytes>> pages;
    PageConsumer consume;
  };

  template <typename Value>
  Result<Value> await(std::future<Result<Value>> response);
  void reload_routes();
  void renew_lease_if_due();
  Status consume_oldest_run();

  const ExportSource source_;
  agent::ShardRoutes routes_ = source_.routes;
  const std::atomic<bool>& interrupted_;
  Clock::time_point renewed_at_ = Clock::now();
  std::deque<Run> runs_;
  agent::PageClient client_;
};

}  // namespace helium::transfer
