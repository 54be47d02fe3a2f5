#include "common/object_store/encryption/data_keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "common/base/ids.h"
#include "common/base/log.h"

namespace helium {
namespace {

constexpr size_t kTenantDigits = 32, kKeyIdDigits = 16;
constexpr int kCurrentKeyAttempts = 3;
constexpr std::chrono::minutes kKeyCheckInterval{1};
// This limits how long the key of an erased project stays in the cache of a process that uses the store.
constexpr std::chrono::minutes kUnusedKeyLifetime{30};

std::string key_object_name(std::string_view owner, uint64_t id, uint64_t wrapping_id) {
  return fmt::format("{}{}/{:016x}-{:016x}", kDataKeyPrefix, owner, id, wrapping_id);
}

std::string erasure_object_name(std::string_view owner, uint64_t wrapping_id) {
  return fmt::format("{}{}/erased-{:016x}", kDataKeyPrefix, owner, wrapping_id);
}

// Retired keys are stored like those of another owner, so that a rotation of the cluster key includes them.
std::string retired_owner(const std::string& owner) { return "retired-" + owner; }

Status remove_keys_before(ObjectStore& store, const std::string& owner, const ListedKeys& listed, uint64_t version) {
  for (const auto& [id, wrapping_ids] : listed.wrappings) {
    if (data_key_version(id) >= version) break;
    for (const uint64_t each : wrapping_ids) HELIUM_TRY(store.remove(key_object_name(owner, id, each)));
  }
  return {};
}

uint64_t leading_key_id(std::string_view text) {
  uint64_t id = 0;
  std::from_chars(text.data(), text.data() + text.size(), id, 16);
  return id;
}

std::string oldest_version_name(std::string_view owner, uint64_t version) {
  return fmt::format("{}{}/oldest-{:016x}", kDataKeyPrefix, owner, version);
}

std::set<uint64_t> recorded_oldest_versions(std::string_view owner, const ListedKeys& listed) {
  std::set<uint64_t> versions;
  for (const ObjectInfo& object : listed.objects) {
    const uint64_t version = leading_key_id(object.key.substr(object.key.rfind('-') + 1));
    if (object.key == oldest_version_name(owner, version)) versions.insert(version);
  }
  return versions;
}

bool is_wrapped_with_any(const std::set<uint64_t>& wrapping_ids, const WrappingKeys& keys) {
  return std::ranges::any_of(keys, [&](const EncryptionKey& key) { return wrapping_ids.contains(key.id); });
}

Bytes wrap_data_key(const DataKey& key, const EncryptionKey& wrapping, std::string_view name) {
  ByteWriter content;
  content.raw(key.secret);
  content.u64(static_cast<uint64_t>(key.created_at.time_since_epoch().count()));
  return encrypt_object(wrapping, name, content.view());
}

DataKey random_data_key(uint64_t version) {
  DataKey key;
  key.id = version << 32 | random_u64() >> 32;
  fill_with_random_bytes(key.secret);
  key.created_at = std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now());
  return key;
}

}  // namespace

// A tenant's settings have none of its data.
std::string key_owner_of(std::string_view name) {
  if (!name.starts_with("wal/") && (!name.starts_with("tenants/") || name.contains("/config/")))
    return kClusterKeyOwner;
  const std::string_view tenant = name.substr(name.find('/') + 1, kTenantDigits);
  return parse_tenant_id(tenant) ? std::string(tenant) : kClusterKeyOwner;
}

DataKeys::Cached& DataKeys::cached(const std::string& owner) {
  const auto now = std::chrono::steady_clock::now();
  Cached& entry = cache_[owner];
  entry.used_at = now;
  if (now - cache_trimmed_at_ > kUnusedKeyLifetime) {
    cache_trimmed_at_ = now;
    std::erase_if(cache_, [&](const auto& each) { return now - each.second.used_at > kUnusedKeyLifetime; });
  }
  return entry;
}

