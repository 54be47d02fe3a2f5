// MemLayer is an in-memory layer. It is called open while it takes writes, and frozen afterwards.
//
// It supports one writer and many readers without locks. The writer publishes finished nodes and versions with release
// stores, and readers follow them with acquire loads. A hash table finds a key in constant time. A skip list keeps the
// keys in order, for scans and for writing the layer file. Nothing is freed or moved until the layer is destroyed.
// Values point into the layer, so hold its shared_ptr while you use them. A Version returned by the layer does that
// itself.
// Memory: about 80 bytes per key, 32 bytes per version, and one copy of each value. All sizes are in bytes.
// Thread safety: only one thread at a time may call put(). The other functions are safe from any thread.

#pragma once

#include <atomic>
#include <memory>
#include <vector>

#include "pageserver/layer/files/arena.h"
#include "pageserver/layer/value.h"
#include "pageserver/layer/version_query.h"

namespace helium::layer {

class MemLayer : public std::enable_shared_from_this<MemLayer> {
 public:
  struct Entry {
    Lsn lsn;
    const Entry* older;
    const std::byte* data;
    uint32_t size;
    ValueKind kind;
    bool will_init;
    bool shared;  // another entry of this layer points to the same data

    ByteView value() const { return {data, size}; }
  };

 private:
  struct Node;

 public:
  MemLayer();
  ~MemLayer();
  MemLayer(const MemLayer&) = delete;
  MemLayer& operator=(const MemLayer&) = delete;

  // LSNs must not decrease. A second put of the same (key, lsn) replaces the first.
  void put(Lsn lsn, std::span<const Put> puts);
  void prefetch(std::span<const uint64_t> key_hashes) const;  // prefetches memory for keys that will be put soon

  bool empty() const { return first() == nullptr; }
  uint64_t memory() const { return nodes_.bytes() + entries_.bytes() + table_bytes_.load(std::memory_order_relaxed); }

  // Appends the versions that match the query to `found`, newest first. Returns true if the query needs no older
  // versions (VersionQuery::ends_at()), so that older layers need not be searched.
  bool collect(const VersionQuery& query, std::vector<Version>& found) const;
  Version version_of(const Entry& entry) const;

  // Iterates over the keys in ascending order.
  class Iterator {
   public:
    explicit Iterator(const MemLayer& layer) : layer_(&layer), node_(layer.first()) {}
    void seek(const Key& from);  // moves to the first key at or after `from`
    bool valid() const { return node_ != nullptr; }
    const Key& key() const;
    const Entry* newest() const;
    void next();

   private:
    const MemLayer* layer_;
    const Node* node_;
  };
  Key last_key() const;  // Precondition: not empty
  // Calls `visit` for all versions in ascending (key, LSN) order, and stops at its first error.
  Status for_each(const std::function<Status(const Key&, const Entry&)>& visit) const;

 private:
  static constexpr int kHeightMax = 12;
  struct Table;

  const Node* first() const;
  Node* find(const Key& key, uint64_t hash) const;
  Node* insert(const Key& key, uint64_t hash);
  void add_to_table(Node* node, uint64_t hash);
  // Stores in `before` the last node before `key` on each level of the skip list.
  void find_before(const Key& key, Node** before) const;
  std::byte* allocate_near(const Key& key, size_t size);
  Entry* make_entries(Lsn lsn, std::span<const Put> puts);
  int random_height();

  // Only the writer thread modifies the members in this group.
  // Skip list nodes (one per key) and entries (one per version) have separate arenas. This keeps the nodes close
  // together, which helps the CPU cache because each put accesses an existing node but no older entry's data.
  Arena nodes_, entries_;
  // allocate_near() reserves a piece of the entries_ arena for each group of adjacent blocks. This holds the unused
  // remainder of each group's piece.
  std::vector<MutableByteView> group_free_space_;
  std::vector<std::unique_ptr<Table>> tables_;  // old tables are kept for readers that still use them
  size_t keys_ = 0;
  uint64_t random_ = 0x2545F4914F6CDD1D;
  std::atomic<int> height_{1};

  // Reader threads also access the members in this group.
  Node* head_ = nullptr;  // constant after construction
  std::atomic<Table*> table_{nullptr};
  std::atomic<uint64_t> table_bytes_{0};
};

}  // namespace helium::layer
