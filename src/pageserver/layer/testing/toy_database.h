// A toy database for engine tests. It has only those features of PostgreSQL that make storage difficult.
//
// Relations grow, shrink, are dropped and are created again. Databases are copied by reference, and redo fails for some
// records. A page is a single number that depends on every record since the last one that initialized it. Each WAL
// record carries the expected state of the database, which is computed without a store.

#pragma once

#include "pageserver/layer/interpreter.h"
#include "pageserver/layer/testing/machine.h"
#include "pageserver/layer/store.h"
#include <thread>

namespace helium::layer::model {

// Records and pages are numbers. A record with this value fails redo, and a page has this value after such a record.
inline constexpr uint64_t kRefused = 0;
inline constexpr uint64_t kForeign = 2;  // what a read gives for a page of another shard; all real pages are odd
inline uint64_t redo(uint64_t page, uint64_t record) {
  return page == kRefused || record == kRefused ? kRefused : (page * 31 + record) | 1;
}

struct Size {
  uint32_t blocks = 0;
  uint32_t from_database = 0;  // the source database, if the relation is a copy
  uint64_t from_blocks = 0;
  Lsn from_lsn;
};
struct Relation {
  Size size;
  std::vector<uint64_t> pages;
  Lsn sized_at;
  friend bool operator==(const Relation& x, const Relation& y) {
    return x.pages == y.pages && x.sized_at == y.sized_at;
  }
};
using Database = std::map<Key, Relation>;  // keyed by each relation's size key

struct Record {
  struct Change {
    Key key;
    ValueKind kind;
    bool will_init;
    Bytes bytes;
  };
  Lsn lsn;
  Database after;
  std::vector<Change> changes;

  Status write_to(TimelineStore& store) const {
    std::vector<Put> puts;
    for (const Change& change : changes) {  // adjacent changes with equal bytes share one value
      if (!owns_key(store.ownership(), change.key)) continue;
      const bool is_shared = !puts.empty() && as_text(puts.back().bytes) == as_text(change.bytes);
      puts.push_back(
          {change.key, change.kind, change.will_init, is_shared ? puts.back().bytes : ByteView(change.bytes)});
    }
    return store.writer().write(lsn, puts);
  }
};

template <typename T>
Bytes padded(const T& value, size_t size = sizeof(T)) {
  Bytes bytes(size);
  store(bytes.data(), value);
  return bytes;
}

inline Record next_record(const Record& last, Simulation& simulation) {
  Record record{last.lsn + 8, last.after, {}};
  const auto any_rel = [&] {
    return pg::RelTag{1, 1 + uint32_t(simulation.below(3)), uint32_t(simulation.below(2)), pg::Fork::kMain};
  };
  const auto resize = [&](const pg::RelTag& rel, size_t blocks) {
    Relation& relation = record.after[Key::rel_size(rel)];
    relation.pages.resize(relation.size.blocks = uint32_t(blocks));
    relation.size.from_blocks = std::min(relation.size.from_blocks, blocks);
    relation.sized_at = record.lsn;
    record.changes.push_back({Key::rel_size(rel), ValueKind::kData, true, padded(relation.size)});
  };
  const pg::RelTag rel = any_rel();
  if (simulation.one_in(25)) {
    record.after.erase(Key::rel_size(rel));
    record.changes.push_back({Key::rel_size(rel), ValueKind::kTombstone, true, {}});
    return record;
  }
  Relation& relation = record.after[Key::rel_size(rel)];
  const pg::RelTag source{1, any_rel().dbnode, rel.relnode, pg::Fork::kMain};
  if (simulation.one_in(25)) {
    resize(rel, simulation.below(relation.pages.size() + 1));
  } else if (last.after.contains(Key::rel_size(source)) && simulation.one_in(20)) {
    relation.pages = last.after.at(Key::rel_size(source)).pages;
    relation.size = {0, source.dbnode, relation.pages.size(), last.lsn};
    resize(rel, relation.pages.size());
  } else {
    const uint64_t number = simulation.one_in(40) ? kRefused : simulation.random() | 1;
    const Bytes bytes = padded(number, simulation.one_in(3) ? 5000 : 8 + simulation.below(900));
    const size_t first = simulation.below(std::min<size_t>(relation.pages.size() + 1, 4)),
                 end = first + 1 + simulation.below(2), old_size = relation.pages.size();
    if (end > old_size) resize(rel, end);
    for (size_t block = first; block < end; ++block) {
      const bool will_init = block >= old_size || simulation.one_in(12);
      relation.pages[block] = will_init ? number : redo(relation.pages[block], number);
      record.changes.push_back({Key::rel_block(rel, uint32_t(block)), ValueKind::kRecord, will_init, bytes});
    }
  }
  return record;
}

class ToyReader final : public Interpreter {
 public:
  ToyReader(const TimelineStore& store, Bug bug, std::function<bool()> is_ready)
      : store_(store), bug_(bug), is_ready_(std::move(is_ready)) {}