Result<std::map<std::string, ListedKeys>> DataKeys::list_owners(std::string_view prefix) {
  HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store_->list(std::string(kDataKeyPrefix).append(prefix)));
  std::map<std::string, ListedKeys> owners;
  for (const ObjectInfo& object : objects) {
    const std::string_view name = std::string_view(object.key).substr(kDataKeyPrefix.size());
    if (name.size() < kKeyIdDigits) continue;
    const std::string owner(name.substr(0, name.find('/')));
    const uint64_t id = leading_key_id(name.substr(name.find('/') + 1));
    const uint64_t wrapping_id = leading_key_id(name.substr(name.size() - kKeyIdDigits));
    owners[owner].objects.push_back(object);
    if (object.key == key_object_name(owner, id, wrapping_id)) owners[owner].wrappings[id].insert(wrapping_id);
    if (object.key == erasure_object_name(owner, wrapping_id)) owners[owner].erased_under = wrapping_id;
  }
  return owners;
}

Result<ListedKeys> DataKeys::list(const std::string& owner) {
  HELIUM_ASSIGN(auto owners, list_owners(owner + "/"));
  if (owners[owner].erased_under) {
    const MutexLock lock(mutex_);
    cache_.erase(owner);
  }
  return std::move(owners[owner]);
}

Result<std::vector<std::string>> DataKeys::list_objects_of(const std::string& owner) {
  const bool is_cluster = owner == kClusterKeyOwner;
  std::vector<std::string> names;
  for (const std::string_view top : kTopLevelNames) {
    if (is_cluster ? top == "keys" || top == "moves" || top == "wal" : top != "tenants" && top != "wal") continue;
    HELIUM_ASSIGN(std::vector<ObjectInfo> objects, store_->list(fmt::format("{}/{}", top, is_cluster ? "" : owner)));
    for (ObjectInfo& object : objects) {
      if (key_owner_of(object.key) == owner) names.push_back(std::move(object.key));
    }
  }
  return names;
}

Error DataKeys::explain_unusable(const std::string& owner, const ListedKeys& listed, std::optional<uint64_t> id) const {
  const std::string key =
      fmt::format("the encryption key '{}{}/{}…'", kDataKeyPrefix, owner, id ? fmt::format("{:016x}", *id) : "");
  if (listed.erased_under)
    return {.code = ErrorCode::kUnavailable,
            .message = key + " was erased, because its project was purged",
            .hint = fmt::format("If the project still exists, remove the object '{}'.",
                                erasure_object_name(owner, *listed.erased_under))};
  if (id ? listed.wrappings.contains(*id) : !listed.wrappings.empty())
    return {
        .code = ErrorCode::kUnavailable,
        .message = fmt::format("the cluster key does not decrypt {} in {}", key, store_->describe()),
        .hint =
            "Nothing was removed. Use this cluster's key. If it was rotated, use the newest one. If control.db is older than that rotation, run 'helium cluster rotate-key --adopt FILE'."};
  return {.code = ErrorCode::kUnavailable,
          .message = fmt::format("{} is missing from {}", key, store_->describe()),
          .hint = "Nothing was removed. Put that object back from a copy or an earlier version of the store."};
}

Result<DataKey> DataKeys::download(const std::string& owner, uint64_t id, const WrappingKeys& wrapping) {
  std::string damaged;
  for (const EncryptionKey& each : wrapping) {
    const std::string name = key_object_name(owner, id, each.id);
    const Result<Bytes> object = store_->get(name);
    if (!object && object.error().code == ErrorCode::kNotFound) continue;
    if (!object && object.error().code != ErrorCode::kCorrupt) return fail(object.error());
    const Bytes content = object ? decrypt_object(each, name, *object).value_or(Bytes()) : Bytes();
    ByteReader in(content);
    DataKey key;
    key.id = id;
    std::ranges::copy(in.raw(key.secret.size()), key.secret.begin());
    key.created_at = std::chrono::sys_seconds(std::chrono::seconds(in.u64()));
    if (in.done()) return key;
    damaged = name;
  }
  if (!damaged.empty())
    return fail(ErrorCode::kUnavailable,
                fmt::format("the encryption key '{}' in {} is damaged", damaged, store_->describe()),
                "Nothing was removed. Put that object back from a copy or an earlier version of the store.");
  HELIUM_ASSIGN(const ListedKeys listed, list(owner));
  HELIUM_ASSIGN(const ListedKeys retired, list(retired_owner(owner)));
  if (listed.erased_under || listed.wrappings.contains(id) || !retired.wrappings.contains(id))
    return fail(explain_unusable(owner, listed, id));
  return fail(ErrorCode::kUnavailable,
              fmt::format("the encryption key '{}{}/{:016x}…' was retired by a rewrite", kDataKeyPrefix, owner, id),
              "The object arrived after the rewrite. Unless a thief of that key could have written it, run "
              "'helium store reinstate-key OBJECT'.");
}

