// Goal: WAL that is removed from memory and disk is available when needed, and nothing acknowledged is lost, at
// whichever step a crash or an object store failure occurs.
// Method: real files in a directory and an in-memory object store. The disk or the store fails at the n-th operation,
// for every n. The simulation (src/safekeeper/sim) covers the loss of unsynced bytes at these steps.

#include <gtest/gtest-spi.h>
#include <gtest/gtest.h>

#include <atomic>
#include <limits>
#include <thread>

#include "common/io/durable_file.h"
#include "common/object_store/stored_wal_reader.h"
#include "safekeeper/wal/offloader.h"
#include "safekeeper/wal/wal_backup.h"
#include "safekeeper/test_support.h"
#include "safekeeper/timeline/timeline_reader.h"
#include "common/object_store/memory_store.h"

namespace helium::safekeeper {
namespace {

namespace fs = std::filesystem;
using test::kStart;
using test::WalGenerator;

constexpr uint64_t kSegment = pg::kWalSegmentSize;
constexpr uint64_t kNever = std::numeric_limits<uint64_t>::max();

// Wraps the real disk and simulates a power failure before the n-th change. All later changes fail.
class PowerFailureDisk : public Disk {
 public:
  explicit PowerFailureDisk(uint64_t changes = kNever) : left_(changes) {}
  bool is_cut() const { return cut_; }

  Result<std::unique_ptr<WritableFile>> create_file(const fs::path& path) override {
    HELIUM_TRY(step());
    return real_->create_file(path);
  }
  Status rename(const fs::path& from, const fs::path& to) override {
    HELIUM_TRY(step());
    return real_->rename(from, to);
  }
  Status remove_file(const fs::path& path) override {
    HELIUM_TRY(step());
    return real_->remove_file(path);
  }
  Status make_dir(const fs::path& path) override { return real_->make_dir(path); }
  Status sync_dir(const fs::path& path) override {
    HELIUM_TRY(step());
    return real_->sync_dir(path);
  }
  Status create_filled(const fs::path& path, std::span<const Piece> pieces, uint64_t size,
                       uint64_t allocated_size) override {
    HELIUM_TRY(step());
    return real_->create_filled(path, pieces, size, allocated_size);
  }
  bool exists(const fs::path& path) override { return !cut_ && real_->exists(path); }

 private:
  Status step() {
    if (left_ == 0) cut_ = true;
    if (cut_) return fail(ErrorCode::kIo, "the power is out");
    --left_;
    return {};
  }
  const std::shared_ptr<Disk> real_ = real_disk();
  uint64_t left_;
  bool cut_ = false;
};

// One timeline at one safekeeper, with a record of the WAL written to it and the terms it promised.
class TestTimeline {
 public:
  explicit TestTimeline(bool has_peer = false) {
    control_.safekeeper_id = 1;
    control_.id = {random_id<TenantId>(), random_id<TimelineId>()};
    control_.pg_version = test::kPgVersion;
    control_.system_id = test::kSystemId;
    control_.acceptor.membership.generation = 1;
    control_.acceptor.membership.members = {{1, "127.0.0.1", 1, 2}};
    if (has_peer) control_.acceptor.membership.members.push_back({2, "127.0.0.1", 3, 4});
    control_.acceptor.start_lsn = control_.acceptor.commit_lsn = kStart;
    control_.flushed_lsn = control_.verify_lsn = control_.local_start_lsn = kStart;
    EXPECT_TRUE(Timeline::create({}, dir(), control_));
  }

  fs::path dir() const { return temp_.path() / "tl"; }
  Status open(std::shared_ptr<Disk> disk = real_disk(), const TimeSource& time = real_time()) {
    timeline.reset();
    HELIUM_ASSIGN(timeline,
                  Timeline::open({.disk = std::move(disk), .time = &time, .store = store}, dir(), 1, metrics));
    return {};
  }
  // Reopens the timeline as after a crash, discarding what its destructor writes.
  Status reopen_after_crash() {
    const fs::path copy = temp_.path() / "copy";
    fs::remove_all(copy);
    fs::copy(dir(), copy, fs::copy_options::recursive);
    timeline.reset();
    fs::remove_all(dir());
    fs::rename(copy, dir());
    return open();
  }

