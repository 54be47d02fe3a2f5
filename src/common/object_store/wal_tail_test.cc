// Goal: whatever upload_wal_tail() has reported as uploaded can be read back from the store for good, and a missing or
// damaged object is an error.
// Method: a seeded model. Three safekeepers with different commit LSNs upload, and a reader reads, in the middle of
// each other's requests. Requests fail, responses are lost, and removals take effect late. Planted bugs show that the
// checks can fail.

#include "common/object_store/wal_tail.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <random>

#include "common/object_store/memory_store.h"
#include "common/object_store/stored_wal_reader.h"
#include "common/pg/constants.h"

namespace helium {
namespace {

// The timeline starts shortly before the end of a segment, so that the model reaches the next one.
const Lsn kTailBoundary = pg::wal_segment_start(2);
const Lsn kTailStart(kTailBoundary.bytes() - 4000);

Bytes wal_pattern(WalRange range) {
  Bytes wal(range.size());
  for (size_t i = 0; i < wal.size(); ++i) wal[i] = static_cast<std::byte>((range.start.bytes() + i) % 251);
  return wal;
}

const Bytes& finished_segment() {
  static const Bytes segment = [] {
    Bytes bytes(pg::kWalSegmentSize);
    std::ranges::copy(wal_pattern({kTailStart, kTailBoundary}), bytes.begin() + pg::wal_segment_offset(kTailStart));
    return compress_segment(1, 1, bytes);
  }();
  return segment;
}

WalTail tail_up_to(Lsn commit_lsn) {
  return {.id = {},
          .range = {commit_lsn < kTailBoundary ? kTailStart : kTailBoundary, commit_lsn},
          .history = {{1, kTailStart}},
          .read = [](WalRange range) -> Result<Bytes> { return wal_pattern(range); }};
}

// Reads all WAL from `from` on, and returns its end.
Result<Lsn> read_stored_pattern(ObjectStore& store, Lsn from = kTailStart) {
  HELIUM_ASSIGN(StoredWalReader reader, StoredWalReader::open(store, {}));
  while (true) {
    HELIUM_ASSIGN(const auto piece, reader.read(from));
    if (!piece) return from;
    if (piece->wal != wal_pattern({from, from + piece->wal.size()})) return fail(ErrorCode::kInternal, "wrong bytes");
    from = from + piece->wal.size();
  }
}

enum class TailBug {
  kNone,
  kIgnoresFailedPut,      // A failed put counts as done.
  kSkipsFinishedSegment,  // Chunks of the next segment are uploaded before the finished one.
  kAssumesSegmentExists,  // Chunks are dropped for a segment that is not in the store.
  kRemovesOverlapping,    // A chunk is removed although the new one contains only a part of it.
};

class TailModel : public MemoryStore {
 public:
  TailModel(uint64_t seed, TailBug bug) : random_(seed), bug_(bug) {
    before = [this](Operation, std::string_view) -> Status {
      if (is_checking_) return {};
      if (depth_ < 3 && one_in(6)) step();
      return one_in(12) ? fail(ErrorCode::kUnavailable, "the request failed") : Status();
    };
    after_put = [this](std::string_view) { return one_in(12) ? fail(ErrorCode::kTimeout, "lost response") : Status(); };
  }

  // Returns the first violation, or an empty string.
  std::string run() {
    for (int i = 0; i < 150 && violation_.empty(); ++i) {
      step();
      check(kTailBoundary < reported_lsn_ && i % 50 != 49 ? kTailBoundary : kTailStart);
    }
    return violation_;
  }

  Status put(std::string_view key, ByteView content, PutMode mode) override {
    const Status status = MemoryStore::put(key, content, mode);
    if (bug_ == TailBug::kRemovesOverlapping && status && key.contains(kChunkDir)) remove_overlapping(key);
    return bug_ == TailBug::kIgnoresFailedPut ? Status() : status;
  }
  Result<uint64_t> size(std::string_view key) override {
    return bug_ == TailBug::kAssumesSegmentExists ? finished_segment().size() : MemoryStore::size(key);
  }
  Status get_range(std::string_view key, uint64_t offset, MutableByteView to) override {
    if (bug_ != TailBug::kAssumesSegmentExists) return MemoryStore::get_range(key, offset, to);
    std::ranges::copy(ByteView(finished_segment()).subspan(offset, to.size()), to.begin());
    return {};
  }
  Status remove(std::string_view key) override {
    if (!one_in(4)) return MemoryStore::remove(key);
    late_removals_.emplace_back(key);
    return fail(ErrorCode::kTimeout, "the request is delayed");
  }

 private:
  bool one_in(uint64_t n) { return random_() % n == 0; }

  void step() {
    ++depth_;
    commit_lsn_ = commit_lsn_ + 8 * (random_() % 8);
    Lsn& member = members_[random_() % members_.size()];
    member = member + (commit_lsn_ - member) / (one_in(3) ? 2 : 1);
    if (one_in(8) && !late_removals_.empty()) {
      const std::string key = late_removals_.back();
      late_removals_.pop_back();
      (void)MemoryStore::remove(key);
    } else if (one_in(10)) {
      read_concurrently();
    } else {
      upload(member);
    }
    --depth_;
  }

