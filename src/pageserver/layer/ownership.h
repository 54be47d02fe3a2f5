// Which keys a shard stores (docs/internals/engine.md, "Shards"). Everything here is safe from any thread.

#pragma once

#include <atomic>
#include <functional>
#include <map>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "common/pg/block_ownership.h"
#include "pageserver/layer/key.h"

namespace helium::layer {

// Returns true if the shard stores this key. Any other key is "foreign": its versions may be outdated or missing.
bool owns_key(const pg::BlockOwnership& ownership, const Key& key);
// Fails with kUnavailable for a foreign key. A reader must call it after the read, with the ownership of that moment.
Status check_owned(const pg::BlockOwnership& ownership, const Key& key);
// Returns how many of `blocks` the shard stores. They must belong to one fork or SLRU segment.
uint64_t count_owned_blocks(const pg::BlockOwnership& ownership, const KeyRange& blocks);

// The ownership that a root timeline shares with all its descendants, because they read each other's layers.
//
// It only narrows. Whoever omits foreign keys reads it first, and each index records it when it is published. So no
// index claims a key that was omitted, and a read is right if its key is still owned when the read has ended.
class TreeOwnership {
 public:
  explicit TreeOwnership(const pg::BlockOwnership& initial) : number_(initial.number), striping_(initial.striping) {}

  pg::BlockOwnership get() const { return {number_, striping_}; }
  // Does nothing if `wanted` includes the current ownership. Fails with kInvalid if neither includes the other, or if
  // `wanted` is malformed or has another shard's number.
  Status narrow(const pg::BlockOwnership& wanted);

  // Has `on_narrowed` called after each change, until unsubscribe() returns. It runs under this object's lock.
  void subscribe(const void* subscriber, std::function<void()> on_narrowed);
  void unsubscribe(const void* subscriber);

 private:
  const uint32_t number_;
  std::atomic<pg::Striping> striping_;
  Mutex mutex_;
  std::map<const void*, std::function<void()>> subscribers_ GUARDED_BY(mutex_);
};

}  // namespace helium::layer
