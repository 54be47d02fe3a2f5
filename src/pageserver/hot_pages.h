// HotPages: which pages have had many records since their last base, so that no reader needs more than a bounded number.
//
// The layer store makes images when it flushes; a busy page (a counter row, the newest clog page) can have a hundred
// thousand records before that. Ingest then stores an image in place of every kChain-th record. A page that redo
// refuses keeps its records (rule 20).
// Pages are known by a tag, 24 bits of their hash, so that a count costs one line of the processor's cache; the rare two that share
// them share a count, which moves an image and changes no page.
// Memory: grows to 512 kB; then pages without a record for a long time are forgotten. Not thread safe: ingest's own.

#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "layer/key.h"
#include "layer/touch.h"
#include "layer/value.h"

namespace helium::pageserver {

class HotPages {
 public:
  static constexpr uint32_t kChain = 128;

  // These keys will be counted soon: the waits for their memory pass side by side.
  void expect(std::span<const uint64_t> key_hashes) const {
    for (const uint64_t hash : key_hashes) layer::touch(&sets_[tag_of(hash) & (sets_.size() - 1)]);
  }

  // The keys of these puts whose chain has reached kChain; their count starts anew.
  std::vector<layer::Key> count(std::span<const layer::Put> puts) {
    std::vector<layer::Key> due;
    for (const layer::Put& put : puts) {
      if (!put.key.is_block()) continue;
      Page& page = find(tag_of(put.key.hash()));
      page = page - chain_of(page) + (put.will_init ? 0 : (chain_of(page) + 1) % kChain);
      if (chain_of(page) == 0 && !put.will_init) due.push_back(put.key);
    }
    return due;
  }

 private:
  static constexpr size_t kMaxSets = 16 * 1024;
  using Page = uint32_t;                            // its tag, then 8 bits of chain; without a chain the place is free
  struct alignas(32) Set : std::array<Page, 8> {};  // the most recently used first

  static uint32_t tag_of(uint64_t key_hash) { return std::max(static_cast<uint32_t>(key_hash >> 40), 1u); }
  static uint32_t chain_of(Page page) { return page & 0xFF; }
  // Where a page lies in its set cannot be foreseen, so neither loop over it branches.
  Page& find(uint32_t tag) {
    Set& set = sets_[tag & (sets_.size() - 1)];
    const Set before = set;
    uint32_t place = 0;  // from 1
    for (uint32_t i = 0; i < set.size(); ++i) place |= before[i] >> 8 == tag ? i + 1 : 0;
    const Page found = place > 0 ? before[place - 1] : tag << 8;
    if (place == 0) place = static_cast<uint32_t>(std::ranges::find(before, 0u, chain_of) - before.begin()) + 1;
    if (place > set.size() && sets_.size() < kMaxSets) {
      grow();
      return find(tag);
    }
    for (uint32_t i = 1; i < set.size(); ++i) set[i] = before[i - (i < place)];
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
