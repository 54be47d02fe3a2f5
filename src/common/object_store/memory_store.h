// MemoryStore is an in-memory object store with fault injection, for tests and simulations. It is thread safe.

#pragma once

#include <algorithm>
#include <functional>
#include <map>

#include "common/base/threads/mutex.h"
#include "common/object_store/object_store.h"

namespace helium {

class MemoryStore : public ObjectStore {
 public:
  enum class Operation { kPut, kGet, kSize, kList, kRemove };
  // Fault injection hooks. `before` runs before each operation, and its error is returned instead of performing the
  // operation. An error from `after_put` simulates a lost response, where the put fails although the object was stored.
  // Set both before sharing the store between threads.
  std::function<Status(Operation, std::string_view key)> before;
  std::function<Status(std::string_view key)> after_put;

  Status put(std::string_view key, ByteView content, PutMode mode) override {
    HELIUM_TRY(check_object_key(key));
    HELIUM_TRY(run_hook(Operation::kPut, key));
    {
      const MutexLock lock(mutex_);
      const auto found = objects_.find(key);
      if (found != objects_.end() && mode == PutMode::kIfAbsent) return fail(ErrorCode::kExists, std::string(key));
      objects_.insert_or_assign(std::string(key), Bytes(content.begin(), content.end()));
    }
    return after_put ? after_put(key) : Status();
  }
  Result<Bytes> get(std::string_view key) override {
    HELIUM_TRY(run_hook(Operation::kGet, key));
    const MutexLock lock(mutex_);
    HELIUM_ASSIGN(const Bytes* object, find(key));
    return *object;
  }
  Status get_range(std::string_view key, uint64_t offset, MutableByteView to) override {
    HELIUM_TRY(run_hook(Operation::kGet, key));
    const MutexLock lock(mutex_);
    HELIUM_ASSIGN(const Bytes* object, find(key));
    if (offset + to.size() > object->size()) return fail(ErrorCode::kTruncated, std::string(key));
    std::copy_n(object->begin() + static_cast<ptrdiff_t>(offset), to.size(), to.begin());
    return {};
  }
  Result<uint64_t> size(std::string_view key) override {
    HELIUM_TRY(run_hook(Operation::kSize, key));
    const MutexLock lock(mutex_);
    HELIUM_ASSIGN(const Bytes* object, find(key));
    return object->size();
  }
  Result<std::vector<ObjectInfo>> list(std::string_view prefix) override {
    HELIUM_TRY(run_hook(Operation::kList, prefix));
    const MutexLock lock(mutex_);
    std::vector<ObjectInfo> all;
    for (auto at = objects_.lower_bound(prefix); at != objects_.end() && at->first.starts_with(prefix); ++at) {
      all.push_back({at->first, at->second.size()});
    }
    return all;
  }
  Status remove(std::string_view key) override {
    HELIUM_TRY(run_hook(Operation::kRemove, key));
    const MutexLock lock(mutex_);
    if (const auto found = objects_.find(key); found != objects_.end()) objects_.erase(found);
    return {};
  }
  std::string describe() const override { return "memory"; }

 private:
  Status run_hook(Operation operation, std::string_view key) const {
    return before ? before(operation, key) : Status();
  }
  Result<const Bytes*> find(std::string_view key) const REQUIRES(mutex_) {
    const auto found = objects_.find(key);
    if (found == objects_.end()) return fail(ErrorCode::kNotFound, std::string(key));
    return &found->second;
  }

  Mutex mutex_;
  std::map<std::string, Bytes, std::less<>> objects_ GUARDED_BY(mutex_);
};

}  // namespace helium