  // Starts a new term as a proposer would.
  Status elect() {
    const uint64_t term = promised_term + 1;
    HELIUM_ASSIGN(const wire::VoteReply vote,
                  timeline->acceptor().on_vote_request({.generation = 1, .term = term, .proposer = proposer_}));
    promised_term = term;
    EXPECT_EQ(vote.flush_lsn, acknowledged) << "the vote reports exactly the acknowledged WAL";
    history = vote.history;
    history.push_back({term, vote.flush_lsn});
    HELIUM_ASSIGN(
        const wire::AppendReply adopted,
        timeline->acceptor().on_elected({.generation = 1, .term = term, .proposer = proposer_, .history = history}));
    EXPECT_EQ(adopted.flush_lsn, acknowledged);
    // The only member is a majority, so the start of the term is committed.
    HELIUM_TRY(timeline->acceptor().append({.generation = 1,
                                            .term = term,
                                            .reply_requested = true,
                                            .start_lsn = acknowledged,
                                            .commit_lsn = acknowledged,
                                            .wal = {}}));
    // Discard the WAL that was not acknowledged.
    wal.resize(acknowledged - kStart);
    maker = acknowledged_maker;
    return {};
  }
  // Writes and commits WAL, and advances `acknowledged` to what the timeline reports as durable.
  Status write(uint64_t bytes) {
    const Lsn start = maker.end();
    const Bytes made = maker.records(bytes, 40'000);
    wal.insert(wal.end(), made.begin(), made.end());
    for (uint64_t at = 0; at < made.size();) {
      const ByteView part = ByteView(made).subspan(at, std::min<uint64_t>(wire::kMaxAppendBytes, made.size() - at));
      HELIUM_TRY(timeline->acceptor().append({.generation = 1,
                                              .term = promised_term,
                                              .reply_requested = true,
                                              .start_lsn = start + at,
                                              .commit_lsn = at + part.size() == made.size() ? maker.end() : Lsn(),
                                              .wal = part}));
      at += part.size();
    }
    const wire::AppendReply reply = timeline->acceptor().flush();
    EXPECT_EQ(reply.flush_lsn, maker.end());
    EXPECT_EQ(reply.commit_lsn, maker.end());
    acknowledged = reply.flush_lsn;
    acknowledged_maker = maker;
    return {};
  }

  // Runs the offloader until it has no more work.
  void run_offloader(Age idle_after = Age(1'000'000), uint64_t keep_bytes = 0) {
    Offloader offloader({.safekeeper_id = 1, .keep_bytes = keep_bytes, .idle_after = idle_after}, real_time(), metrics);
    while (offloader.run_round(*timeline, {})) {
    }
  }
  size_t segments_on_disk() const {
    size_t count = 0;
    for (const auto& file : fs::directory_iterator(dir()))
      count += parse_segment_name(file.path().filename().string()).has_value();
    return count;
  }
  std::vector<fs::path> partial_files() const {
    std::vector<fs::path> files;
    for (const auto& file : fs::directory_iterator(dir())) {
      if (file.path().filename().string().contains(".partial")) files.push_back(file.path());
    }
    return files;
  }
  // Uploads all committed WAL as a safekeeper does after its start.
  Result<Lsn> back_up() { return WalBackup({}, real_time(), metrics).upload(timeline); }
  // Checks that the object store alone has all acknowledged WAL.
  void check_store_has_everything() {
    StoredWalReader reader = StoredWalReader::open(*store, timeline->id()).value();
    Bytes stored;
    while (const auto piece = reader.read(kStart + stored.size()).value())
      stored.insert(stored.end(), piece->wal.begin(), piece->wal.end());
    EXPECT_TRUE(as_text(stored) == as_text(wal));
  }
  // Reads all WAL from the first LSN through a TimelineReader.
  Bytes read_all(uint64_t piece = 300'000) {
    TimelineReader reader(*timeline);
    Bytes all(acknowledged - kStart);
    for (uint64_t at = 0; at < all.size(); at += piece) {
      const Status got =
          reader.read(kStart + at, MutableByteView(all).subspan(at, std::min<uint64_t>(piece, all.size() - at)));
      EXPECT_TRUE(got) << got.error().message;
      if (!got) break;
    }
    return all;
  }
  void check_nothing_is_lost() {
    EXPECT_GE(timeline->view().term, promised_term);
    EXPECT_EQ(timeline->view().flush_lsn, acknowledged);
    const Bytes all = read_all();
    EXPECT_TRUE(as_text(wal).starts_with(as_text(all)));
  }

  Metrics metrics;
  std::shared_ptr<MemoryStore> store = std::make_shared<MemoryStore>();
  std::shared_ptr<Timeline> timeline;
  uint64_t promised_term = 0;
  TermHistory history;
  Lsn acknowledged = kStart;
  WalGenerator maker{kStart}, acknowledged_maker{kStart};
  Bytes wal;  // Starts at kStart.

 private:
  test::TempDir temp_;
  ControlFile control_;
  const ProposerId proposer_ = random_id<ProposerId>();
};

TEST(TimelineResidency, NewTimelineHasOnlyAControlFileUntilItsWalIsNeeded) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open());
  EXPECT_EQ(fixture.timeline->view().residency, Residency::kEvicted);
  EXPECT_EQ(fixture.timeline->view().flush_lsn, kStart);
  EXPECT_EQ(fixture.segments_on_disk(), 0u);
  // A tool that reads from the start of the first segment gets the page headers.
  TimelineReader reader(*fixture.timeline);
  Bytes head(pg::wal_segment_offset(kStart));
  ASSERT_TRUE(reader.read(Lsn(kStart.bytes() - head.size()), head));
  EXPECT_NE(head, Bytes(head.size()));
  EXPECT_EQ(fixture.segments_on_disk(), 1u);
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(100'000));
  fixture.check_nothing_is_lost();
}

TEST(TimelineResidency, FinishedSegmentsAreOffloadedAndTrimmedAndReadBackFromTheStore) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(3 * kSegment));
  fixture.run_offloader();
  const TimelineView view = fixture.timeline->view();
  EXPECT_EQ(view.backup_lsn, pg::wal_segment_start(pg::wal_segment_number(fixture.acknowledged)));
  EXPECT_EQ(fixture.store->list("")->size(),
            pg::wal_segment_number(fixture.acknowledged) - pg::wal_segment_number(kStart));
  // More than one segment may remain on disk. The segment in which crash recovery would start is never removed, and the
  // control file may still name an older segment for that.
  EXPECT_LT(fixture.segments_on_disk(), 5u);
  fixture.check_nothing_is_lost();
  // Restart cleanly and then after a crash. The updated control file lets trimming continue.
  ASSERT_TRUE(fixture.open());
  EXPECT_TRUE(fixture.timeline->view().backup_lsn == view.backup_lsn);
  fixture.run_offloader();
  EXPECT_EQ(fixture.segments_on_disk(), 1u);
  EXPECT_EQ(fixture.timeline->view().local_start_lsn, view.backup_lsn);
  fixture.check_nothing_is_lost();
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(1000));
  ASSERT_TRUE(fixture.reopen_after_crash());
  fixture.check_nothing_is_lost();
}

