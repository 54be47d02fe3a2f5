#include "pageserver/read/page_interpreter.h"
#include "pageserver/changes/new_tuples.h"

namespace helium::pageserver {

using layer::Key;
using layer::KeyRange;

Result<layer::LiveBlocks> PageInterpreter::live_blocks(const KeyRange& sizes, Lsn at) const {
  layer::LiveBlocks live;
  if (sizes.overlaps(KeyRange::all_of(layer::KeyKind::kSlruSize))) {
    HELIUM_ASSIGN(const auto segments, reader_.list_slru(at));
    for (const PageReader::SlruSegmentSize& each : segments)
      live.add({Key::slru_block(each.segment, 0), Key::slru_block(each.segment, each.npages)});
  }
  HELIUM_ASSIGN(const auto forks, reader_.list_rels(sizes.intersect(KeyRange::all_of(layer::KeyKind::kRelSize)), at));
  for (const PageReader::RelFork& fork : forks) live.add(KeyRange::rel_blocks(fork.rel, 0, fork.size.nblocks));
  return live;
}

Result<std::vector<layer::RetainedPoint>> PageInterpreter::copy_source_points(const layer::RetainedPoint& point) const {
  HELIUM_ASSIGN(const auto forks, reader_.list_all_rels(point.lsn));
  std::vector<layer::RetainedPoint> sources;
  for (const PageReader::RelFork& fork : forks) {
    const auto& from = fork.size.copied_from;
    if (!from || !point.covers_any_of(KeyRange::rel_blocks(fork.rel))) continue;
    const layer::RetainedPoint source{from->lsn, KeyRange::rel_blocks(from->spcnode, from->dbnode)};
    if (sources.empty() || sources.back() != source) sources.push_back(source);
  }
  return sources;
}

bool PageInterpreter::can_replace_by_image(const layer::Key& key, ByteView record) const {
  const Result<pg::DecodedRecord> decoded = pg::decode_record(record, reader_.pg_version());
  return !decoded || key.kind() != layer::KeyKind::kRelBlock || !moves_row_into(*decoded, key.blkno());
}

}  // namespace helium::pageserver
