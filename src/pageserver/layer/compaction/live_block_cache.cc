#include "pageserver/layer/compaction/live_block_cache.h"

#include <set>

namespace helium::layer {

Result<std::vector<KeyRange>> LiveBlockCache::advance(const StoreReader& reader, const Interpreter& interpreter,
                                                      Lsn at) {
  const Lsn after = std::exchange(lsn_, Lsn());
  std::set<Key> changed;
  for (const KeyKind kind : {KeyKind::kRelSize, KeyKind::kSlruSize}) {
    if (!after.is_valid()) break;
    HELIUM_TRY(reader.scan_changed({KeyRange::all_of(kind), after, at}, [&](const Key& key) {
      changed.insert(key);
      return Status();
    }));
  }
  constexpr size_t kForksPerLookup = 64;  // One lookup costs about as much as scanning this many sizes.
  // Only a whole list counts against the limits of the tenant, so a list that has grown is read again.
  const bool has_grown = blocks_.forks() > listed_forks_ + listed_forks_ / 8 + 1024;
  const bool reads_all = has_grown || !after.is_valid() || changed.size() > 4 + blocks_.forks() / kForksPerLookup;
  LiveBlocks current;
  if (reads_all) {
    blocks_.reservation.reset();
    HELIUM_ASSIGN(current, interpreter.live_blocks(KeyRange::all(), at));
  }
  std::vector<KeyRange> shrunk(after.is_valid() ? 0 : 1, KeyRange::all());
  for (const Key& key : changed) {
    const KeyRange fork =
        key.kind() == KeyKind::kRelSize ? KeyRange::rel_blocks(key.rel()) : KeyRange::slru_blocks(key.slru_segment());
    const uint64_t previous_count = blocks_.count(fork);
    if (!reads_all) {
      HELIUM_ASSIGN(current, interpreter.live_blocks({key, key.next()}, at));
      blocks_.replace(fork, current);
    }
    if (current.count(fork) < previous_count) shrunk.push_back(fork);
  }
  if (reads_all) {
    blocks_ = std::move(current);
    listed_forks_ = blocks_.forks();
  }
  lsn_ = at;
  return shrunk;
}

}  // namespace helium::layer