// A peer's lag must be measured at the time of its last report. Otherwise, during a bulk load, each member would
// consider the others lagging and upload every segment itself.
TEST(TimelineResidency, PeerLagIsTakenFromItsLastReport) {
  ManualTime time;
  TestTimeline fixture(/*has_peer=*/true);
  ASSERT_TRUE(fixture.open(real_disk(), time) && fixture.elect() && fixture.write(1000));
  const MemberProgress peer_update{.safekeeper_id = 2,
                                   .generation = 1,
                                   .filling = false,
                                   .term = 1,
                                   .log_term = 1,
                                   .flush_lsn = fixture.acknowledged,
                                   .commit_lsn = fixture.acknowledged};
  fixture.timeline->on_peer_progress(peer_update);
  ASSERT_TRUE(fixture.write(100'000));
  EXPECT_EQ(fixture.timeline->retention_inputs().peers.at(0).commit_lsn, fixture.acknowledged);
  time.advance(kMaxFreshReportAge + Age(1));
  EXPECT_EQ(fixture.timeline->retention_inputs().peers.at(0).commit_lsn, peer_update.commit_lsn)
      << "a stale report must be used unchanged, because the peer may have left the timeline";
  fixture.timeline->on_peer_progress(peer_update);
  EXPECT_EQ(fixture.timeline->retention_inputs().peers.at(0).commit_lsn, peer_update.commit_lsn);
}

TEST(TimelineResidency, DamageInARecordThatBeganInAnEarlierRoundIsNotOffloaded) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open() && fixture.elect() && fixture.write(kSegment));
  Offloader offloader({.safekeeper_id = 1}, real_time(), fixture.metrics);
  offloader.run_round(*fixture.timeline, {});
  const Lsn offloaded = fixture.timeline->view().backup_lsn;
  ASSERT_EQ(offloaded, pg::wal_segment_start(pg::wal_segment_number(kStart) + 1));
  ASSERT_TRUE(fixture.write(kSegment));
  const auto file =
      *real_disk()->open_file(segment_path(fixture.dir(), pg::wal_segment_number(offloaded)), Disk::Access::kReadWrite);
  std::array<std::byte, pg::kWalLongPageHeader + 1> head;
  ASSERT_TRUE(file->read_at(0, head));
  ASSERT_GT(load<uint32_t>(&head[16]), 0u) << "the segment must start with a continuation record";
  head.back() ^= std::byte{1};
  ASSERT_TRUE(file->write_at(0, head));
  offloader.run_round(*fixture.timeline, {});
  EXPECT_EQ(fixture.timeline->view().backup_lsn, offloaded);
  // A new Offloader must refuse the damaged segment too. It has to reread the previous segment to check the record that
  // spans both.
  fixture.run_offloader();
  EXPECT_EQ(fixture.timeline->view().backup_lsn, offloaded);
}

