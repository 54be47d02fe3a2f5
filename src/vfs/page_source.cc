#include "vfs/page_source.h"

#include <condition_variable>
#include <mutex>

namespace helium::vfs {

std::map<uint32_t, Result<Bytes>> wait_for_pages(PageSource& source, const BlockFile& file, const std::vector<uint32_t>& blknos,
                                                 Lsn not_modified_since) {
  std::mutex mutex;
  std::condition_variable all_there;
  std::map<uint32_t, Result<Bytes>> pages;
  size_t missing = blknos.size();
  source.get_pages(file, blknos, not_modified_since, [&](uint32_t blkno, Result<ByteView> page) {
    const std::lock_guard lock(mutex);
    if (page) pages.emplace(blkno, Bytes(page->begin(), page->end()));
    else pages.emplace(blkno, fail(std::move(page).error()));
    if (--missing == 0) all_there.notify_one();
  });
  std::unique_lock lock(mutex);
  all_there.wait(lock, [&] { return missing == 0; });
  return pages;
}

}  // namespace helium::vfs