Status DataKeys::upload(const std::string& owner, const DataKey& key, const WrappingKeys& wrapping) {
  std::vector<std::string> created;
  for (const EncryptionKey& each : wrapping) {
    const std::string name = key_object_name(owner, key.id, each.id);
    const Status put = store_->put(name, wrap_data_key(key, each, name), PutMode::kIfAbsent);
    if (!put && put.error().code != ErrorCode::kExists) return put;
    if (put) created.push_back(name);
  }
  // An erasure that began in the meantime may have missed these objects. No others are removed, because any writer of
  // the store can forge the record of an erasure.
  HELIUM_ASSIGN(const ListedKeys listed, list(owner));
  if (!listed.erased_under) return {};
  HELIUM_TRY(store_->remove_many(created));
  return fail(explain_unusable(owner, listed, key.id));
}

Status DataKeys::put_back(const std::string& owner, const DataKey& key) {
  HELIUM_ASSIGN(const ListedKeys listed, list(owner));
  if (listed.erased_under || listed.wrappings.contains(key.id)) return {};
  HELIUM_ASSIGN(const WrappingKeys wrapping, source_());
  return upload(owner, key, wrapping);
}

// Without this, uploads could go on with a key that only this process still has.
Status DataKeys::repair_damaged_keys(const std::string& owner, const ListedKeys& listed, const WrappingKeys& wrapping) {
  MutexLock lock(mutex_);
  const Cached before = cached(owner);
  lock.unlock();
  const auto is_same = [](const ObjectInfo& a, const ObjectInfo& b) { return a == b && a.version == b.version; };
  if (std::ranges::equal(before.verified_objects, listed.objects, is_same) &&
      before.used_at - before.verified_at < kKeyCheckInterval)
    return {};
  for (const auto& [id, key] : before.keys) {
    for (const EncryptionKey& each : wrapping) {
      const std::string name = key_object_name(owner, id, each.id);
      const Result<Bytes> object = store_->get(name);
      if (object ? decrypt_object(each, name, *object).has_value() : object.error().code == ErrorCode::kNotFound)
        continue;
      if (!object && object.error().code != ErrorCode::kCorrupt) return fail(object.error());
      log::warn("an encryption key in the object store is damaged, replacing it", {{"name", name}});
      HELIUM_TRY(store_->put(name, wrap_data_key(key, each, name), PutMode::kReplace));
    }
  }
  lock.lock();
  cached(owner).verified_objects = listed.objects;
  cached(owner).verified_at = before.used_at;
  return {};
}

Result<DataKey> DataKeys::find(const std::string& owner, uint64_t id) {
  {
    const MutexLock lock(mutex_);
    if (const Cached& entry = cached(owner); entry.keys.contains(id)) return entry.keys.at(id);
  }
  HELIUM_ASSIGN(const WrappingKeys wrapping, source_());
  HELIUM_ASSIGN(const DataKey key, download(owner, id, wrapping));
  const MutexLock lock(mutex_);
  return cached(owner).keys[id] = key;
}

// Even an idle cluster writes markers all the time, and a listing costs as much as twelve reads.
std::optional<DataKey> DataKeys::recent_cluster_key() {
  MutexLock lock(mutex_);
  const uint64_t id = cluster_key_id_;
  if (id == 0 || std::chrono::steady_clock::now() - cluster_listed_at_ > kKeyCheckInterval) return std::nullopt;
  lock.unlock();
  const Result<WrappingKeys> wrapping = source_();
  const Result<DataKey> key = wrapping ? download(kClusterKeyOwner, id, *wrapping) : fail(wrapping.error());
  return key ? std::optional(*key) : std::nullopt;
}