TEST(TimelineResidency, SmallSequentialReadsFetchEachFrameOnce) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open() && fixture.elect() && fixture.write(kSegment));
  fixture.run_offloader(Age(0));
  ASSERT_EQ(fixture.segments_on_disk(), 0u);
  size_t gets = 0;
  fixture.store->before = [&](MemoryStore::Operation operation, std::string_view) {
    gets += operation == MemoryStore::Operation::kGet;
    return Status();
  };
  EXPECT_TRUE(as_text(fixture.read_all(10'000)) == as_text(fixture.wal));
  EXPECT_EQ(gets, 8u) << "one request for the header and one for the frames of each 4 MB";
}

TEST(TimelineResidency, ExpiredWalIsTrimmedAndNotOffloadedAgain) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(kSegment));
  const WalDir dir(*fixture.store, fixture.timeline->id());
  ASSERT_TRUE(dir.put_horizon({fixture.acknowledged, 1}));
  fixture.run_offloader(Age(0));
  EXPECT_TRUE(dir.list()->segments.empty());
  EXPECT_EQ(fixture.segments_on_disk(), 0u);
  ASSERT_TRUE(fixture.elect());
}

TEST(TimelineResidency, WithoutAStoreNoWalIsRemoved) {
  TestTimeline fixture;
  fixture.store.reset();
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(2 * kSegment));
  fixture.run_offloader();
  EXPECT_EQ(fixture.segments_on_disk(), 3u);
  fixture.run_offloader(Age(0));
  EXPECT_EQ(fixture.timeline->view().residency, Residency::kClosed)
      << "the timeline must be closed to free memory even without an object store";
  EXPECT_EQ(fixture.segments_on_disk(), 3u);
  fixture.check_nothing_is_lost();
  EXPECT_EQ(fixture.timeline->view().residency, Residency::kClosed)
      << "reading WAL must not reopen the timeline for writing";
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(1000));
  fixture.check_nothing_is_lost();
}

TEST(TimelineResidency, IdleTimelineIsEvictedAndRestoredOnUse) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open());
  for (int restart = 0; restart < 3; ++restart) {
    ASSERT_TRUE(fixture.elect());
    ASSERT_TRUE(fixture.write(kSegment + 12345));
    fixture.run_offloader(Age(0));
    EXPECT_EQ(fixture.timeline->view().residency, Residency::kEvicted);
    EXPECT_EQ(fixture.segments_on_disk(), 0u);
    EXPECT_EQ(fixture.timeline->view().flush_lsn, fixture.acknowledged);
    if (restart == 1) {
      ASSERT_TRUE(fixture.open());  // A restart does not restore the timeline.
      EXPECT_EQ(fixture.timeline->view().residency, Residency::kEvicted);
    }
    if (restart == 2) {
      fixture.check_nothing_is_lost();  // Reading the WAL restores the evicted timeline to the local disk.
      EXPECT_EQ(fixture.timeline->view().residency, Residency::kOpen);
    }
    EXPECT_EQ(fixture.partial_files().size(), restart == 2 ? 0u : 1u) << "superseded files must be deleted";
  }
}

TEST(TimelineResidency, TimelineWithAWriterIsNotEvicted) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(1000));
  {
    const TimelineWal::WriterGuard writer(fixture.timeline->wal());
    fixture.run_offloader(Age(0));
    EXPECT_EQ(fixture.timeline->view().residency, Residency::kOpen);
  }
  fixture.run_offloader(Age(0));
  EXPECT_EQ(fixture.timeline->view().residency, Residency::kEvicted);
}

