// SharedVector is a sequence whose copies share the elements that neither of them has changed.
//
// A copy takes constant time. The first change after it copies one pointer for each chunk of about 100 elements. Two
// related vectors can be compared without visiting the chunks that they share. Any thread may read a vector that nobody
// changes. To change a copy of a vector that other threads use, hold the original until the changes are done.

#pragma once

#include <algorithm>
#include <memory>
#include <vector>
#include "pageserver/layer/format/count_while.h"
#include <utility>

namespace helium::layer {

template <typename T>
class SharedVector {
  using Items = std::vector<std::shared_ptr<T>>;
  struct Chunk {
    std::shared_ptr<Items> items;  // never empty
    size_t first = 0;              // the position of the first item in the whole vector
  };

 public:
  struct Iterator {
    using value_type = T;
    using difference_type = ptrdiff_t;
    const Chunk* chunk = nullptr;
    size_t offset = 0;

    const T& operator*() const { return *(*chunk->items)[offset]; }
    Iterator& operator++() { return ++offset < chunk->items->size() ? *this : *this = {chunk + 1}; }
    Iterator operator++(int) { return std::exchange(*this, ++Iterator(*this)); }
    friend bool operator==(const Iterator&, const Iterator&) = default;
  };
  Iterator begin() const { return {chunks_ ? chunks_->data() : nullptr}; }
  Iterator end() const { return {chunks_ ? chunks_->data() + chunks_->size() : nullptr}; }
  bool empty() const { return begin() == end(); }
  size_t size() const { return empty() ? 0 : chunks_->back().first + chunks_->back().items->size(); }
  const T& back() const { return *chunks_->back().items->back(); }
  const T& operator[](size_t i) const {
    const Chunk& chunk = (*chunks_)[chunk_of(i)];
    return *(*chunk.items)[i - chunk.first];
  }

  // Returns the number of elements that satisfy `predicate`. They must precede all others.
  template <typename Predicate>
  size_t partition_point(const Predicate& predicate) const {
    const size_t chunks =
        count_while(chunks_ ? chunks_->size() : 0, [&](size_t i) { return predicate(*(*chunks_)[i].items->front()); });
    if (chunks == 0) return 0;
    const Chunk& chunk = (*chunks_)[chunks - 1];
    return chunk.first + count_while(chunk.items->size(), [&](size_t i) { return predicate(*(*chunk.items)[i]); });
  }

  // Returns an element for changing it. The reference must not be used after the vector has been copied.
  T& edit(size_t i) {
    Chunk& chunk = unshared(chunks_)[chunk_of(i)];
    return unshared(unshared(chunk.items)[i - chunk.first]);
  }
  void push_back(T value) { insert(size(), std::move(value)); }
  void insert(size_t i, T value) {
    constexpr ptrdiff_t kHalfChunk = 96;
    std::vector<Chunk>& chunks = unshared(chunks_);
    if (chunks.empty()) chunks.emplace_back();
    const auto chunk = chunks.begin() + static_cast<ptrdiff_t>(chunk_of(i));
    Items& items = unshared(chunk->items);
    items.insert(items.begin() + static_cast<ptrdiff_t>(i - chunk->first), std::make_shared<T>(std::move(value)));
    for (auto later = chunk + 1; later != chunks.end(); ++later) ++later->first;
    if (std::ssize(items) < 2 * kHalfChunk) return;
    chunks.insert(chunk + 1,
                  {std::make_shared<Items>(items.begin() + kHalfChunk, items.end()), chunk->first + kHalfChunk});
    items.resize(kHalfChunk);
  }
  void erase(size_t i) {
    std::vector<Chunk>& chunks = unshared(chunks_);
    const auto chunk = chunks.begin() + static_cast<ptrdiff_t>(chunk_of(i));
    Items& items = unshared(chunk->items);
    items.erase(items.begin() + static_cast<ptrdiff_t>(i - chunk->first));
    for (auto later = chunk + 1; later != chunks.end(); ++later) --later->first;
    if (items.empty()) chunks.erase(chunk);
  }

  // Calls `visit(old, new)` for the elements that this vector does not share with `before`, in ascending order. Both
  // vectors must be sorted by `key_of`, without duplicates. A pointer is null if its vector lacks that key.
  template <typename KeyOf, typename Visit>
  void for_each_change(const SharedVector& before, const KeyOf& key_of, const Visit& visit) const {
    if (chunks_ == before.chunks_) return;
    const Iterator x_end = before.end(), y_end = end();
    for (Iterator x = before.begin(), y = begin(); x != x_end || y != y_end;) {
      if (x != x_end && y != y_end && x.chunk->items == y.chunk->items) {
        x = {x.chunk + 1};
        y = {y.chunk + 1};
        continue;
      }
      const T* old_value = x != x_end ? &*x : nullptr;
      const T* new_value = y != y_end ? &*y : nullptr;
      if (old_value && new_value && old_value != new_value && key_of(*old_value) != key_of(*new_value))
        (key_of(*old_value) < key_of(*new_value) ? new_value : old_value) = nullptr;
      if (old_value != new_value) visit(old_value, new_value);
      if (old_value) ++x;
      if (new_value) ++y;
    }
  }
  friend bool operator==(const SharedVector& x, const SharedVector& y) { return std::ranges::equal(x, y); }

 private:
  template <typename U>
  static U& unshared(std::shared_ptr<U>& pointer) {
    if (pointer.use_count() != 1) pointer = pointer ? std::make_shared<U>(*pointer) : std::make_shared<U>();
    return *pointer;
  }
  size_t chunk_of(size_t i) const {
    return count_while(chunks_->size(), [&](size_t chunk) { return (*chunks_)[chunk].first <= i; }) - 1;
  }

  std::shared_ptr<std::vector<Chunk>> chunks_;
};

}  // namespace helium::layer
