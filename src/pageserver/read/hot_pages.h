// HotPages counts the records of each page since its last full version, to bound the number that a read must replay.
//
// The layer store creates images when it flushes, but a busy page (a counter row, the newest clog page) can get a
// hundred thousand records before that. Ingest therefore stores an image in place of every kMaxChainLength-th record. A
// page on which redo fails keeps its records (rule 20 in docs/internals/invariants.md).
//
// A page is identified by a tag, which is 24 bits of its key's hash, so that counting touches one CPU cache line. In
// the rare case of a collision, two pages share a count. That changes when an image is stored, but no page content.
//
// The table grows to 512 kB and then evicts the least recently changed pages. Not thread safe. Only ingest uses it.

#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "pageserver/layer/key.h"
#include "pageserver/layer/touch.h"
#include "pageserver/layer/value.h"

namespace helium::pageserver {

class HotPages {
 public:
  static constexpr uint32_t kMaxChainLength = 128;

  // Prefetches the entries of keys that will be counted soon, so that their cache misses overlap.
  void prefetch(std::span<const uint64_t> key_hashes) const {
    for (const uint64_t hash : key_hashes) layer::touch(&sets_[tag_of(hash) & (sets_.size() - 1)]);
  }

  // Updates the record count of each page in `puts`. Returns the keys that have had kMaxChainLength records since their
  // last full version, and resets their counts.
  std::vector<layer::Key> count_puts(std::span<const layer::Put> puts) {
    std::vector<layer::Key> due;
    for (const layer::Put& put : puts) {
      if (!put.key.is_block()) continue;
      Entry& page = find(tag_of(put.key.hash()));
      page = page - chain_length(page) + (put.will_init ? 0 : (chain_length(page) + 1) % kMaxChainLength);
      if (chain_length(page) == 0 && !put.will_init) due.push_back(put.key);
    }
    return due;
  }

 private:
  static constexpr size_t kMaxSets = 16 * 1024;
  // The page's tag is in the high 24 bits, and its number of records in the low 8 bits. A count of 0 marks a free slot.
  using Entry = uint32_t;
  struct alignas(32) Set : std::array<Entry, 8> {};  // The most recently used page comes first.

  static uint32_t tag_of(uint64_t key_hash) { return std::max(static_cast<uint32_t>(key_hash >> 40), 1u); }
  static uint32_t chain_length(Entry page) { return page & 0xFF; }
  // Returns the entry for `tag`, moved to the front of its set. Its slot is unpredictable, so both loops are
  // branchless.
  Entry& find(uint32_t tag) {
    Set& set = sets_[tag & (sets_.size() - 1)];
    const Set before = set;
    uint32_t slot = 0;  // The index of the matching entry plus 1, or 0 if there is none.
    for (uint32_t i = 0; i < set.size(); ++i) slot |= before[i] >> 8 == tag ? i + 1 : 0;
    const Entry found = slot > 0 ? before[slot - 1] : tag << 8;
    if (slot == 0) slot = static_cast<uint32_t>(std::ranges::find(before, 0u, chain_length) - before.begin()) + 1;
    if (slot > set.size() && sets_.size() < kMaxSets) {
      grow();
      return find(tag);
    }
    for (uint32_t i = 1; i < set.size(); ++i) set[i] = before[i - (i < slot)];
    return set.front() = found;
  }
  void grow() {
    for (const Set& set : std::exchange(sets_, std::vector<Set>(2 * sets_.size()))) {
      for (size_t i = 0; i < set.size(); ++i) sets_[set[i] >> 8 & (sets_.size() - 1)][i] |= set[i];
    }
  }

  std::vector<Set> sets_ = std::vector<Set>(1);
};

}  // namespace helium::pageserver