// Calls a function once, just before the next file is opened for reading.
class InterruptedDisk : public PowerFailureDisk {
 public:
  Result<std::unique_ptr<OpenFile>> open_file(const fs::path& path, Access access) override {
    if (access == Access::kRead && before_read) std::exchange(before_read, nullptr)();
    return PowerFailureDisk::open_file(path, access);
  }
  std::function<void()> before_read;
};

TEST(TimelineResidency, AnEvictionThatAnotherChangeOvertakesDoesNotFail) {
  for (const bool is_deleted : {true, false}) {
    TestTimeline fixture;
    const auto disk = std::make_shared<InterruptedDisk>();
    ASSERT_TRUE(fixture.open(disk));
    ASSERT_TRUE(fixture.elect());
    ASSERT_TRUE(fixture.write(1000));
    ASSERT_TRUE(fixture.timeline->wal().unload());
    disk->before_read = [&] {
      if (!is_deleted) return (void)fixture.timeline->evictor().evict();
      fixture.timeline->stop();
      fs::remove_all(fixture.dir());
    };
    const Status evicted = fixture.timeline->evictor().evict();
    EXPECT_FALSE(disk->before_read);
    if (is_deleted) {
      ASSERT_FALSE(evicted);
      EXPECT_EQ(evicted.error().code, ErrorCode::kCanceled);
    } else {
      EXPECT_TRUE(evicted);
      fixture.check_nothing_is_lost();
    }
  }
}

TEST(TimelineResidency, CleanlyClosedWalIsNotReadBeforeItsFirstUse) {
  TestTimeline fixture;
  fixture.store.reset();
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(100'000));
  ASSERT_TRUE(fixture.open());  // Reopen the timeline. Destroying the previous object closes it cleanly.
  EXPECT_EQ(fixture.timeline->view().residency, Residency::kClosed);
  fixture.check_nothing_is_lost();
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.reopen_after_crash()) << "the timeline must reopen after a crash that follows its first use";
  EXPECT_EQ(fixture.timeline->view().residency, Residency::kOpen)
      << "recovery must read the WAL, because the timeline was not closed cleanly";
  fixture.check_nothing_is_lost();
}

// Goal: an acceptor whose WAL was damaged while it was closed does not vote with it.
TEST(TimelineResidency, DamageUnderACleanCloseIsFoundAtTheFirstUse) {
  TestTimeline fixture;
  fixture.store.reset();
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(300'000));
  fixture.run_offloader(Age(0));
  ASSERT_EQ(fixture.timeline->view().residency, Residency::kClosed);
  {
    const auto file = open_file(segment_path(fixture.dir(), pg::wal_segment_number(kStart)), O_RDWR);
    ASSERT_TRUE(pwrite_all(*file, as_bytes("damage"), pg::wal_segment_offset(kStart) + 100'000));
  }
  const wire::VoteRequest request{.generation = 1, .term = 50, .proposer = random_id<ProposerId>()};
  EXPECT_EQ(fixture.timeline->acceptor().on_vote_request(request).error().code, ErrorCode::kCorrupt);
  EXPECT_FALSE(fixture.timeline->recovered()) << "the timeline is no longer published";
}

// Goal: a member whose files have vanished refuses the timeline instead of starting it from scratch.
TEST(TimelineResidency, AMissingFirstSegmentIsDamage) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(1000));
  const fs::path copy = fixture.dir().string() + ".copy";
  fs::copy(fixture.dir(), copy, fs::copy_options::recursive);
  fs::remove(segment_path(copy, pg::wal_segment_number(kStart)));
  fixture.timeline.reset();
  fs::remove_all(fixture.dir());
  fs::rename(copy, fixture.dir());
  EXPECT_EQ(fixture.open().error().code, ErrorCode::kCorrupt);
}

TEST(TimelineResidency, StoreIsCheckedBeforeWalIsRemoved) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(3 * kSegment));
  fixture.timeline->advance_backup_lsn(Lsn(kNever));
  EXPECT_LE(fixture.timeline->view().backup_lsn, fixture.acknowledged)
      << "backup_lsn must never exceed the committed WAL";
  fixture.run_offloader();
  fixture.run_offloader(Age(0));
  ASSERT_TRUE(fixture.open());
  fixture.run_offloader(Age(0));
  EXPECT_EQ(fixture.segments_on_disk(), 4u);
  fixture.check_nothing_is_lost();
}

