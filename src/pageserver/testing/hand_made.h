// Helpers for tests and fuzzers that build WAL records and the layer store of an empty cluster.

#pragma once

#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/base/testing/source_dir.h"
#include "pageserver/tenant/timeline.h"
#include "common/pg/constants.h"
#include "common/pg/page/page.h"

namespace helium::pageserver {

inline const pg::RelTag kRel{1663, 5, 16384, pg::Fork::kMain};

inline pg::ControlFile test_control_file() {
  std::ifstream file(source_path("tests/compat/pg15/pg_control.bin"), std::ios::binary);
  const std::string text{std::istreambuf_iterator<char>(file), {}};
  return *pg::ControlFile::parse(as_bytes(text), 15);
}

// Builds the bytes of one WAL record, without WAL page headers.
class RecordBuilder {
 public:
  RecordBuilder(pg::Rmgr rmgr, uint8_t info, uint32_t xid = 0) : rmgr_(rmgr), info_(info), xid_(xid) {}

  // Adds a block reference with data and no image.
  RecordBuilder& block(uint8_t id, const pg::RelTag& rel, uint32_t blkno, bool will_init, ByteView data = {}) {
    add_block(id, rel, blkno, (will_init ? 0x40 : 0) | (data.empty() ? 0 : 0x20), data);
    data_.raw(data);
    return *this;
  }
  // Adds a block reference with optional data and a consistency-check image, uncompressed and without a hole.
  RecordBuilder& checked_block(uint8_t id, const pg::RelTag& rel, uint32_t blkno, bool will_init, ByteView data,
                               ByteView page) {
    headers_.u8(id);
    headers_.u8(static_cast<uint8_t>(rel.forknum) | (will_init ? 0x40 : 0) | (data.empty() ? 0 : 0x20) | 0x10);
    headers_.u16(static_cast<uint16_t>(data.size()));
    headers_.u16(static_cast<uint16_t>(page.size()));
    headers_.u16(0);  // hole_offset
    headers_.u8(0);   // neither a hole nor BKPIMAGE_APPLY
    add_block_location(rel, blkno);
    data_.raw(page);
    data_.raw(data);
    return *this;
  }
  // Adds a block reference with a full-page image that redo applies, uncompressed and without a hole.
  RecordBuilder& image(uint8_t id, const pg::RelTag& rel, uint32_t blkno, ByteView page) {
    headers_.u8(id);
    headers_.u8(static_cast<uint8_t>(rel.forknum) | 0x10);
    headers_.u16(0);
    headers_.u16(static_cast<uint16_t>(page.size()));
    headers_.u16(0);    // hole_offset
    headers_.u8(0x02);  // BKPIMAGE_APPLY
    add_block_location(rel, blkno);
    data_.raw(page);
    return *this;
  }
  // Like image(), but omits the hole between pd_lower and pd_upper. CREATE DATABASE logs every page this way.
  RecordBuilder& standard_image(uint8_t id, const pg::RelTag& rel, uint32_t blkno, ByteView page) {
    const uint16_t lower = pg::page_lower(page), upper = pg::page_upper(page);
    headers_.u8(id);
    headers_.u8(static_cast<uint8_t>(rel.forknum) | 0x10);
    headers_.u16(0);
    headers_.u16(static_cast<uint16_t>(pg::kBlockSize - (upper - lower)));
    headers_.u16(lower);       // hole_offset
    headers_.u8(0x02 | 0x01);  // BKPIMAGE_APPLY, BKPIMAGE_HAS_HOLE
    add_block_location(rel, blkno);
    data_.raw(page.first(lower));
    data_.raw(page.subspan(upper));
    return *this;
  }
  // Marks the record as replayed from a replication origin.
  RecordBuilder& origin(uint16_t id) {
    headers_.u8(253);
    headers_.u16(id);
    return *this;
  }
  RecordBuilder& main(ByteView bytes) {
    main_.assign(bytes.begin(), bytes.end());
    return *this;
  }
  Bytes build(Lsn prev) const {
    ByteWriter out;
    out.u32(0);
    out.u32(xid_);
    out.lsn(prev);
    out.u8(info_);
    out.u8(static_cast<uint8_t>(rmgr_));
    out.u16(0);
    out.u32(0);
    out.raw(headers_.view());
    if (!main_.empty()) {
      out.u8(254);
      out.u32(static_cast<uint32_t>(main_.size()));
    }
    out.raw(data_.view());
    out.raw(main_);
    out.patch_u32(0, static_cast<uint32_t>(out.size()));
    const uint32_t crc = Crc32c().add(out.view().subspan(24)).add(out.view().first(20)).value();
    out.patch_u32(20, crc);
    return out.take();
  }

