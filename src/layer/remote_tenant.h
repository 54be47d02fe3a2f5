// RemoteTenant: a tenant's objects in the object store, and this process's right to change them.
//
//   claims/TENANT/GENERATION                           who owns the tenant; the highest counts
//   tenants/TENANT/index/TIMELINE/GENERATION-SEQUENCE  the highest counts; the sequence kTombstone: it was deleted
//   tenants/TENANT/layers/TIMELINE/NAME
//   tenants/TENANT/config/GENERATION                   the highest counts
//
// Each life of an owner claims a new generation. Anybody may put; but an act (a deletion, a promise to somebody) comes
// after the put that it rests on and then a confirm(): so a successor has either seen that put, or the act is not done.
// Contents: docs/formats/object_store.md. Errors: those of the store; kFenced: it is somebody else's. Safe from any thread.

#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "layer/timeline_index.h"
#include "store/object_store.h"

namespace helium::layer {

struct Claim {
  static constexpr std::string_view kNobody = "nobody", kDeleted = "deleted";  // as owners
  uint32_t generation = 0;
  std::string owner;
};
Bytes encode_claim(std::string_view owner, uint64_t nonce);
Result<std::string> decode_claim(ByteView bytes);  // the owner. Errors: kCorrupt, kTooNew

// What the store has of one timeline.
struct RemoteObjects {
  static constexpr uint64_t kTombstone = UINT64_MAX;
  std::set<IndexVersion> indexes;
  std::map<std::string, uint64_t> layers;  // sizes by name

  IndexVersion newest() const { return indexes.empty() ? IndexVersion() : *indexes.rbegin(); }
  bool is_deleted() const { return newest().sequence == kTombstone; }
};

class RemoteTenant {
 public:
  RemoteTenant(std::shared_ptr<ObjectStore> store, const TenantId& tenant) : store_(std::move(store)), tenant_(to_string(tenant)) {}
  static Result<std::set<TenantId>> list_tenants(ObjectStore& store);

  const std::shared_ptr<ObjectStore>& store() const { return store_; }
  std::string layer_prefix(const TimelineId& timeline) const { return prefix() + "layers/" + to_string(timeline) + "/"; }
  std::string index_key(const TimelineId& timeline, IndexVersion version) const;

  Result<Claim> newest_claim() const;  // generation 0: there is none
  // The generation is ours from now on, and was the newest a moment ago.
  Status claim(const Claim& claim);
  uint32_t generation() const { return generation_; }  // 0: nothing was claimed
  // At some moment during this call ours was the newest claim.
  Status confirm();
  bool is_lost() const { return is_lost_; }
  Error lose();  // for good; the error says so

  // With `only`: that timeline alone. Indexes are listed first: the layers that they name were there by then.
  Result<std::map<TimelineId, RemoteObjects>> list(std::optional<TimelineId> only = std::nullopt) const;
  Result<TimelineIndex> get_index(const TimelineId& timeline, IndexVersion version) const;
  Status put_index(const TimelineIndex& index);
  Status remove_timeline(const TimelineId& timeline);  // leaves its tombstone
  Status remove_all();                                 // but the claim

  Result<Bytes> get_config() const;  // empty: there is none
  Status put_config(ByteView config);

 private:
  std::string prefix() const { return "tenants/" + tenant_ + "/"; }
  std::string claim_prefix() const { return "claims/" + tenant_ + "/"; }
  Result<std::vector<uint32_t>> generations_in(const std::string& prefix) const;  // ascending
  Status put_once(const std::string& key, ByteView content);

  const std::shared_ptr<ObjectStore> store_;
  const std::string tenant_;
  const uint64_t nonce_ = random_u64();  // tells our claim from another life's
  std::atomic<uint32_t> generation_{0};
  std::atomic<bool> is_lost_{false};
};

// Removes all objects whose keys begin so.
Status remove_objects(ObjectStore& store, std::string_view prefix);

}  // namespace helium::layer