  // `during_read` runs in the middle of the read of each page.
  Result<Database> read_all(Lsn at, const std::function<void()>& during_read = {}) const {
    HELIUM_ASSIGN(Database database, sizes(at));
    for (auto& [key, relation] : database) {
      for (uint32_t block = 0; block < relation.size.blocks; ++block) {
        HELIUM_ASSIGN(relation.pages.emplace_back(), owned_number(Key::rel_block(key.rel(), block), at, during_read));
      }
    }
    return database;
  }

  bool is_ready() const override { return bug_ == Bug::kChildBeforeParent || is_ready_(); }
  Result<Bytes> page(const Key& key, Lsn at) const override {
    HELIUM_ASSIGN(const uint64_t page, owned_number(key, at, {}));
    if (page == kForeign) return fail(ErrorCode::kUnavailable, "the block belongs to another shard");
    if (page == kRefused && bug_ != Bug::kRefusedBecomesPage) return fail(ErrorCode::kRedo, "refused");
    return padded(page | 1);
  }
  Result<LiveBlocks> live_blocks(const KeyRange& keys, Lsn at) const override {
    Result<Database> read;
    if (bug_ == Bug::kJobReadsCurrentLayers)
      std::thread([&] { read = sizes(at, keys); }).join();
    else
      read = sizes(at, keys);
    HELIUM_ASSIGN(const Database database, std::move(read));
    LiveBlocks live;
    for (const auto& [key, relation] : database) {
      live.add(KeyRange::rel_blocks(
          key.rel(), 0, relation.size.blocks - (bug_ == Bug::kLastBlockIsDead && relation.size.blocks > 1)));
    }
    return live;
  }
  Result<std::vector<RetainedPoint>> copy_source_points(const RetainedPoint& point) const override {
    HELIUM_ASSIGN(const Database database, sizes(point.lsn));
    std::vector<RetainedPoint> points;
    for (const auto& [key, relation] : database) {
      if (relation.size.from_blocks == 0 || bug_ == Bug::kCopySourceNotRetained ||
          !point.covers_any_of(KeyRange::rel_blocks(key.rel())))
        continue;
      points.push_back({relation.size.from_lsn, KeyRange::rel_blocks(1, relation.size.from_database)});
    }
    return points;
  }

 private:
  Result<Database> sizes(Lsn at, const KeyRange& keys = KeyRange::all()) const {
    Database database;
    HELIUM_TRY(store_.reader().scan_latest(KeyRange::all_of(KeyKind::kRelSize).intersect(keys), at,
                                           [&](const Key& key, const Version& version) {
                                             database[key] = {load<Size>(version.bytes.data()), {}, version.lsn};
                                             return true;
                                           }));
    return database;
  }

  Result<uint64_t> owned_number(const Key& key, Lsn at, const std::function<void()>& during_read) const {
    const auto is_foreign = [&] {
      return bug_ != Bug::kForeignBlockIsRead &&
             !check_owned(bug_ == Bug::kOwnershipNotShared ? store_.index()->ownership : store_.ownership(), key);
    };
    if (is_foreign()) return kForeign;
    if (during_read) during_read();
    const Result<uint64_t> page = number(key.rel(), key.blkno(), at);
    return bug_ != Bug::kNoCheckAfterRead && is_foreign() ? kForeign : page;
  }

  Result<uint64_t> number(const pg::RelTag& rel, uint32_t block, Lsn at) const {
    HELIUM_ASSIGN(const auto stored, store_.reader().get_latest(Key::rel_size(rel), at));
    const Size size = stored && stored->kind == ValueKind::kData ? load<Size>(stored->bytes.data()) : Size();
    if (block >= size.blocks) return fail(ErrorCode::kNotFound, "no such block");
    const bool is_copied = block < size.from_blocks;
    const BlockQuery query{Key::rel_block(rel, block), is_copied ? size.from_lsn : Lsn()};
    HELIUM_ASSIGN(const std::vector<BlockHistory> histories, store_.reader().get_blocks({&query, 1}, at));
    if (!histories[0].versions) return fail(histories[0].versions.error());
    const std::vector<Version>& versions = *histories[0].versions;
    uint64_t page = 0;
    if (versions.empty() || !versions.back().will_init) {
      if (!is_copied)
        return fail(ErrorCode::kCorrupt, to_string(Key::rel_block(rel, block)) + " has no base at " + to_string(at));
      HELIUM_ASSIGN(page, number({1, size.from_database, rel.relnode, rel.forknum}, block, size.from_lsn));
    }
    for (auto version = versions.rbegin(); version != versions.rend(); ++version) {
      const auto value = load<uint64_t>(version->bytes.data());
      page = version->will_init ? value : redo(page, value);
    }
    // Cache only some pages, because the cache would hide a layer that was removed too early.
    if (block % 2 == 1) store_.reader().cache_page(histories[0], SharedBytes::copy_of(padded(page)));
    return page;
  }

  const TimelineStore& store_;
  const Bug bug_;
  const std::function<bool()> is_ready_;
};

}  // namespace helium::layer::model
