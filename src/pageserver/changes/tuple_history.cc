#include "pageserver/changes/tuple_history.h"

#include <algorithm>

namespace helium::pageserver {
namespace {

constexpr size_t kTupleHistoryBytesMax = 64 << 20;

Lsn just_before(Lsn lsn) { return Lsn(lsn.bytes() - 1); }

Result<Bytes> read_page_or_empty(const Timeline& timeline, const layer::Key& key, Lsn at) {
  HELIUM_ASSIGN(const auto size, timeline.reader().rel_size(key.rel(), at));
  if (!size || key.blkno() >= size->nblocks) return Bytes();
  HELIUM_ASSIGN(const layer::SharedBytes page, timeline.reader().get_rel_page(key.rel(), *size, key.blkno(), at));
  return page.to_bytes();
}

Result<std::vector<NewTuple>> compare_page_versions(const Timeline& timeline, const layer::Key& key, Lsn from, Lsn to) {
  HELIUM_ASSIGN(const Bytes before, read_page_or_empty(timeline, key, from));
  HELIUM_ASSIGN(const Bytes after, read_page_or_empty(timeline, key, to));
  return find_new_tuples(before, after, key.blkno());
}

Result<std::vector<NewTuple>> new_tuples_of(const Timeline& timeline, const layer::Key& key, layer::Version version) {
  if (version.kind == layer::ValueKind::kImage && version.lsn <= timeline.disk_consistent_lsn()) {
    // An image layer hides the page's last record, except from a read at that record's own LSN.
    HELIUM_ASSIGN(const auto hidden, timeline.store()->reader().get_latest(key, version.lsn));
    if (hidden && hidden->lsn == version.lsn) version = *hidden;
  }
  if (version.kind != layer::ValueKind::kRecord) {
    HELIUM_ASSIGN(const Bytes before, read_page_or_empty(timeline, key, just_before(version.lsn)));
    return find_new_tuples(before, version.bytes, key.blkno());
  }
  HELIUM_ASSIGN(const pg::DecodedRecord record, pg::decode_record(version.bytes, timeline.pg_version()));
  return find_new_tuples(record, key.blkno());
}

}  // namespace

Result<std::optional<RowOrigin>> TupleHistory::follow(const StoredTuple& tuple,
                                                      const std::function<void(Tid, const TupleCreation&)>& visit) {
  Tid tid = tuple.tid;
  for (Lsn before = Lsn::max();;) {
    if (Clock::now() > deadline_) return fail(ErrorCode::kTimeout, "following the rows took too long");
    const layer::Key key = layer::Key::rel_block(tuple.rel, tid.block);
    HELIUM_ASSIGN(Block* const block, load_block(key, std::min(just_before(before), state_.lsn)));
    const auto of_tid = std::ranges::equal_range(block->creations, tid.offset, {},
                                                 [](const TupleCreation& each) { return each.tuple.offset; });
    // The caller may have read the tuple a little before the state, and another one may have taken its place since.
    const bool is_first = before == Lsn::max();
    const auto created =
        is_first ? std::ranges::find_if(of_tid, [&](const auto& each) { return each.tuple.xmin == tuple.xmin; })
                 : std::ranges::partition_point(of_tid, [&](const auto& each) { return each.lsn >= before; });
    if (created == of_tid.end()) {
      if (is_first && block->page.empty()) {
        HELIUM_ASSIGN(block->page, read_page_or_empty(*state_.timeline, key, state_.lsn));
      }
      if (is_first && xmin_of_tuple(block->page, tid.offset) != tuple.xmin) return std::nullopt;
      return RowOrigin{tuple.rel, tid, Lsn()};
    }
    visit(tid, *created);
    if (!created->tuple.predecessor) return RowOrigin{tuple.rel, tid, created->lsn};
    tid = *created->tuple.predecessor;
    before = created->lsn;
  }
}

Result<Bytes> TupleHistory::read_page(const pg::RelTag& rel, uint32_t block, Lsn at) const {
  return read_page_or_empty(*state_.timeline, layer::Key::rel_block(rel, block), at);
}

// Returns at least the creations of the tuples that the block has at `at`. The result is valid until the next call.
Result<TupleHistory::Block*> TupleHistory::load_block(const layer::Key& key, Lsn at) {
  const auto covers = [&](const Block& block) {
    return at == block.last_lsn || (at > block.hidden_lsn && at < block.last_lsn);
  };
  if (const auto found = blocks_.find(key); found != blocks_.end() && covers(found->second)) return &found->second;
  if (cached_bytes_ > kTupleHistoryBytesMax) {
    blocks_.clear();
    cached_bytes_ = 0;
  }
  Block block;
  for (const Lsn last_lsn : {state_.lsn, at}) {
    block = {.last_lsn = last_lsn};
    for (TimelineState each{state_.timeline, last_lsn};
         each.timeline != nullptr && each.lsn > std::max(floor_lsn_, block.hidden_lsn); each = inherited_state(each))
      HELIUM_TRY(read_timeline(key, each, block));
    if (covers(block)) break;
  }
  std::ranges::stable_sort(block.creations, {}, [](const TupleCreation& each) { return each.tuple.offset; });
  cached_bytes_ += pg::kBlockSize + block.creations.size() * sizeof(TupleCreation);
  return &(blocks_[key] = std::move(block));
}

// Appends what the timeline itself has written up to `last`, newest first.
Status TupleHistory::read_timeline(const layer::Key& key, const TimelineState& last, Block& block) const {
  Creations& creations = block.creations;
  const Timeline& timeline = *last.timeline;
  const Lsn start = timeline.ancestor() ? std::max(floor_lsn_, timeline.start_lsn()) : floor_lsn_;
  if (start >= last.lsn) return {};
  const auto first_retained = [&] { return std::clamp(timeline.oldest_lsn(), start, last.lsn); };
  const auto read_from = [&](Lsn retained) -> Status {
    HELIUM_TRY(read_versions(key, timeline, retained, last.lsn, block));
    if (retained == start || block.hidden_lsn >= retained) return {};
    HELIUM_ASSIGN(const std::vector<NewTuple> tuples, compare_page_versions(timeline, key, start, retained));
    for (const NewTuple& tuple : tuples) creations.push_back({{tuple.offset, tuple.xmin}, retained, true});
    return {};
  };
  // If the GC cutoff advances meanwhile, some of the versions may already be gone.
  for (const size_t known = creations.size();; creations.resize(known)) {
    const Lsn retained = first_retained();
    if (Status read = read_from(retained); first_retained() == retained) return read;
  }
}

Status TupleHistory::read_versions(const layer::Key& key, const Timeline& timeline, Lsn after, Lsn at,
                                   Block& block) const {
  Creations& creations = block.creations;
  while (at > after) {
    if (Clock::now() > deadline_ || creations.size() * sizeof(TupleCreation) > kTupleHistoryBytesMax)
      return fail(ErrorCode::kTimeout, "a block has too many changes to follow its rows");
    HELIUM_ASSIGN(const std::vector<layer::Version> versions, timeline.store()->reader().get_versions(key, at));
    if (versions.empty()) {
      block.hidden_lsn = at;
      return {};
    }
    for (const layer::Version& version : versions) {
      if (version.lsn <= after) return {};
      HELIUM_ASSIGN(const std::vector<NewTuple> tuples, new_tuples_of(timeline, key, version));
      for (const NewTuple& tuple : tuples) creations.push_back({tuple, version.lsn});
    }
    at = just_before(versions.back().lsn);
  }
  return {};
}

}  // namespace helium::pageserver
