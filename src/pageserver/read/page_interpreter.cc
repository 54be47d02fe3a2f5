#include "pageserver/read/page_interpreter.h"
#include "pageserver/changes/new_tuples.h"

namespace helium::pageserver {

using layer::Key;
using layer::KeyRange;

Result<layer::LiveBlocks> PageInterpreter::live_blocks(const KeyRange& sizes, Lsn at) const {
  layer::LiveBlocks live;
  if (reader_.has_slrus() && sizes.overlaps(KeyRange::all_of(layer::KeyKind::kSlruSize))) {
    HELIUM_ASSIGN(const auto segments, reader_.list_slru(at));
    for (const PageReader::SlruSegmentSize& each : segments)
      live.add({Key::slru_block(each.segment, 0), Key::slru_block(each.segment, each.npages)});
  }

  HELIUM_TRY(reader_.for_each_rel(
      at, [&](const PageReader::RelFork& fork) { live.add(KeyRange::rel_blocks(fork.rel, 0, fork.size.nblocks)); },
      sizes.intersect(KeyRange::all_of(layer::KeyKind::kRelSize))));
  live.reservation =
      reader_.store().account().reserve(Resource::kListMemoryBytes, live.memory_bytes(), reader_.limits().list_bytes());
  if (!live.reservation)
    return exceeds_memory_budget("other branches of the project are compacting many relations at the same time");
  return live;
}

Result<std::vector<layer::RetainedPoint>> PageInterpreter::copy_source_points(const layer::RetainedPoint& point) const {
  std::vector<layer::RetainedPoint> sources;
  const auto add_source = [&](const PageReader::RelFork& fork) {
    const auto& from = fork.size.copied_from;
    if (!from || !point.covers_any_of(KeyRange::rel_blocks(fork.rel))) return;
    const layer::RetainedPoint source{from->lsn, KeyRange::rel_blocks(from->spcnode, from->dbnode)};
    if (sources.empty() || sources.back() != source) sources.push_back(source);
  };
  HELIUM_TRY(reader_.for_each_rel(point.lsn, add_source));
  return sources;
}

bool PageInterpreter::can_replace_by_image(const layer::Key& key, ByteView record) const {
  const Result<pg::DecodedRecord> decoded = pg::decode_record(record, reader_.pg_version());
  return !decoded || key.kind() != layer::KeyKind::kRelBlock || !moves_row_into(*decoded, key.blkno());
}

}  // namespace helium::pageserver