TEST(TimelineResidency, OtherBytesInTheStoreAreNeitherOverwrittenNorTrusted) {
  TestTimeline fixture;
  const uint64_t segno = pg::wal_segment_number(kStart);
  const Bytes others = compress_segment(segno, segno, Bytes(kSegment, std::byte{'x'}));
  ASSERT_TRUE(fixture.open());
  const std::string key =
      fmt::format("wal/{}/{}/{}", to_string(fixture.timeline->id().tenant), to_string(fixture.timeline->id().timeline),
                  pg::wal_segment_name(1, pg::wal_segment_number(kStart)));
  ASSERT_TRUE(fixture.store->put(key, others, PutMode::kReplace));
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(2 * kSegment));
  fixture.run_offloader();
  EXPECT_FALSE(fixture.timeline->view().backup_lsn.is_valid());
  EXPECT_EQ(fixture.segments_on_disk(), 3u);
  EXPECT_EQ(*fixture.store->get(key), others);
}

TEST(TimelineResidency, AcceptorWithADamagedPartialSegmentDoesNotVote) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(100'000));
  fixture.run_offloader(Age(0));
  const fs::path file = fixture.partial_files().at(0);
  const Bytes good = *read_file(file);
  EXPECT_LT(good.size(), 10'000u) << "the file must be compressed";
  Bytes damaged = good;
  damaged[good.size() / 2] ^= std::byte{1};
  const wire::VoteRequest request{.generation = 1, .term = 50, .proposer = random_id<ProposerId>()};

  ASSERT_TRUE(write_durable(file, damaged));
  EXPECT_EQ(fixture.timeline->acceptor().on_vote_request(request).error().code, ErrorCode::kCorrupt);
  fs::remove(file);
  EXPECT_EQ(fixture.timeline->acceptor().on_vote_request(request).error().code, ErrorCode::kUnavailable);
  EXPECT_EQ(fixture.timeline->view().term, fixture.promised_term) << "a failed vote must not change the promised term";
  ASSERT_TRUE(write_durable(file, good));
  ASSERT_TRUE(fixture.elect());
  fixture.check_nothing_is_lost();
}

TEST(TimelineBackup, OnlyNewCommittedWalIsUploadedAndALostStoreIsRefilled) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open() && fixture.elect() && fixture.write(kSegment));
  ASSERT_EQ(fixture.back_up().value(), fixture.acknowledged);
  const Lsn first_end = fixture.acknowledged;
  ASSERT_TRUE(fixture.write(1000));
  // This record is flushed but not committed.
  ASSERT_TRUE(fixture.timeline->acceptor().append({.generation = 1,
                                                   .term = fixture.promised_term,
                                                   .reply_requested = true,
                                                   .start_lsn = fixture.acknowledged,
                                                   .commit_lsn = fixture.acknowledged,
                                                   .wal = fixture.maker.record(100)}));
  ASSERT_GT(fixture.timeline->acceptor().flush().flush_lsn, fixture.acknowledged);
  ASSERT_EQ(fixture.back_up().value(), fixture.acknowledged);
  EXPECT_EQ(WalDir(*fixture.store, fixture.timeline->id()).list_chunks()->back(),
            (WalRange{first_end, fixture.acknowledged}));
  fixture.check_store_has_everything();

  const auto objects = *fixture.store->list("");
  for (const ObjectInfo& object : objects) ASSERT_TRUE(fixture.store->remove(object.key));
  ASSERT_TRUE(fixture.back_up());
  fixture.check_store_has_everything();
}

