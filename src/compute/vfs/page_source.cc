#include "compute/vfs/page_source.h"

#include <memory>

#include "common/base/threads/mutex.h"

namespace helium::vfs {

Result<ForkSizes> PageSource::rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since) {
  return future_answer<Result<ForkSizes>>([&](auto done) { ask_rel_info(spcnode, dbnode, relnode, not_modified_since, done); }).get();
}

void PageSource::get_pages(const BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since, PageDone done,
                           Priority priority) {
  ask_pages(file, std::move(blknos), not_modified_since, priority, [done](std::span<const FetchedPage> pages) {
    for (const FetchedPage& each : pages) done(each.blkno, each.page);
  });
}

void collect_pages(PageSource& source, const BlockFile& file, const std::vector<uint32_t>& blknos, Lsn not_modified_since,
                   Priority priority, std::function<void(PagesByBlock)> done) {
  if (blknos.empty()) return done({});
  struct Collected {
    Mutex mutex;
    PagesByBlock pages GUARDED_BY(mutex);
    size_t answers GUARDED_BY(mutex) = 0;
  };
  source.get_pages(file, blknos, not_modified_since,
                   [done, all = blknos.size(), so_far = std::make_shared<Collected>()](uint32_t blkno, Result<ByteView> page) {
                     const MutexLock lock(so_far->mutex);
                     if (page) so_far->pages.emplace(blkno, Bytes(page->begin(), page->end()));
                     else so_far->pages.emplace(blkno, fail(std::move(page).error()));
                     if (++so_far->answers == all) done(std::move(so_far->pages));
                   },
                   priority);
}

PagesByBlock wait_for_pages(PageSource& source, const BlockFile& file, const std::vector<uint32_t>& blknos, Lsn not_modified_since) {
  const auto ask = [&](auto done) { collect_pages(source, file, blknos, not_modified_since, Priority::kAwaited, done); };
  return future_answer<PagesByBlock>(ask).get();
}

}  // namespace helium::vfs
