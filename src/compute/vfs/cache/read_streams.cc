#include "compute/vfs/cache/read_streams.h"

#include <algorithm>

namespace helium::vfs {

BlockRange ReadStreams::on_miss(BlockRange read, uint32_t max_blocks) {
  const auto stream = std::ranges::find_if(streams_, [read](const Stream& each) {
    // `gap` is how many blocks this read may skip and still continue `each`. A gap is allowed in an established stream,
    // and between multi-block reads, which may arrive out of order. Single-block reads start a stream only if they are
    // adjacent.
    const uint32_t gap = each.is_sequential || (each.last.count > 1 && read.count > 1) ? kGapMax : 0;
    return read.first >= each.last.end() && read.first <= each.last.end() + gap;
  });
  if (stream != streams_.end() && max_blocks != 0) return advance(stream, read.end(), max_blocks);
  add_stream({read, false});
  return {};
}

BlockRange ReadStreams::on_prefetch_hit(uint32_t blkno, uint32_t max_blocks) {
  const auto stream = std::ranges::find_if(streams_, [blkno](const Stream& each) {
    return each.is_sequential && blkno >= each.last.middle() && blkno < each.last.end();
  });
  return stream == streams_.end() || max_blocks == 0 ? BlockRange() : advance(stream, stream->last.end(), max_blocks);
}

BlockRange ReadStreams::advance(std::vector<Stream>::iterator stream, uint32_t from, uint32_t max_blocks) {
  const BlockRange window{from, std::min(std::max(2 * stream->last.count, kFirstWindow), max_blocks)};
  streams_.erase(stream);
  add_stream({window, true});
  return window;
}

// Adds a sequential stream, or an isolated miss that may become one. Each of the two kinds has its own limit of
// kStreamsMax entries, so that random reads cannot push out the entry of a concurrent sequential scan.
void ReadStreams::add_stream(Stream stream) {
  streams_.insert(streams_.begin(), stream);
  size_t same_kind = 0;
  for (auto each = streams_.begin(); each != streams_.end(); ++each) {
    if (each->is_sequential != stream.is_sequential || ++same_kind <= kStreamsMax) continue;
    streams_.erase(each);
    return;
  }
}

}  // namespace helium::vfs
