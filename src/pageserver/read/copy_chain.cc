#include "pageserver/read/copy_chain.h"

#include <algorithm>

namespace helium::pageserver {

ForkCopier::ForkCopier(const PageReader& reader, std::span<const PageReader::RelFork> sources, Lsn source_lsn,
                       RecordWriter& out)
    : reader_(reader), source_lsn_(source_lsn), out_(out) {
  for (const PageReader::RelFork& source : sources) {
    if (source.size.copied_from) copies_ = std::max(copies_, source.size.copied_from->copies + 1);
  }
}

RelSizeValue ForkCopier::copy(const PageReader::RelFork& source, const pg::RelTag& target) {
  RelSizeValue size;
  size.nblocks = source.size.nblocks;
  if (size.nblocks == 0) return size;
  const bool is_due = copies_ >= kCopiesBetweenShortening;
  size.copied_from =
      CopiedFrom{source.rel.spcnode, source.rel.dbnode, source_lsn_, size.nblocks, source_lsn_, is_due ? 1 : copies_};
  if (!is_due || is_store_unavailable_) return size;
  const Result<CopiedFrom> shortened = shorten(source, target, *size.copied_from);
  if (shortened) size.copied_from = *shortened;
  // If the object store is unavailable, do not try to shorten the remaining forks' chains. Each would wait for it
  // again.
  else
    is_store_unavailable_ = is_retryable(shortened.error());
  return size;
}

Result<ForkCopier::CopiedFrom> ForkCopier::shorten(const PageReader::RelFork& source, const pg::RelTag& target,
                                                   CopiedFrom link) {
  std::set<uint32_t> changed;
  while (true) {
    const pg::RelTag fork{link.spcnode, link.dbnode, target.relnode, target.forknum};
    HELIUM_ASSIGN(const auto size, reader_.rel_size(fork, link.lsn));
    if (!size || !size->copied_from || size->copied_from->lsn >= link.lsn) break;
    const CopiedFrom& from = *size->copied_from;
    std::set<uint32_t> candidate = changed;
    HELIUM_ASSIGN(const bool fits, add_changed_blocks(fork, from, link.nblocks, link.lsn, candidate));
    if (!fits) break;
    changed = std::move(candidate);
    link = {from.spcnode, from.dbnode, from.lsn, std::min(link.nblocks, from.nblocks), source_lsn_, 1};
  }

  std::vector<std::pair<layer::Key, Bytes>> images;
  for (const uint32_t blkno : changed) {
    HELIUM_ASSIGN(Bytes page, reader_.reconstruct_page(layer::Key::rel_block(source.rel, blkno), source_lsn_));
    images.emplace_back(layer::Key::rel_block(target, blkno), std::move(page));
  }
  images_left_ -= images.size();
  for (auto& [key, page] : images) out_.put_image(key, std::move(page));
  return link;
}

Result<bool> ForkCopier::add_changed_blocks(const pg::RelTag& fork, const CopiedFrom& from, uint32_t nblocks, Lsn at,
                                            std::set<uint32_t>& changed) const {
  const uint32_t inherited = std::min(nblocks, from.nblocks);
  if (nblocks - inherited > images_left_) return false;
  for (uint32_t blkno = inherited; blkno < nblocks; ++blkno)
    if (ownership_.owns(fork, blkno)) changed.insert(blkno);
  // When a database is moved back to a tablespace that it used before, its keys still have versions from that earlier
  // time. Such blocks count toward the limit on visited keys, but not as changed.
  size_t visited = 0;
  const auto fits = [&] { return changed.size() <= images_left_ && visited <= kImagesMax; };
  const auto visit = [&](const layer::Key& key, const layer::Version& version) {
    ++visited;
    if (version.lsn > from.copied_lsn && ownership_.owns(fork, key.blkno())) changed.insert(key.blkno());
    return fits();
  };
  HELIUM_TRY(reader_.store().reader().scan_latest(layer::KeyRange::rel_blocks(fork, 0, inherited), at, visit));
  return fits();
}

}  // namespace helium::pageserver