  void upload(Lsn commit_lsn) {
    if (commit_lsn >= kTailBoundary && !has_segment_ && bug_ != TailBug::kSkipsFinishedSegment) {
      if (!put(dir_.segment_key(1), finished_segment(), PutMode::kReplace)) return;
      has_segment_ = true;
    }
    WalTail tail = tail_up_to(commit_lsn);
    if (one_in(2)) tail.uploaded_lsn = earlier_result_;
    const Result<TailUpload> result = upload_wal_tail(*this, tail);
    if (result && one_in(2)) earlier_result_ = result->uploaded_lsn;
    if (result && result->uploaded_lsn < commit_lsn) violation_ = "a successful upload is incomplete";
    if (result) reported_lsn_ = std::max(reported_lsn_, result->uploaded_lsn);
  }

  void read_concurrently() {
    const Lsn expected = reported_lsn_;
    const Result<Lsn> end = read_stored_pattern(*this, has_segment_ ? kTailBoundary : kTailStart);
    if (end ? *end < expected : end.error().code != ErrorCode::kUnavailable)
      violation_ = "a concurrent read failed: " + (end ? "it ends early" : end.error().message);
  }

  void check(Lsn from) {
    is_checking_ = true;
    const Result<Lsn> end = read_stored_pattern(*this, from);
    is_checking_ = false;
    if (!end) violation_ = end.error().message;
    if (end && *end < reported_lsn_)
      violation_ = fmt::format("the WAL ends at {}, not at {}", to_string(*end), to_string(reported_lsn_));
  }

  void remove_overlapping(std::string_view key) {
    const WalRange added = parse_chunk_name(key.substr(key.rfind('/') + 1)).value();
    for (const WalRange chunk : dir_.list_chunks().value_or(std::vector<WalRange>())) {
      if (chunk != added && chunk.start < added.end && added.start < chunk.end) (void)remove(dir_.chunk_key(chunk));
    }
  }

  std::mt19937_64 random_;
  const TailBug bug_;
  const WalDir dir_{*this, {}};
  Lsn commit_lsn_ = kTailStart, reported_lsn_ = kTailStart, earlier_result_;
  std::array<Lsn, 3> members_{kTailStart, kTailStart, kTailStart};
  bool has_segment_ = false, is_checking_ = false;
  int depth_ = 0;
  std::vector<std::string> late_removals_;
  std::string violation_;
};

TEST(WalTailModel, ReportedWalStaysReadable) {
  for (uint64_t seed = 0; seed < 10; ++seed) ASSERT_EQ(TailModel(seed, TailBug::kNone).run(), "") << "seed " << seed;
}

TEST(WalTailModel, FindsEveryPlantedBug) {
  for (const TailBug bug : {TailBug::kIgnoresFailedPut, TailBug::kSkipsFinishedSegment, TailBug::kAssumesSegmentExists,
                            TailBug::kRemovesOverlapping}) {
    uint64_t seed = 0;
    while (seed < 10 && TailModel(seed, bug).run().empty()) ++seed;
    EXPECT_LT(seed, 10u) << "bug " << static_cast<int>(bug);
  }
}

TEST(WalTail, ChunksAreRemovedOnceTheirSegmentIsStoredOrExpired) {
  for (const bool is_expired : {false, true}) {
    MemoryStore store;
    const WalDir dir(store, {});
    ASSERT_TRUE(upload_wal_tail(store, tail_up_to(kTailStart + 80)));
    ASSERT_TRUE(upload_wal_tail(store, tail_up_to(kTailBoundary + 80)));
    EXPECT_EQ(dir.list_chunks()->size(), 2u) << "the first chunk is the only copy of its WAL";
    ASSERT_TRUE(is_expired ? dir.put_horizon({kTailBoundary + 80, 1})
                           : store.put(dir.segment_key(1), finished_segment(), PutMode::kIfAbsent));
    EXPECT_EQ(upload_wal_tail(store, tail_up_to(kTailBoundary + 80))->bytes, 0u);
    EXPECT_EQ(upload_wal_tail(store, tail_up_to(kTailStart + 160))->bytes, 0u) << "a lagging safekeeper adds nothing";
    EXPECT_EQ(*dir.list_chunks(), (std::vector<WalRange>{{kTailBoundary, kTailBoundary + 80}}));
  }
}

TEST(StoredWalReader, AMissingOrDamagedObjectIsAnError) {
  MemoryStore store;
  const WalDir dir(store, {});
  for (const uint64_t size : {80, 160, 240}) ASSERT_TRUE(upload_wal_tail(store, tail_up_to(kTailStart + size)));
  ASSERT_EQ(read_stored_pattern(store).value(), kTailStart + 240);
  const auto expect_error_with = [&](const std::string& text) {
    const Result<Lsn> end = read_stored_pattern(store);
    ASSERT_FALSE(end);
    EXPECT_EQ(end.error().code, ErrorCode::kCorrupt);
    EXPECT_TRUE(end.error().message.contains(text)) << end.error().message;
  };
  const std::string middle = dir.chunk_key({kTailStart + 80, kTailStart + 160});
  ASSERT_TRUE(store.put(middle, as_bytes("damaged"), PutMode::kReplace));
  expect_error_with(middle);
  ASSERT_TRUE(store.copy(dir.chunk_key({kTailStart, kTailStart + 80}), middle));
  expect_error_with("does not match its name");
  ASSERT_TRUE(store.remove(middle));
  expect_error_with(to_string(kTailStart + 80) + " is missing");
  EXPECT_TRUE(StoredWalReader::open(store, {})->has_gap_at(kTailStart + 80));
  ASSERT_TRUE(store.put(dir.segment_key(1), as_bytes("short"), PutMode::kReplace));
  expect_error_with("has only 5 bytes");
}

}  // namespace
}  // namespace helium
