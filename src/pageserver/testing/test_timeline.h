// A test fixture with a timeline in a temporary directory.

#pragma once

#include <gtest/gtest.h>
#include <stdlib.h>

#include <filesystem>
#include <optional>
#include <string>

#include "pageserver/testing/hand_made.h"

namespace helium::pageserver {

class TestTimeline : public testing::Test {
 protected:
  static constexpr Lsn kStart = kTestStart;

  void SetUp() override {
    char dir[] = "/tmp/helium-timeline-XXXXXX";
    ASSERT_NE(mkdtemp(dir), nullptr);
    dir_ = dir;
    timeline_ = create_root();
    next_start_ = kStart;
    ASSERT_TRUE(timeline_->start_ingest().has_value());
  }
  void TearDown() override {
    timeline_.reset();
    std::error_code ignored;
    std::filesystem::remove_all(dir_, ignored);
  }

  TimelineOptions options() const { return timeline_options_; }

  std::shared_ptr<Timeline> create_root() {
    last_start_ = Lsn(kStart.bytes() - 0x78);
    return *Timeline::attach(root_id_, create_test_root(dir_ / "root", root_id_.timeline, store_options_), nullptr,
                             options());
  }

  // Flushes the timeline and reopens it from disk. Works only for the root timeline.
  void restart() {
    ASSERT_TRUE(timeline_->checkpoint().has_value());
    timeline_.reset();
    const auto store = layer::TimelineStore::open(dir_ / "root", nullptr, store_options_);
    ASSERT_TRUE(store.has_value()) << store.error().message;
    timeline_ = *Timeline::attach(root_id_, *store, nullptr, options());
    ASSERT_TRUE(timeline_->start_ingest().has_value());
  }

  std::shared_ptr<Timeline> branch(const std::shared_ptr<Timeline>& ancestor, const Timeline::BranchPoint& point,
                                   const std::string& name) {
    TimelineMetadata metadata{15, ancestor->system_identifier(), std::nullopt};
    if (point.start) metadata.state = IngestState{point.start->record_start, point.lsn, point.start->checkpoint, {}};
    layer::CreateOptions create;
    create.timeline_id = random_id<TimelineId>();
    create.start_lsn = point.lsn;
    create.ancestor = ancestor->store();
    create.ancestor_lsn = point.lsn;
    create.metadata = encode(metadata);
    auto store = layer::TimelineStore::create(dir_ / name, std::move(create));
    EXPECT_TRUE(store.has_value()) << store.error().message;
    return *Timeline::attach({ancestor->id().tenant, random_id<TimelineId>()}, *store, ancestor, options());
  }

  // Ingests a record after the last one, and returns its end LSN.
  Lsn ingest(const RecordBuilder& record) {
    const auto end = try_ingest(record);
    EXPECT_TRUE(end.has_value()) << end.error().message;
    return end.value_or(Lsn());
  }
  Result<Lsn> try_ingest(const RecordBuilder& record) {
    const Bytes bytes = record.build(last_start_);
    const Lsn end = next_start_ + ((bytes.size() + 7) & ~size_t{7});
    HELIUM_TRY(timeline_->ingest({next_start_, end, bytes}));
    last_start_ = next_start_;
    next_start_ = end;
    return end;
  }

  // Builders for frequently used records.
  static RecordBuilder full_page(const pg::RelTag& rel, uint32_t blkno, uint8_t fill) {
    Bytes page(pg::kBlockSize, std::byte{fill});
    return RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, rel, blkno, page);
  }
  static RecordBuilder smgr_create(const pg::RelTag& rel) {
    return RecordBuilder(pg::Rmgr::kSmgr, 0x10)
        .main(words({rel.spcnode, rel.dbnode, rel.relnode, static_cast<uint32_t>(rel.forknum)}));
  }
  static RecordBuilder smgr_truncate(const pg::RelTag& rel, uint32_t nblocks) {
    return RecordBuilder(pg::Rmgr::kSmgr, 0x20).main(words({nblocks, rel.spcnode, rel.dbnode, rel.relnode, 7}));
  }
  // Builds a commit record that contains only xact_time.
  static RecordBuilder commit(uint32_t xid) {
    return RecordBuilder(pg::Rmgr::kXact, 0x00, xid).main(Bytes(8, std::byte{1}));
  }
  // Builds a commit record with xact_time, xinfo with HAS_RELFILENODES, and one dropped relation.
  static RecordBuilder commit_that_drops(uint32_t xid, const pg::RelTag& rel) {
    ByteWriter out;
    out.u64(1);
    out.u32(1u << 2);
    out.u32(1);
    out.u32(rel.spcnode);
    out.u32(rel.dbnode);
    out.u32(rel.relnode);
    return RecordBuilder(pg::Rmgr::kXact, 0x80, xid).main(out.view());
  }

  std::optional<uint32_t> nblocks(const pg::RelTag& rel, Lsn at) const {
    const auto size = timeline_->reader().rel_size(rel, at);
    EXPECT_TRUE(size.has_value());
    if (!size || !*size) return std::nullopt;
    return (*size)->nblocks;
  }
  // Returns the last byte of the page (the first bytes hold the LSN), or -1 on error.
  int fill_of(const pg::RelTag& rel, uint32_t blkno, Lsn at) const {
    const auto page = timeline_->reader().get_rel_page(rel, blkno, at);
    return page ? static_cast<int>(page->view().back()) : -1;
  }

  const TenantTimelineId root_id_{random_id<TenantId>(), random_id<TimelineId>()};
  std::filesystem::path dir_;
  layer::StoreOptions store_options_ = layer::StoreOptions::defaults();  // Used for the root timeline.
  TimelineOptions timeline_options_;
  std::shared_ptr<Timeline> timeline_;
  Lsn last_start_;
  Lsn next_start_;
};

}  // namespace helium::pageserver