// Returns true if it has uploaded a key. It also drops retired keys from memory.
Result<bool> DataKeys::upload_lost_keys(const std::string& owner, const ListedKeys& listed,
                                        const WrappingKeys& wrapping) {
  const std::set<uint64_t> recorded = recorded_oldest_versions(owner, listed);
  const uint64_t oldest = recorded.empty() ? 0 : *recorded.rbegin();
  MutexLock lock(mutex_);
  std::erase_if(cached(owner).keys, [&](const auto& each) {
    return !listed.wrappings.contains(each.first) && data_key_version(each.first) < oldest;
  });
  std::map<uint64_t, DataKey> lost = cached(owner).keys;
  lock.unlock();
  std::erase_if(lost, [&](const auto& each) { return listed.wrappings.contains(each.first); });
  for (const auto& [id, key] : lost) HELIUM_TRY(upload(owner, key, wrapping));
  return !lost.empty();
}

// It does nothing if the owner must not get a key.
Status DataKeys::supply_first_key(const std::string& owner, const ListedKeys& listed, const WrappingKeys& wrapping) {
  // The cluster's data key shows whether these wrapping keys are the right ones.
  const bool is_cluster = owner == kClusterKeyOwner;
  if (is_cluster && !listed.wrappings.empty()) return {};
  if (!is_cluster) HELIUM_TRY(current(kClusterKeyOwner));
  HELIUM_ASSIGN(const bool has_uploaded, upload_lost_keys(owner, listed, wrapping));
  if (has_uploaded) return {};
  // A new key would hide that the existing objects cannot be read.
  for (const std::string& prefix : is_cluster ? std::vector<std::string>{"markers/", "claims/"}
                                              : std::vector{"wal/" + owner + "/", "tenants/" + owner + "/index/"}) {
    HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store_->list_after(prefix, "", 1));
    if (!objects.empty()) return {};
  }
  return upload(owner, random_data_key(1), wrapping);
}

Result<DataKey> DataKeys::current(const std::string& owner) {
  const bool is_cluster = owner == kClusterKeyOwner;
  if (const auto recent = is_cluster ? recent_cluster_key() : std::nullopt) return *recent;
  for (int attempt = 1;; ++attempt) {
    // The listing comes first. If the source still lacks a new wrapping key afterwards, its rotation will find the key.
    HELIUM_ASSIGN(const ListedKeys listed, list(owner));
    HELIUM_ASSIGN(const WrappingKeys wrapping, source_());
    const auto newest = std::find_if(listed.wrappings.rbegin(), listed.wrappings.rend(),
                                     [&](const auto& each) { return is_wrapped_with_any(each.second, wrapping); });
    if (listed.erased_under || newest == listed.wrappings.rend()) {
      if (listed.erased_under || attempt == kCurrentKeyAttempts) return fail(explain_unusable(owner, listed, {}));
      HELIUM_TRY(supply_first_key(owner, listed, wrapping));
      continue;
    }
    HELIUM_TRY(repair_damaged_keys(owner, listed, wrapping));
    HELIUM_ASSIGN(const DataKey key, find(owner, newest->first));
    if (!newest->second.contains(wrapping.back().id)) HELIUM_TRY(upload(owner, key, wrapping));
    HELIUM_TRY(upload_lost_keys(owner, listed, wrapping));
    if (!is_cluster) return key;
    const MutexLock lock(mutex_);
    cluster_key_id_ = key.id;
    cluster_listed_at_ = std::chrono::steady_clock::now();
    return key;
  }
}

Result<DataKey> DataKeys::add(const std::string& owner) {
  HELIUM_TRY(current(kClusterKeyOwner));
  HELIUM_ASSIGN(const ListedKeys listed, list(owner));
  HELIUM_ASSIGN(const WrappingKeys wrapping, source_());
  uint64_t version = 0;
  for (const auto& [id, wrapping_ids] : listed.wrappings) {
    if (!is_wrapped_with_any(wrapping_ids, wrapping)) continue;
    HELIUM_TRY(find(owner, id));  // A forged name must not choose the version.
    version = data_key_version(id);
  }
  const DataKey key = random_data_key(version + 1);
  HELIUM_TRY(upload(owner, key, wrapping));
  return key;
}

