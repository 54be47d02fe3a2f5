// PageserverSource implements vfs::PageSource, so that the cache can read from the pageserver.
//
// Every read names two LSNs. The first, read_lsn, is the end of the WAL that this compute has sent to the safekeepers.
// It is never "the latest", which could return a page written by a later compute. The second, not_modified_since, is an
// LSN after which the cache knows that the blocks have not changed. It is never below the compute's start LSN, because
// a pageserver that has just restarted may be behind that LSN again.
//
// Ownership: the clients must outlive it. Errors: see vfs::PageSource. Threads: any.

#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <vector>

#include "common/base/lsn.h"
#include "compute/agent/pages/page_client.h"
#include "compute/vfs/page_source.h"

namespace helium::agent {

class PageserverSource : public vfs::PageSource {
 public:
  struct Options {
    PageClient* client = nullptr;
    Lsn start_lsn;  // The LSN at which this compute started.
    // Returns the LSN at which to read pages (WalRole::read_lsn()). The result may be below start_lsn.
    std::function<Lsn()> shipped_lsn;
    // to_storage_lsn converts an LSN of the local PostgreSQL to the matching LSN in storage. writes_are_stored returns
    // false while PostgreSQL may write blocks that storage does not have. Both call WalRole (wal_role.h).
    std::function<Lsn(Lsn)> to_storage_lsn = std::identity();
    std::function<bool()> writes_are_stored = [] { return true; };
    // A second connection to each shard. While it is connected, it carries the prefetch requests that no process is
    // waiting for yet.
    PageClient* prefetch_connection = nullptr;
  };
  struct Metrics {
    uint64_t pages_fetched = 0;
    uint64_t page_errors = 0;
  };

  explicit PageserverSource(Options options) : options_(std::move(options)) {}

  void request_rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since,
                        SizesDone done) override;
  void request_rels(uint32_t spcnode, uint32_t dbnode, RelsDone done) override;
  void request_pages(const vfs::BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since,
                     vfs::Priority priority, PagesDone done) override;
  bool can_serve(Lsn lsn) override;
  uint32_t shard_count() const override { return options_.client->shard_count(); }

  Metrics metrics() const;
  PageClient::Metrics client_metrics() const;  // Returns the sum over all connections.

 private:
  wire::ReadAt read_at(Lsn not_modified_since) const;
  struct Fetch {
    vfs::BlockFile file;
    Lsn not_modified_since;
    vfs::Priority priority;
    PagesDone done;
    PageRetry retry;
  };
  void fetch(const Fetch& request, std::vector<uint32_t> blknos);
  void on_response(const Fetch& request, std::span<const uint32_t> blknos,
                   const Result<const wire::GetPagesReply*>& reply);

  const Options options_;
  std::atomic<uint64_t> pages_fetched_{0};
  std::atomic<uint64_t> page_errors_{0};
};

}  // namespace helium::agent
