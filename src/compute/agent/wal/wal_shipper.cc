#include "compute/agent/wal/wal_shipper.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_position.h"

namespace helium::agent {
namespace {

constexpr size_t kReadSize = 1024 * 1024;
constexpr uint32_t kRecordLengthMax = 1u << 30;  // Greater than XLogRecordMaxSize.

// An invalid record at the end of the written WAL may be one that PostgreSQL is still copying. It counts as damaged
// only after Options::timeout, and after it was found invalid this many times. A damaged record reaches this count well
// before the timeout, because the process that waits in fdatasync writes its page again and again.
constexpr uint64_t kUnclearRoundsMin = 100;

// PostgreSQL's flush target lies in the last page that it wrote, so only there may a record be incomplete.
bool must_be_complete(Lsn record_end, Lsn written_upto) { return record_end + pg::kWalPageSize <= written_upto; }

}  // namespace

WalShipper::WalShipper(Options options)
    : options_(std::move(options)),
      wal_(options_.wal_dir),
      decoder_(options_.start, options_.pg_version),
      shipped_(options_.start.bytes()) {}

Result<ByteView> WalShipper::read(Lsn from, Lsn upto, Lsn written_upto) {
  if (from < read_from_ || upto > read_upto_) {
    const Lsn end = std::min(std::max(upto, from + kReadSize), written_upto);
    if (buffer_.size() < end - from) buffer_.resize(end - from);
    HELIUM_TRY(wal_.read(from, MutableByteView(buffer_).first(end - from)));
    read_from_ = from;
    read_upto_ = end;
  }
  return ByteView(buffer_).subspan(from - read_from_, read_upto_ - from);
}

Result<WalShipper::NextRecord> WalShipper::next_record(Lsn from, Lsn written_upto) {
  using Kind = NextRecord::Kind;
  const Lsn record_start = pg::wal_record_start_after(from);
  if (record_start + sizeof(uint32_t) > written_upto) return NextRecord{Kind::kNotWritten, record_start, {}};
  HELIUM_ASSIGN(const ByteView bytes, read(from, record_start + sizeof(uint32_t), written_upto));
  const auto total_len = load<uint32_t>(&bytes[record_start - from]);
  if (total_len < pg::kWalRecordHeader || total_len > kRecordLengthMax) {
    if (must_be_complete(record_start + pg::kWalRecordHeader, written_upto)) {
      return fail(ErrorCode::kCorrupt, fmt::format("no WAL record at {} although PostgreSQL wrote up to {}",
                                                   to_string(record_start), to_string(written_upto)));
    }
    return NextRecord{Kind::kNone, record_start, {}};
  }
  const Lsn end = pg::record_end_of(record_start, total_len);
  return NextRecord{end > written_upto ? Kind::kContinues : Kind::kComplete, record_start, end};
}

// Validates the header of a record that extends past the last written page. Nothing else of such a record can be
// checked.
Result<std::optional<Error>> WalShipper::check_partial_record_header(const NextRecord& record, const Written& written) {
  if (record.end > written.insert_upto) {
    return Error{ErrorCode::kCorrupt,
                 fmt::format("WAL record at {} would end at {}, after PostgreSQL's insert "
                             "position {}",
                             to_string(record.start), to_string(record.end), to_string(written.insert_upto))};
  }
  constexpr size_t kPrevAt = 8, kPrevEnd = 16;  // Byte range of xl_prev in a WAL record header.
  const Lsn prev_start = decoder_.last_record_start();
  if (!prev_start.is_valid() || pg::wal_page_offset(record.start) + kPrevEnd > pg::kWalPageSize) return std::nullopt;
  HELIUM_ASSIGN(const ByteView head, read(record.start, record.start + kPrevEnd, written.written_upto));
  if (const Lsn prev(load<uint64_t>(&head[kPrevAt])); prev != prev_start) {
    return Error{ErrorCode::kCorrupt, fmt::format("WAL record at {} has incorrect prev-link {}, expected {}",
                                                  to_string(record.start), to_string(prev), to_string(prev_start))};
  }
  return std::nullopt;
}

// Decodes the complete records in `bytes`, and stops at PostgreSQL's insert position `insert_upto`. What follows that
// position is mostly zeros, which next_record() detects more cheaply than the decoder.
WalShipper::Parsed WalShipper::parse(ByteView bytes, Lsn insert_upto) {
  decoder_.rewind();
  decoder_.feed(bytes);
  while (true) {
    Result<std::optional<pg::WalRecordView>> record = decoder_.next();
    if (!record) return {decoder_.record_end_lsn(), std::move(record).error()};
    if (!*record || (*record)->end_lsn == insert_upto) return {decoder_.record_end_lsn(), std::nullopt};
  }
}

Result<WalShipper::ShipResult> WalShipper::ship_some(const Written& written) {
  const Lsn written_upto = written.written_upto;
  const Lsn from = shipped_lsn();
  if (written_upto <= from) return ShipResult{};
  HELIUM_ASSIGN(const NextRecord next, next_record(from, written_upto));
  ShipResult stop{false, next.start, std::nullopt};
  // No record had been reserved at this position when PostgreSQL decided what to write.
  const bool is_after_insert_position = next.start >= written.insert_upto;
  if (next.kind == NextRecord::Kind::kNotWritten) return stop;
  if (next.kind == NextRecord::Kind::kNone) {
    if (!is_after_insert_position)
      stop.suspected_damage = Error{ErrorCode::kCorrupt, fmt::format("no WAL record at {}", to_string(next.start))};
    return stop;
  }
  if (next.kind == NextRecord::Kind::kContinues) {
    if (is_after_insert_position) return stop;
    HELIUM_ASSIGN(stop.suspected_damage, check_partial_record_header(next, written));
    return stop;
  }

  // An XLOG_SWITCH record extends to the end of its segment, which its length field does not show. The second iteration
  // reads that far.
  for (const Lsn upto : {next.end, std::min(written_upto, next.end + pg::kWalSegmentSize)}) {
    HELIUM_ASSIGN(const ByteView bytes, read(from, upto, written_upto));
    Parsed parsed = parse(bytes, written.insert_upto);
    if (parsed.end != from) {
      options_.append(from, bytes.first(parsed.end - from));
      shipped_.store(parsed.end.bytes(), std::memory_order_release);
      stop.shipped = true;
      return stop;
    }
    if (parsed.error) {
      if (must_be_complete(next.end, written_upto))
        return fail(std::move(*parsed.error).context("parse the WAL that PostgreSQL wrote"));
      if (!is_after_insert_position) stop.suspected_damage = std::move(parsed.error);
      return stop;
    }
  }
  return stop;
}

Status WalShipper::ship(const Written& written) {
  read_from_ = read_upto_ = Lsn();  // Discard the buffer, because the last page has been rewritten.
  ShipResult stop;
  do {
    HELIUM_ASSIGN(stop, ship_some(written));
  } while (stop.shipped);
  if (buffer_.capacity() > 16 * kReadSize) Bytes().swap(buffer_);
  if (stop.suspected_damage) return report_unclear(written.seq, std::move(stop));
  unclear_ = {};
  add_waiting_sync(written.seq, shipped_lsn());
  return {};
}

Status WalShipper::report_unclear(uint64_t seq, ShipResult stop) {
  const auto now = std::chrono::steady_clock::now();
  if (unclear_.record_start != stop.record_start) unclear_ = {stop.record_start, 0, now};
  ++unclear_.rounds;
  if (unclear_.rounds >= kUnclearRoundsMin && now - unclear_.since >= options_.timeout)
    return fail(std::move(*stop.suspected_damage).context("parse the last WAL page that PostgreSQL is syncing"));
  options_.publish_unclear(seq);
  return {};
}

void WalShipper::add_waiting_sync(uint64_t seq, Lsn position) {
  {
    const MutexLock lock(mutex_);
    if (!waiting_.empty() && waiting_.back().position == position) {
      waiting_.back().seq = seq;
    } else {
      waiting_.push_back({seq, position});
    }
  }
  release_syncs(options_.commit_lsn());
}

void WalShipper::on_commit(Lsn commit_lsn) { release_syncs(commit_lsn); }

void WalShipper::release_syncs(Lsn commit_lsn) {
  const MutexLock lock(mutex_);
  uint64_t flushed = 0;
  while (!waiting_.empty() && waiting_.front().position <= commit_lsn) {
    flushed = waiting_.front().seq;
    waiting_.pop_front();
  }
  if (flushed != 0) options_.publish_flushed(flushed);
}

}  // namespace helium::agent