Status DataKeys::rewrap(const std::string& owner) {
  HELIUM_ASSIGN(const WrappingKeys wrapping, source_());
  HELIUM_ASSIGN(const ListedKeys listed, list(owner));
  if (listed.erased_under) return fail(explain_unusable(owner, listed, {}));
  for (const auto& [id, wrapping_ids] : listed.wrappings) {
    if (!is_wrapped_with_any(wrapping_ids, wrapping)) continue;
    HELIUM_ASSIGN(const DataKey key, find(owner, id));
    if (!wrapping_ids.contains(wrapping.back().id)) HELIUM_TRY(upload(owner, key, wrapping));
    HELIUM_TRY(download(owner, id, {wrapping.back()}));
  }
  return {};
}

Status DataKeys::remove_old_wrappings(const std::string& owner, ListedKeys listed) {
  HELIUM_ASSIGN(const WrappingKeys wrapping, source_());
  for (auto& [id, others] : listed.wrappings) {
    if (others.erase(wrapping.back().id) == 0 || others.empty()) continue;
    HELIUM_TRY(download(owner, id, {wrapping.back()}));
    for (const uint64_t other : others) HELIUM_TRY(store_->remove(key_object_name(owner, id, other)));
  }
  return {};
}

Status DataKeys::retire_before(const std::string& owner, uint64_t version) {
  HELIUM_ASSIGN(const WrappingKeys wrapping, source_());
  HELIUM_ASSIGN(ListedKeys listed, list(owner));
  if (listed.erased_under) return fail(explain_unusable(owner, listed, {}));
  // A key that this process cannot unwrap gets no retired copy, so it must stay.
  std::erase_if(listed.wrappings, [&](const auto& key) { return !is_wrapped_with_any(key.second, wrapping); });
  for (const auto& [id, wrapping_ids] : listed.wrappings) {
    if (data_key_version(id) >= version) continue;
    HELIUM_ASSIGN(const DataKey key, find(owner, id));
    HELIUM_TRY(upload(retired_owner(owner), key, wrapping));
    HELIUM_TRY(download(retired_owner(owner), id, wrapping));
  }
  // The record comes first, because a writer would otherwise take the keys for lost and upload them again.
  HELIUM_TRY(store_->put(oldest_version_name(owner, version), {}, PutMode::kReplace));
  for (const uint64_t earlier : recorded_oldest_versions(owner, listed)) {
    if (earlier < version) HELIUM_TRY(store_->remove(oldest_version_name(owner, earlier)));
  }
  return remove_keys_before(*store_, owner, listed, version);
}

Status DataKeys::reinstate(const std::string& owner, uint64_t id) {
  HELIUM_ASSIGN(const WrappingKeys wrapping, source_());
  HELIUM_ASSIGN(const ListedKeys retired, list(retired_owner(owner)));
  if (!retired.wrappings.contains(id))
    return fail(ErrorCode::kNotFound, fmt::format("'{}{}/{:016x}…' is not a retired key", kDataKeyPrefix, owner, id));
  HELIUM_ASSIGN(const DataKey key, download(retired_owner(owner), id, wrapping));
  return upload(owner, key, wrapping);
}

Status DataKeys::erase(const std::string& owner) {
  HELIUM_ASSIGN(const WrappingKeys wrapping, source_());
  HELIUM_TRY(store_->put(erasure_object_name(owner, wrapping.back().id), {}, PutMode::kReplace));
  for (const std::string& each : {retired_owner(owner), owner}) {
    HELIUM_ASSIGN(const ListedKeys listed, list(each));
    HELIUM_TRY(remove_keys_before(*store_, each, listed, UINT64_MAX));
    for (const uint64_t version : recorded_oldest_versions(each, listed))
      HELIUM_TRY(store_->remove(oldest_version_name(each, version)));
  }
  return {};
}

}  // namespace helium
