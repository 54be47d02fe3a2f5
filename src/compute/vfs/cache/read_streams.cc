#include "compute/vfs/cache/read_streams.h"

#include <algorithm>

namespace helium::vfs {

BlockRange ReadStreams::on_miss(BlockRange read, uint32_t max_blocks) {
  const auto stream = std::ranges::find_if(streams_, [read](const Stream& each) {
    // `gap` is how many blocks this read may skip and still continue `each`. A gap is allowed in an established stream,
    // and between multi-block reads, which may arrive out of order. Single-block reads start a stream only if they are
    // adjacent.
    const uint32_t gap = each.is_sequential || (each.last.count > 1 && read.count > 1) ? kGapMax : 0;
    if (read.first >= each.last.end()) return !each.is_backward && read.first <= each.last.end() + gap;
    // PostgreSQL reads backward one block at a time.
    return (each.is_backward || !each.is_sequential) && read.count == 1 && read.end() <= each.last.first &&
           read.end() + gap >= each.last.first;
  });
  if (stream != streams_.end() && max_blocks != 0) {
    stream->is_backward = read.first < stream->last.first;
    return advance(stream, read, max_blocks);
  }
  add_stream({read, false});
  return {};
}

BlockRange ReadStreams::on_prefetch_hit(uint32_t blkno, uint32_t max_blocks) {
  const auto stream = std::ranges::find_if(streams_, [blkno](const Stream& each) {
    return each.is_sequential && blkno >= (each.is_backward ? each.last.first : each.last.middle()) &&
           blkno < each.last.end();
  });
  return stream == streams_.end() || max_blocks == 0 ? BlockRange() : advance(stream, stream->last, max_blocks);
}

BlockRange ReadStreams::advance(std::vector<Stream>::iterator stream, BlockRange after, uint32_t max_blocks) {
  const bool is_backward = stream->is_backward;
  const uint32_t count =
      std::min({std::max(2 * stream->last.count, kFirstWindow), max_blocks, is_backward ? after.first : UINT32_MAX});
  const BlockRange window{is_backward ? after.first - count : after.end(), count};
  streams_.erase(stream);
  add_stream({window, true, is_backward});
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
