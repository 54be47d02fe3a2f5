// PageserverSource: the cache's way to the pageserver (vfs::PageSource).
//
// Every read names two LSNs. read_lsn is this compute's own highest shipped position, never "the newest", which could
// be a successor's page. not_modified_since is what the cache knows about the blocks, but never below the position X
// that the compute started at: a pageserver that has just restarted may have fallen behind X again.
//
// Ownership: the clients outlive it. Errors: as vfs::PageSource. Threads: any.

#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <vector>

#include "base/lsn.h"
#include "compute/page_client.h"
#include "vfs/page_source.h"

namespace helium::compute {

class PageserverSource : public vfs::PageSource {
 public:
  struct Options {
    PageClient* client = nullptr;
    Lsn start_lsn;                     // X
    std::function<Lsn()> shipped_lsn;  // own highest position; may be below X
    std::function<Lsn(Lsn)> in_storage = std::identity();  // these two as WalRole has them
    std::function<bool()> writes_are_stored = [] { return true; };
    PageClient* ahead_client = nullptr;  // for what nobody waits for yet, while it is connected
  };
  struct Metrics {
    uint64_t pages_fetched = 0;
    uint64_t page_errors = 0;
  };

  explicit PageserverSource(Options options) : options_(std::move(options)) {}

  void ask_rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since, SizesDone done) override;
  void ask_rels(uint32_t spcnode, uint32_t dbnode, RelsDone done) override;
  void ask_pages(const vfs::BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since, vfs::Priority priority,
                 PagesDone done) override;
  bool serves(Lsn lsn) override;

  Metrics metrics() const;
  PageClient::Metrics client_metrics() const;  // of both connections

 private:
  wire::ReadAt read_at(Lsn not_modified_since) const;
  struct Fetch {
    vfs::BlockFile file;
    std::vector<uint32_t> blknos;
    Lsn not_modified_since;
    vfs::Priority priority;
    PagesDone done;
    PageRetry retry;
  };
  void fetch(const Fetch& all);
  void on_answer(const Fetch& asked, const Result<wire::GetPagesReply>& reply);

  const Options options_;
  std::atomic<uint64_t> pages_fetched_{0};
  std::atomic<uint64_t> page_errors_{0};
};

}  // namespace helium::compute
