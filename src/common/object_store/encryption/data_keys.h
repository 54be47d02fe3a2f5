// DataKeys manages the random keys with which the objects of a store are encrypted. They are objects themselves.
//
//   keys/OWNER/KEY-WRAPPING     The data key with the id KEY, encrypted with the wrapping key with the id WRAPPING.
//   keys/OWNER/erased-WRAPPING  An empty object. The owner's keys were erased while that wrapping key was the newest.
//   keys/OWNER/oldest-VERSION   An empty object. The keys with lower versions were retired.
//   keys/retired-OWNER/…        The retired keys. No reader accepts them, but a put that arrives late may need one.
//
// OWNER is a tenant id or kClusterKeyOwner. New objects use the owner's key with the highest id. The lower half of an
// id is random, so processes need no coordination to add keys. See docs/formats/encrypted_object.md.
//
// The calls block and are thread safe. They return the store's errors. A key that is wrong, missing, damaged or erased
// gives kUnavailable, so that no caller takes an intact object for damaged or absent.

#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <set>

#include "common/base/threads/mutex.h"
#include "common/object_store/encryption/wrapping_keys.h"
#include "common/object_store/object_store.h"

namespace helium {

inline constexpr std::string_view kDataKeyPrefix = "keys/";
inline constexpr const char* kClusterKeyOwner = "cluster";

struct DataKey : EncryptionKey {
  std::chrono::sys_seconds created_at{};
};
// The version starts at 1, and each rotation raises it.
inline uint64_t data_key_version(uint64_t id) { return id >> 32; }

// What the names of one owner's key objects show.
struct ListedKeys {
  std::map<uint64_t, std::set<uint64_t>> wrappings;  // The ids of the wrapping keys, by the id of the data key.
  std::optional<uint64_t> erased_under;              // The id of a wrapping key, if the keys were erased.
  std::vector<ObjectInfo> objects;
};

// Returns the owner of the key that encrypts the object with this name.
std::string key_owner_of(std::string_view name);

class DataKeys {
 public:
  // `store` holds the encrypted bytes.
  DataKeys(std::shared_ptr<ObjectStore> store, WrappingKeySource source)
      : store_(std::move(store)), source_(std::move(source)) {}

  // Returns a key for reading. Only the first call for a key makes a request.
  Result<DataKey> find(const std::string& owner, uint64_t id);
  // Returns the key for a new object, after one request has shown that the store has that key. If the store has lost
  // or damaged the owner's keys, it uploads those in memory. It creates a first key only for an owner without objects.
  Result<DataKey> current(const std::string& owner);
  // Adds a key with the next version. A tenant's next put uses it, and the cluster's puts do within a minute.
  Result<DataKey> add(const std::string& owner);

  Result<ListedKeys> list(const std::string& owner);
  Result<std::map<std::string, ListedKeys>> list_owners(std::string_view prefix = "");
  // Returns the names of all objects that the owner's keys encrypt.
  Result<std::vector<std::string>> list_objects_of(const std::string& owner);

  // The following calls can be repeated after an interruption.

  // Stores a key again that may have been retired, unless the owner's keys were erased.
  Status put_back(const std::string& owner, const DataKey& key);
  // Stores each of the owner's keys under each wrapping key.
  Status rewrap(const std::string& owner);
  // Removes the copies under other than the newest wrapping key. It first decrypts the copy that remains.
  // `listed` must be older than any later rotation, whose copies would otherwise be removed too.
  Status remove_old_wrappings(const std::string& owner, ListedKeys listed);
  // Retires the keys with lower versions. An object that still uses one gives kUnavailable until reinstate().
  Status retire_before(const std::string& owner, uint64_t version);
  // Makes readers accept a retired key again, until the next retire_before(). Returns kNotFound if it is not retired.
  Status reinstate(const std::string& owner, uint64_t id);
  // Removes all keys of the owner, including the retired ones, and prevents new ones.
  Status erase(const std::string& owner);

 private:
  struct Cached {
    std::map<uint64_t, DataKey> keys;
    std::chrono::steady_clock::time_point used_at{}, verified_at{};
    std::vector<ObjectInfo> verified_objects;  // The listing at `verified_at`.
  };

  Cached& cached(const std::string& owner) REQUIRES(mutex_);
  Result<DataKey> download(const std::string& owner, uint64_t id, const WrappingKeys& wrapping);
  Status upload(const std::string& owner, const DataKey& key, const WrappingKeys& wrapping);
  std::optional<DataKey> recent_cluster_key();
  Result<bool> upload_lost_keys(const std::string& owner, const ListedKeys& listed, const WrappingKeys& wrapping);
  Status repair_damaged_keys(const std::string& owner, const ListedKeys& listed, const WrappingKeys& wrapping);
  Status supply_first_key(const std::string& owner, const ListedKeys& listed, const WrappingKeys& wrapping);
  Error explain_unusable(const std::string& owner, const ListedKeys& listed, std::optional<uint64_t> id) const;

  const std::shared_ptr<ObjectStore> store_;
  const WrappingKeySource source_;
  Mutex mutex_;
  std::map<std::string, Cached> cache_ GUARDED_BY(mutex_);
  std::chrono::steady_clock::time_point cache_trimmed_at_ GUARDED_BY(mutex_);
  // The result of the last listing of the cluster's keys.
  uint64_t cluster_key_id_ GUARDED_BY(mutex_) = 0;
  std::chrono::steady_clock::time_point cluster_listed_at_ GUARDED_BY(mutex_);
};

}  // namespace helium
