#include "compute/vfs/page_source.h"

#include <memory>

#include "common/base/threads/mutex.h"

namespace helium::vfs {

Result<ForkSizes> PageSource::rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since) {
  return callback_to_future<Result<ForkSizes>>(
             [&](auto done) { request_rel_info(spcnode, dbnode, relnode, not_modified_since, done); })
      .get();
}

void PageSource::get_pages(const BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since, PageDone done,
                           Priority priority) {
  request_pages(file, std::move(blknos), not_modified_since, priority, [done](std::span<const FetchedPage> pages) {
    for (const FetchedPage& fetched : pages) done(fetched.blkno, fetched.page);
  });
}

void collect_pages(PageSource& source, const BlockFile& file, const std::vector<uint32_t>& blknos,
                   Lsn not_modified_since, Priority priority, std::function<void(PagesByBlock)> done) {
  if (blknos.empty()) return done({});
  struct Collected {
    Mutex mutex;
    PagesByBlock pages GUARDED_BY(mutex);
    size_t responses GUARDED_BY(mutex) = 0;
  };
  source.get_pages(
      file, blknos, not_modified_since,
      [done, total = blknos.size(), collected = std::make_shared<Collected>()](uint32_t blkno, Result<ByteView> page) {
        const MutexLock lock(collected->mutex);
        if (page)
          collected->pages.emplace(blkno, Bytes(page->begin(), page->end()));
        else
          collected->pages.emplace(blkno, fail(std::move(page).error()));
        if (++collected->responses == total) done(std::move(collected->pages));
      },
      priority);
}

PagesByBlock wait_for_pages(PageSource& source, const BlockFile& file, const std::vector<uint32_t>& blknos,
                            Lsn not_modified_since) {
  const auto start = [&](auto done) {
    collect_pages(source, file, blknos, not_modified_since, Priority::kAwaited, done);
  };
  return callback_to_future<PagesByBlock>(start).get();
}

}  // namespace helium::vfs