TEST(TimelineBackup, SegmentsAreSentAtOnceAndNothingPassesOneThatFailed) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open() && fixture.elect() && fixture.write((kSegmentUploadWindow + 1) * kSegment));
  const WalDir dir(*fixture.store, fixture.timeline->id());
  const uint64_t failing = pg::wal_segment_number(kStart) + 1;
  std::atomic<uint64_t> puts = 0;
  fixture.store->before = [&](MemoryStore::Operation operation, std::string_view key) -> Status {
    if (operation != MemoryStore::Operation::kPut) return {};
    ++puts;
    EXPECT_TRUE(eventually([&] { return puts >= kSegmentUploadWindow; }, std::chrono::seconds(60)));
    return key == dir.segment_key(failing) ? fail(ErrorCode::kUnavailable, "the request failed") : Status();
  };
  EXPECT_FALSE(fixture.back_up());
  EXPECT_EQ(puts, kSegmentUploadWindow);
  EXPECT_EQ(fixture.timeline->view().backup_lsn, pg::wal_segment_start(failing));
  EXPECT_EQ(StoredWalReader::open(*fixture.store, fixture.timeline->id())->unfinished_upload_from(kStart),
            pg::wal_segment_start(failing));

  fixture.store->before = nullptr;
  ASSERT_TRUE(fixture.open() && fixture.back_up());
  EXPECT_LT(dir.list()->bytes, kSegment);
  ASSERT_TRUE(fixture.store->put(dir.segment_key(failing), as_bytes("damaged"), PutMode::kReplace));
  EXPECT_FALSE(fixture.timeline->evictor().evict());
  ASSERT_TRUE(WalBackup({}, real_time(), fixture.metrics).repair(fixture.timeline, dir.segment_key(failing)));
  fixture.run_offloader(Age(0));
  EXPECT_EQ(fixture.segments_on_disk(), 0u);
  fixture.check_store_has_everything();
  fixture.check_nothing_is_lost();
}

TEST(TimelineBackup, APeersUploadCountsOnlyAfterTheComparisonAndForKnownWal) {
  ManualTime time;
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open() && fixture.elect() && fixture.write(1000));
  const TimelineWal::WriterGuard writer(fixture.timeline->wal());
  const TenantTimelineId id = fixture.timeline->id();
  WalBackup backup({}, time, fixture.metrics);
  const auto has_backlog = [&] {
    backup.observe(fixture.timeline, fixture.timeline->retention_inputs());
    return backup.has_backlog(id);
  };
  fixture.store->before = [](auto, auto) -> Status { return fail(ErrorCode::kUnavailable, "the request failed"); };
  ASSERT_TRUE(!backup.upload(fixture.timeline) && has_backlog());
  backup.on_peer_upload(id, Lsn::max());
  EXPECT_TRUE(has_backlog());
  fixture.store->before = nullptr;
  ASSERT_TRUE(backup.upload(fixture.timeline));
  backup.on_peer_upload(id, Lsn::max());
  EXPECT_TRUE(fixture.write(1000) && has_backlog());
  backup.on_peer_upload(id, fixture.acknowledged);
  EXPECT_FALSE(has_backlog());
}

