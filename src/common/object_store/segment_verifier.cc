#include "common/object_store/segment_verifier.h"

#include <fmt/format.h>
#include "common/base/check.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_segment.h"
#include "common/pg/wal/wal_stream.h"

namespace helium {

struct SegmentVerifier::State {
  pg::WalStreamDecoder decoder;
};

SegmentVerifier::SegmentVerifier(Lsn timeline_start) : timeline_start_(timeline_start) {}
SegmentVerifier::~SegmentVerifier() = default;

bool SegmentVerifier::is_positioned_at(uint64_t segno) const {
  return state_ && state_->decoder.fed_lsn() == pg::wal_segment_start(segno);
}

Status SegmentVerifier::check(uint64_t segno, ByteView segment) {
  return check_part(pg::wal_segment_start(segno), segment);
}

Status SegmentVerifier::check_part(Lsn start, ByteView wal) {
  CHECK(pg::wal_segment_offset(start) + wal.size() <= pg::kWalSegmentSize);
  const uint64_t segno = pg::wal_segment_number(start);
  if (!state_ || state_->decoder.fed_lsn() != start) {
    state_.reset();
    verified_lsn_ = start;
    Lsn first = timeline_start_;
    if (pg::wal_segment_number(timeline_start_) != segno || timeline_start_ < start) {
      const auto found = pg::find_first_record(wal, start);
      if (!found && found.error().code == ErrorCode::kTruncated) return {};  // One long record fills all of `wal`.
      if (!found) return fail(found.error());
      first = *found;
    }
    if (first - start > wal.size()) return {};  // The timeline begins in a later part.
    state_.reset(new State{pg::WalStreamDecoder(first, 0, pg::LongRecords::kHeaderOnly)});
    wal = wal.subspan(first - start);
  }
  state_->decoder.feed(wal);
  while (true) {
    const auto record = state_->decoder.next();
    if (!record) {
      Error error{ErrorCode::kCorrupt,
                  fmt::format("WAL segment {} is damaged after {}: {}", pg::wal_segment_name(1, segno),
                              helium::to_string(state_->decoder.record_end_lsn()), record.error().message)};
      state_.reset();
      return fail(std::move(error));
    }
    if (!*record) return {};
    verified_lsn_ = (*record)->end_lsn;
  }
}

}  // namespace helium
