// HotPages: which pages have had many records since their last base, so that no reader needs more than a bounded number.
//
// The layer store makes images when it flushes; a busy page (a counter row, the newest clog page) can have a hundred
// thousand records before that. Ingest then stores an image in place of every kChain-th record. A page that redo
// refuses keeps its records (rule 20).
// Pages are known by 24 bits of their hash, so that a count costs one line of the processor's cache; the rare two that share
// them share a count, which moves an image and changes no page.
// Memory: grows to 512 kB; then pages without a record for a long time are forgotten. Not thread safe: ingest's own.

#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "layer/key.h"
#include "layer/value.h"

namespace helium::pageserver {

class HotPages {
 public:
  static constexpr uint32_t kChain = 128;

  // It will be counted soon: the wait for memory passes beside other work.
  // Always inline: g++ takes a function that only prefetches for one without effect, and drops its calls.
  [[gnu::always_inline]] void expect(const layer::Key& key) const { __builtin_prefetch(&sets_[hash_of(key) & (sets_.size() - 1)]); }

  // The keys of these puts whose chain has reached kChain; their count starts anew.
  std::vector<layer::Key> count(std::span<const layer::Put> puts) {
    std::vector<layer::Key> due;
    for (const layer::Put& put : puts) {
      if (!put.key.is_block()) continue;
      Page& page = find(hash_of(put.key));
      page.chain = put.will_init ? 0 : (page.chain + 1) % kChain;
      if (page.chain == 0 && !put.will_init) due.push_back(put.key);
    }
    return due;
  }

 private:
  static constexpr size_t kMaxSets = 16 * 1024;
  struct Page {
    uint32_t hash : 24;
    uint32_t chain : 8;  // 0: the place is free
  };
  using Set = std::array<Page, 8>;  // the most recently used first

  static uint32_t hash_of(const layer::Key& key) { return static_cast<uint32_t>(key.hash() >> 40); }
  Page& find(uint32_t hash) {
    while (true) {
      Set& set = sets_[hash & (sets_.size() - 1)];
      auto page = std::ranges::find_if(set, [&](Page each) { return each.hash == hash; });
      if (page == set.end()) page = std::ranges::find_if(set, [](Page each) { return each.chain == 0; });
      if (page == set.end() && sets_.size() < kMaxSets) {
        grow();
        continue;
      }
      if (page == set.end()) --page;
      const Page found = page->hash == hash ? *page : Page{hash, 0};
      std::move_backward(set.begin(), page, page + 1);
      return set.front() = found;
    }
  }
  void grow() {
    for (const Set& set : std::exchange(sets_, std::vector<Set>(2 * sets_.size()))) {
      for (size_t i = 0; i < set.size(); ++i)
        if (set[i].chain > 0) sets_[set[i].hash & (sets_.size() - 1)][i] = set[i];
    }
  }

  std::vector<Set> sets_ = std::vector<Set>(1);
};

}  // namespace helium::pageserver