TEST(TimelineBackup, DamagedWalIsNotUploaded) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open() && fixture.elect() && fixture.write(100'000));
  const auto file = open_file(segment_path(fixture.dir(), pg::wal_segment_number(kStart)), O_RDWR);
  ASSERT_TRUE(pwrite_all(*file, as_bytes("damage"), pg::wal_segment_offset(kStart) + 50'000));
  EXPECT_EQ(fixture.back_up().error().code, ErrorCode::kCorrupt);
  EXPECT_TRUE(fixture.store->list("")->empty());
}

TEST(TimelineBackup, AnIdleTimelineCausesNoRequest) {
  ManualTime time;
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open() && fixture.elect() && fixture.write(1000));
  WalBackup backup({}, time, fixture.metrics);
  ASSERT_TRUE(backup.upload(fixture.timeline));
  fixture.store->before = [](MemoryStore::Operation, std::string_view key) {
    ADD_FAILURE() << "a request for " << key;
    return Status();
  };
  for (int minute = 0; minute < 5; ++minute) {
    time.advance(Age(60'000));
    backup.observe(fixture.timeline, fixture.timeline->retention_inputs());
  }
  backup.finish();
  EXPECT_EQ(backup.max_lag(), Age(0));
}

// Goal: a reader gets every byte while segments are removed concurrently.
TEST(TimelineResidency, ReaderContinuesWhileWalIsTrimmed) {
  TestTimeline fixture;
  ASSERT_TRUE(fixture.open());
  ASSERT_TRUE(fixture.elect());
  ASSERT_TRUE(fixture.write(4 * kSegment));
  ASSERT_TRUE(fixture.open());
  std::atomic<bool> stop = false;
  std::thread reader([&] {
    while (!stop) {
      const Bytes all = fixture.read_all(100'000);
      EXPECT_TRUE(as_text(fixture.wal).starts_with(as_text(all)));
    }
  });
  for (int i = 0; i < 4; ++i) {
    fixture.run_offloader(Age(0));
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
  stop = true;
  reader.join();
  fixture.run_offloader(Age(0));
  EXPECT_EQ(fixture.segments_on_disk(), 0u);
  fixture.check_nothing_is_lost();
}

// Writes WAL to a timeline, uploads it, evicts the timeline from the local disk, restores it, and evicts it again.
// Returns at the first error.
void run_lifecycle(TestTimeline& fixture, const std::shared_ptr<Disk>& disk) {
  if (!fixture.open(disk)) return;
  if (!fixture.elect()) return;
  if (!fixture.write(kSegment + 500'000)) return;
  fixture.run_offloader();          // Uploads the finished segment.
  (void)fixture.back_up();          // Uploads the rest.
  fixture.run_offloader(Age(0));    // Removes the uploaded WAL from the disk and evicts the timeline.
  fixture.check_nothing_is_lost();  // Reads the WAL, which restores the timeline.
  if (!fixture.elect()) return;
  if (!fixture.write(100'000)) return;
  fixture.run_offloader(Age(0));
}

TEST(TimelineResidency, ACrashAtAnyStepLosesNothingAndForgetsNoPromise) {
  uint64_t steps = 0;
  for (bool finished = false; !finished; ++steps) {
    SCOPED_TRACE(testing::Message() << "power cut before disk change " << steps);
    TestTimeline fixture;
    const auto disk = std::make_shared<PowerFailureDisk>(steps);
    {
      // Ignore failed expectations in this run, since they do not hold after the power failure.
      testing::TestPartResultArray ignored;
      const testing::ScopedFakeTestPartResultReporter reporter(
          testing::ScopedFakeTestPartResultReporter::INTERCEPT_ONLY_CURRENT_THREAD, &ignored);
      run_lifecycle(fixture, disk);
    }
    finished = !disk->is_cut();
    const Status opened = fixture.open();
    ASSERT_TRUE(opened) << opened.error().message;
    EXPECT_GE(fixture.timeline->view().flush_lsn, fixture.acknowledged);
    fixture.acknowledged = fixture.timeline->view().flush_lsn;
    fixture.acknowledged_maker = fixture.maker;
    fixture.check_nothing_is_lost();
    // The timeline still works afterwards.
    fixture.promised_term = fixture.timeline->view().term;
    fixture.wal.resize(fixture.acknowledged - kStart);
    ASSERT_TRUE(fixture.elect());
    fixture.run_offloader(Age(0));
    ASSERT_TRUE(fixture.open());
    fixture.run_offloader(Age(0));
    EXPECT_EQ(fixture.segments_on_disk(), 0u);
    fixture.check_nothing_is_lost();
  }
  EXPECT_GT(steps, 20u);
}

TEST(TimelineResidency, AStoreThatFailsAtAnyStepLosesNothing) {
  uint64_t steps = 0;
  for (bool finished = false; !finished; ++steps) {
    SCOPED_TRACE(testing::Message() << "the store fails from operation " << steps << " on");
    TestTimeline fixture;
    uint64_t left = steps;
    bool failed = false;
    fixture.store->before = [&](MemoryStore::Operation, std::string_view) -> Status {
      if (left == 0) {
        failed = true;
        return fail(ErrorCode::kUnavailable, "the store is away");
      }
      --left;
      return {};
    };
    // Every third response is lost, although the object was stored.
    fixture.store->after_put = [&](std::string_view) -> Status {
      if (left % 3 == 1) return fail(ErrorCode::kTimeout, "the answer was lost");
      return {};
    };
    {
      testing::TestPartResultArray ignored;
      const testing::ScopedFakeTestPartResultReporter reporter(
          testing::ScopedFakeTestPartResultReporter::INTERCEPT_ONLY_CURRENT_THREAD, &ignored);
      run_lifecycle(fixture, real_disk());
    }
    finished = !failed;
    fixture.store->before = nullptr;
    fixture.store->after_put = nullptr;
    ASSERT_TRUE(fixture.open());
    fixture.check_nothing_is_lost();
    fixture.run_offloader(Age(0));
    ASSERT_TRUE(fixture.open());
    fixture.run_offloader(Age(0));
    EXPECT_EQ(fixture.segments_on_disk(), 0u);
    fixture.check_nothing_is_lost();
    ASSERT_TRUE(fixture.back_up());
    fixture.check_store_has_everything();
  }
  EXPECT_GT(steps, 8u);
}

}  // namespace
}  // namespace helium::safekeeper
