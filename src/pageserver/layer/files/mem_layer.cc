#include "pageserver/layer/files/mem_layer.h"

#include <cstring>
#include <map>

#include "common/base/check.h"
#include "pageserver/layer/touch.h"

namespace helium::layer {

struct MemLayer::Node {
  explicit Node(const Key& key) : key(key) {}
  const Key key;
  Lsn newest_lsn;  // The LSN of this key's newest version. Only the writer thread uses it.
  std::atomic<const Entry*> newest{nullptr};
  std::atomic<Node*> next[1];  // one element per level of the node
};

struct MemLayer::Table {
  explicit Table(size_t slots) : mask(slots - 1), slots(new std::atomic<Node*>[slots]()) {}
  const size_t mask;
  const std::unique_ptr<std::atomic<Node*>[]> slots;
};

MemLayer::MemLayer() {
  head_ = reinterpret_cast<Node*>(nodes_.allocate(sizeof(Node) + (kHeightMax - 1) * sizeof(std::atomic<Node*>)));
  new (head_) Node(Key());
  for (int i = 0; i < kHeightMax; ++i) new (&head_->next[i]) std::atomic<Node*>(nullptr);
  tables_.push_back(std::make_unique<Table>(64));
  table_.store(tables_.back().get(), std::memory_order_release);
}

MemLayer::~MemLayer() = default;  // the arenas own the nodes and entries, which need no destructor

int MemLayer::random_height() {
  random_ ^= random_ << 13;
  random_ ^= random_ >> 7;
  random_ ^= random_ << 17;
  int height = 1;
  for (uint64_t bits = random_ >> 16; height < kHeightMax && (bits & 3) == 0; bits >>= 2) ++height;
  return height;
}

MemLayer::Node* MemLayer::find(const Key& key, uint64_t hash) const {
  const Table& table = *table_.load(std::memory_order_acquire);
  for (size_t i = hash;; ++i) {
    Node* node = table.slots[i & table.mask].load(std::memory_order_acquire);
    if (node == nullptr || node->key == key) return node;
  }
}

void MemLayer::add_to_table(Node* node, uint64_t hash) {
  Table* table = tables_.back().get();
  if ((keys_ + 1) * 2 > table->mask) {
    auto larger = std::make_unique<Table>((table->mask + 1) * 4);
    for (Node* other = head_->next[0].load(std::memory_order_relaxed); other != nullptr;
         other = other->next[0].load(std::memory_order_relaxed)) {
      size_t i = other->key.hash();
      while (larger->slots[i & larger->mask].load(std::memory_order_relaxed) != nullptr) ++i;
      larger->slots[i & larger->mask].store(other, std::memory_order_relaxed);
    }
    table_bytes_.fetch_add((larger->mask + 1) * sizeof(void*), std::memory_order_relaxed);
    table_.store(larger.get(), std::memory_order_release);
    tables_.push_back(std::move(larger));
    table = tables_.back().get();
  }
  ++keys_;
  size_t i = hash;
  while (table->slots[i & table->mask].load(std::memory_order_relaxed) != nullptr) ++i;
  table->slots[i & table->mask].store(node, std::memory_order_release);
}

void MemLayer::find_before(const Key& key, Node** before) const {
  Node* node = head_;
  for (int level = height_.load(std::memory_order_relaxed) - 1; level >= 0; --level) {
    while (true) {
      Node* next = node->next[level].load(std::memory_order_acquire);
      if (next == nullptr || !(next->key < key)) break;
      node = next;
    }
    before[level] = node;
  }
}

MemLayer::Node* MemLayer::insert(const Key& key, uint64_t hash) {
  Node* before[kHeightMax];
  find_before(key, before);
  const int height = random_height();
  const int old_height = height_.load(std::memory_order_relaxed);
  for (int level = old_height; level < height; ++level) before[level] = head_;

  auto* node = reinterpret_cast<Node*>(nodes_.allocate(sizeof(Node) + (height - 1) * sizeof(std::atomic<Node*>)));
  new (node) Node(key);
  for (int level = 0; level < height; ++level) {
    new (&node->next[level]) std::atomic<Node*>(before[level]->next[level].load(std::memory_order_relaxed));
  }
  // Add the node to the hash table before linking it into the skip list. A table that grows is rebuilt from the skip
  // list, so in the other order the node could be added twice.
  add_to_table(node, hash);
  for (int level = 0; level < height; ++level) before[level]->next[level].store(node, std::memory_order_release);
  if (height > old_height) height_.store(height, std::memory_order_release);
  return node;
}

// Allocates small versions of adjacent blocks close together. A flush reads in key order, so storing them in arrival
// order would cost it a TLB miss per version.
std::byte* MemLayer::allocate_near(const Key& key, size_t size) {
  constexpr size_t kGroups = 64, kGroupBlocks = 256, kPieceBytes = 16 << 10;
  if (size > kPieceBytes / 16 || entries_.bytes() < 4 * kGroups * kPieceBytes) return entries_.allocate(size);
  group_free_space_.resize(kGroups);
  MutableByteView& free_space = group_free_space_[key.blkno() / kGroupBlocks % kGroups];
  if (free_space.size() < size) free_space = {entries_.allocate(kPieceBytes), kPieceBytes};
  std::byte* allocated = free_space.data();
  free_space = free_space.subspan((size + 7) & ~size_t{7});
  for (const size_t ahead : {64, 128}) __builtin_prefetch(free_space.data() + std::min(ahead, free_space.size()), 1);
  return allocated;
}

// Puts whose values point to the same memory share one stored copy. Small batches find duplicates by linear search, and
// large batches use a map.
MemLayer::Entry* MemLayer::make_entries(Lsn lsn, std::span<const Put> puts) {
  auto* entries = reinterpret_cast<Entry*>(allocate_near(puts.front().key, puts.size() * sizeof(Entry)));
  std::map<std::pair<uintptr_t, size_t>, size_t> first_use;
  const auto memory_of = [&](size_t i) {
    return std::pair(reinterpret_cast<uintptr_t>(puts[i].bytes.data()), puts[i].bytes.size());
  };
  for (size_t i = 0; i < puts.size(); ++i) {
    const Put& put = puts[i];
    Entry& entry = *new (entries + i) Entry{lsn,      nullptr,       nullptr, static_cast<uint32_t>(put.bytes.size()),
                                            put.kind, put.will_init, false};
    if (put.bytes.empty()) continue;
    size_t first = puts.size() > 16 ? first_use.try_emplace(memory_of(i), i).first->second : 0;
    while (memory_of(first) != memory_of(i)) ++first;
    if (first == i) {
      entry.data =
          static_cast<std::byte*>(std::memcpy(allocate_near(put.key, entry.size), put.bytes.data(), entry.size));
    } else {
      entry.data = entries[first].data;
      entry.shared = entries[first].shared = true;
    }
  }
  return entries;
}

void MemLayer::prefetch(std::span<const uint64_t> key_hashes) const {
  const Table& table = *table_.load(std::memory_order_acquire);
  for (const uint64_t hash : key_hashes) touch(&table.slots[hash & table.mask]);
  for (const uint64_t hash : key_hashes) {
    // With linear probing, a key is usually in its hash slot or the next one.
    for (const uint64_t i : {hash, hash + 1}) {
      const Node* choices[] = {table.slots[i & table.mask].load(std::memory_order_relaxed), head_};
      // For an empty slot, use head_ instead. Indexing an array avoids a branch that the CPU could not predict.
      const Node* node = choices[choices[0] == nullptr];
      touch(&node->key);
      touch(&node->newest);
    }
  }
}

void MemLayer::put(Lsn lsn, std::span<const Put> puts) {
  if (puts.empty()) return;
  const Table& table = *tables_.back();
  for (const Put& put : puts.subspan(1)) __builtin_prefetch(&table.slots[put.key.hash() & table.mask]);
  Entry* entry = make_entries(lsn, puts);
  for (const Put& put : puts) {
    const uint64_t hash = put.key.hash();
    Node* node = find(put.key, hash);
    if (node == nullptr) node = insert(put.key, hash);
    CHECK(node->newest_lsn <= lsn);
    entry->older = node->newest.load(std::memory_order_relaxed);
    // If the key already has a version at this LSN, unlink that version, so that the new one replaces it.
    if (std::exchange(node->newest_lsn, lsn) == lsn) entry->older = entry->older->older;
    node->newest.store(entry++, std::memory_order_release);
  }
}

// The versions of a key form a linked list that is scattered over the layer's memory. This function walks the lists of
// several keys in parallel, so that their cache misses overlap.
Status MemLayer::for_each(const std::function<Status(const Key&, const Entry&)>& visit) const {
  struct Chain {
    const Key* key = nullptr;
    const Entry* next = nullptr;
    std::vector<const Entry*> newest_first;
  };
  std::array<Chain, 16> chains;
  for (Iterator keys(*this); keys.valid();) {
    for (size_t i = 0; i < chains.size() && keys.valid(); ++i, keys.next()) {
      chains[i].key = &keys.key();
      chains[i].next = keys.newest();
    }
    for (bool more = true; std::exchange(more, false);) {
      for (Chain& chain : chains) {
        if (chain.next == nullptr) continue;
        chain.newest_first.push_back(chain.next);
        const uint32_t size = std::min(chain.next->size, 256u);
        for (uint32_t at = 0; at < size; at += 64) __builtin_prefetch(chain.next->data + at);
        __builtin_prefetch(chain.next->data + size);
        __builtin_prefetch(chain.next = chain.next->older);
        more = true;
      }
    }
    for (Chain& chain : chains) {
      for (auto& remaining = chain.newest_first; !remaining.empty(); remaining.pop_back()) {
        // In a long list of versions, the entries that were loaded earlier may have left the CPU cache, so prefetch
        // them again.
        if (remaining.size() > 16) {
          __builtin_prefetch(remaining.end()[-16]);
          __builtin_prefetch(remaining.end()[-8]->data);
        }
        HELIUM_TRY(visit(*chain.key, *remaining.back()));
      }
    }
  }
  return {};
}

Version MemLayer::version_of(const Entry& entry) const {
  return {entry.lsn, entry.kind, entry.will_init, SharedBytes(shared_from_this(), entry.value())};
}

bool MemLayer::collect(const VersionQuery& query, std::vector<Version>& found) const {
  const Node* node = find(query.key, query.key.hash());
  if (node == nullptr) return false;
  for (const Entry* entry = node->newest.load(std::memory_order_acquire); entry != nullptr && query.after < entry->lsn;
       entry = entry->older) {
    if (query.at < entry->lsn) continue;
    found.push_back(version_of(*entry));
    if (query.ends_at(found.back())) return true;
  }
  return false;
}

const MemLayer::Node* MemLayer::first() const { return head_->next[0].load(std::memory_order_acquire); }

Key MemLayer::last_key() const {
  const Node* node = head_;
  for (int level = kHeightMax - 1; level >= 0; --level) {
    while (const Node* next = node->next[level].load(std::memory_order_acquire)) node = next;
  }
  CHECK(node != head_);
  return node->key;
}

void MemLayer::Iterator::seek(const Key& from) {
  Node* before[kHeightMax];
  layer_->find_before(from, before);
  node_ = before[0]->next[0].load(std::memory_order_acquire);
  while (valid() && key() < from) next();  // skips keys that were inserted concurrently
}

const Key& MemLayer::Iterator::key() const { return node_->key; }
const MemLayer::Entry* MemLayer::Iterator::newest() const { return node_->newest.load(std::memory_order_acquire); }
void MemLayer::Iterator::next() { node_ = node_->next[0].load(std::memory_order_acquire); }

}  // namespace helium::layer
