// LruMap is a map that can be trimmed to its most recently used entries.
//
// find() and at() mark an entry as most recently used. Only trim() evicts entries, so the caller controls when
// references become invalid. Not thread safe.

#pragma once

#include <cstddef>
#include <functional>
#include <list>
#include <unordered_map>
#include <utility>

namespace helium::pageserver {

template <typename Key, typename Value, typename Hash = std::hash<Key>>
class LruMap {
 public:
  // Returns null if the key is absent. The pointer is valid until the entry is removed.
  Value* find(const Key& key) {
    if (!entries_.empty() && entries_.front().first == key) return &entries_.front().second;
    const auto found = index_.find(key);
    if (found == index_.end()) return nullptr;
    entries_.splice(entries_.begin(), entries_, found->second);
    return &found->second->second;
  }
  // Returns the entry, and default-constructs it if the key is absent.
  Value& at(const Key& key) {
    if (Value* found = find(key)) return *found;
    entries_.emplace_front(key, Value());
    index_.emplace(key, entries_.begin());
    return entries_.front().second;
  }
  void erase(const Key& key) {
    const auto found = index_.find(key);
    if (found == index_.end()) return;
    entries_.erase(found->second);
    index_.erase(found);
  }
  // Evicts the least recently used entries until at most `max_entries` remain.
  void trim(size_t max_entries) {
    while (entries_.size() > max_entries) {
      index_.erase(entries_.back().first);
      entries_.pop_back();
    }
  }
  void clear() {
    index_.clear();
    entries_.clear();
  }
  size_t size() const { return entries_.size(); }

 private:
  std::list<std::pair<const Key, Value>> entries_;  // The most recently used entry comes first.
  std::unordered_map<Key, typename std::list<std::pair<const Key, Value>>::iterator, Hash> index_;
};

}  // namespace helium::pageserver
