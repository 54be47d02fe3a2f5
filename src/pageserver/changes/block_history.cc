#include "pageserver/changes/block_history.h"

#include <algorithm>

namespace helium::pageserver {
namespace {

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

Result<TupleValues> BlockHistoryReader::read_tuple(const pg::RelTag& rel, Tid tid, Lsn at) {
  if (const std::pair version(layer::Key::rel_block(rel, tid.block), at); page_version_ != version) {
    HELIUM_ASSIGN(page_, read_page_or_empty(*state_.timeline, version.first, at));
    page_version_ = version;
  }
  const auto columns = columns_.find(rel.relnode);
  return TupleValues{xmin_of_tuple(page_, tid.offset),
                     columns == columns_.end() ? std::nullopt : key_of_tuple(page_, tid.offset, columns->second)};
}

Result<BlockHistory> BlockHistoryReader::read_block(const pg::RelTag& rel, uint32_t blkno, Lsn at) const {
  const layer::Key key = layer::Key::rel_block(rel, blkno);
  BlockHistory block;
  for (const Lsn last_lsn : {state_.lsn, at}) {
    block = {.last_lsn = last_lsn};
    for (TimelineState each{state_.timeline, last_lsn};
         each.timeline != nullptr && each.lsn > std::max(floor_lsn_, block.hidden_lsn); each = inherited_state(each))
      HELIUM_TRY(read_timeline(key, each, block));
    if (block.covers(at)) break;
  }
  std::ranges::stable_sort(block.creations, {}, [](const TupleCreation& each) { return each.tuple.offset; });
  return block;
}

// Appends what the timeline itself has written up to `last`, newest first.
Status BlockHistoryReader::read_timeline(const layer::Key& key, const TimelineState& last, BlockHistory& block) const {
  std::vector<TupleCreation>& creations = block.creations;
  const Timeline& timeline = *last.timeline;
  const Lsn start = timeline.ancestor() ? std::max(floor_lsn_, timeline.start_lsn()) : floor_lsn_;
  if (start >= last.lsn) return {};
  const auto first_retained = [&] { return std::clamp(timeline.oldest_lsn(), start, last.lsn); };
  const auto read_from = [&](Lsn retained) -> Status {
    HELIUM_TRY(read_versions(key, timeline, retained, last.lsn, block));
    if (retained == start || block.hidden_lsn >= retained) return {};
    block.expired.emplace_back(start, retained);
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

Status BlockHistoryReader::read_versions(const layer::Key& key, const Timeline& timeline, Lsn after, Lsn at,
                                         BlockHistory& block) const {
  std::vector<TupleCreation>& creations = block.creations;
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