 private:
  void add_block(uint8_t id, const pg::RelTag& rel, uint32_t blkno, uint8_t flags, ByteView data) {
    headers_.u8(id);
    headers_.u8(static_cast<uint8_t>(rel.forknum) | flags);
    headers_.u16(static_cast<uint16_t>(data.size()));
    add_block_location(rel, blkno);
  }
  void add_block_location(const pg::RelTag& rel, uint32_t blkno) {
    headers_.u32(rel.spcnode);
    headers_.u32(rel.dbnode);
    headers_.u32(rel.relnode);
    headers_.u32(blkno);
  }

  pg::Rmgr rmgr_;
  uint8_t info_;
  uint32_t xid_;
  ByteWriter headers_;
  ByteWriter data_;
  Bytes main_;
};

// Consecutive WAL records, as a safekeeper stores them. They must fit within one WAL page.
struct HandMadeWal {
  Lsn start;
  Lsn last_record_start;
  Bytes bytes = {};

  Lsn end() const { return start + bytes.size(); }
  ByteView last_record() const {
    const ByteView record = ByteView(bytes).subspan(last_record_start - start);
    return record.first(load<uint32_t>(record.data()));
  }
  // Appends a record and returns its end LSN.
  Lsn add(const RecordBuilder& record) {
    Bytes next = record.build(last_record_start);
    next.resize((next.size() + 7) & ~size_t{7});
    last_record_start = end();
    bytes.insert(bytes.end(), next.begin(), next.end());
    return end();
  }
};

// Encodes 32-bit numbers as a record's main data.
inline Bytes words(std::initializer_list<uint32_t> values) {
  ByteWriter out;
  for (const uint32_t value : values) out.u32(value);
  return out.take();
}

inline constexpr Lsn kTestStart{0x1000028};

// Imports a cluster without relations into an empty store.
inline Status fill_test_root(layer::TimelineStore& store) {
  const pg::ControlFile control = test_control_file();
  pg::Checkpoint checkpoint = control.checkpoint();
  checkpoint.next_full_xid = 1000;
  auto import = *store.writer().begin_import();
  const auto add = [&](const layer::Key& key, const Bytes& bytes) {
    CHECK(import->add(key, layer::ValueKind::kData, bytes).has_value());
  };
  const Lsn record_start(kTestStart.bytes() - 0x78);
  add(layer::Key::control_file(), control.encode());
  add(layer::Key::checkpoint(), pg::encode_checkpoint(checkpoint, 15));
  add(layer::Key::wal_position(), encode(WalPosition{record_start, 1000, checkpoint.next_multi, 0, 0}));
  add(layer::Key::db_dir(1663, 5), {});
  add(layer::Key::relmap(1663, 5), Bytes(512, std::byte{7}));
  TimelineMetadata metadata{15, 4711, IngestState{record_start, kTestStart, checkpoint, {}}};
  return import->finish(encode(metadata));
}

inline std::shared_ptr<layer::TimelineStore> create_test_root(const std::filesystem::path& dir, const TimelineId& id,
                                                              const layer::StoreOptions& options) {
  auto store = layer::TimelineStore::create(dir, {.timeline_id = id, .start_lsn = kTestStart, .store = options});
  CHECK(store && fill_test_root(**store));
  return *store;
}

}  // namespace helium::pageserver
