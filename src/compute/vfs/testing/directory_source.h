// DirectorySource is a PageSource for tests that reads from the data directory of a stopped cluster.
//
// It has no page versions, and returns the file's contents regardless of the requested LSN. Delays and errors can be
// injected.
// Threads: Thread-safe. It responds before the call returns, unless `schedule` defers the response.

#pragma once

#include <atomic>
#include <functional>
#include <string>

#include "compute/vfs/page_source.h"

namespace helium::vfs::testing {

class DirectorySource : public PageSource {
 public:
  explicit DirectorySource(std::string directory) : directory_(std::move(directory)) {}

  void request_rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since,
                        SizesDone done) override;
  void request_rels(uint32_t spcnode, uint32_t dbnode, RelsDone done) override;
  void request_pages(const BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since, Priority priority,
                     PagesDone done) override;
  bool can_serve(Lsn lsn) override { return lsn.bytes() <= served_lsn.load(); }

  // Returns every SLRU segment of the directory, with its size in pages.
  std::vector<std::pair<pg::SlruSegment, uint32_t>> slru_segments() const;

  // The kinds of request that are passed to `schedule`. A test can replace that function to delay responses. By default
  // it responds immediately.
  enum class RequestKind : uint8_t { kSizes, kListing, kAwaited, kPrefetch };
  using Responder = std::function<void()>;
  std::function<void(RequestKind, const Responder&)> schedule = [](RequestKind, const Responder& response) {
    response();
  };
  // Called before each page is read. If it returns an error, that error is the response.
  std::function<std::optional<Error>(const BlockFile& file, uint32_t blkno)> before_page;
  std::atomic<int> delay_micros = 0;
  std::atomic<int> rel_infos = 0;
  std::atomic<int> pages = 0;
  // can_serve() returns true up to this LSN. A test that raises it must first write the pages as of that LSN to the
  // source directory.
  std::atomic<uint64_t> served_lsn = 0;
  std::atomic<uint64_t> newest_requested_lsn = 0;  // The highest not_modified_since of any page request.

 private:
  Result<ByteView> read_page(const BlockFile& file, uint32_t blkno, MutableByteView page);

  const std::string directory_;
};

// Copies everything except relation files and SLRU segments, which is what a compute's bootstrap provides.
Status copy_without_blocks(const std::string& from, const std::string& to);

}  // namespace helium::vfs::testing
