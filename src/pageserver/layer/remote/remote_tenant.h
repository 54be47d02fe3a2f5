// RemoteTenant gives access to a tenant's objects in the object store, and tracks this process's right to change them.
//
//   claims/TENANT/GENERATION                           the tenant's owner; the highest generation is current
//   tenants/TENANT/index/TIMELINE/GENERATION-SEQUENCE  the highest is current; sequence kTombstone marks a deletion
//   tenants/TENANT/layers/TIMELINE/NAME                a layer, or an edit file of the index
//   tenants/TENANT/config/GENERATION-SEQUENCE          the highest is current
//   tenants/TENANT/heat_map                            what a secondary should download; replaced in place
//
// TENANT is the text of a ShardId, so each shard has its own objects and its own owner.
//
// A pageserver becomes the owner by writing a claim object with the next generation number, and does so again after
// each restart. Any process may upload objects. An irreversible action, such as a deletion or an acknowledgement to a
// client, must first upload the object that it depends on and then call confirm_ownership(). This guarantees that
// either the next owner sees the upload or the action does not happen.
// docs/formats/object_store.md describes the contents of the objects. Errors: those of the object store, and kFenced if
// another process owns the tenant. Safe from any thread.

#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "pageserver/layer/format/heat_map.h"
#include "pageserver/layer/format/timeline_index.h"
#include "common/object_store/object_store.h"
#include "common/base/shard_id.h"

namespace helium::layer {

// A record in the object store that says which pageserver owns a tenant.
struct Claim {
  // Special values of `owner`: the last owner released the tenant (kNobody), or the tenant was deleted (kDeleted).
  static constexpr std::string_view kNobody = "nobody", kDeleted = "deleted";
  uint32_t generation = 0;
  std::string owner;
  // The number of the control plane's latest order to attach the tenant that was executed, or 0 if there was none.
  uint64_t assignment = 0;
  std::string address{};  // HOST:PORT of the owner's management API, at which shard 0 finds the other shards.

  // Returns true if `pageserver` may replace this claim for the order with the number `order`. The control plane
  // numbers its orders, so an order that arrives late cannot take the tenant from the pageserver of a later one.
  bool yields_to(std::string_view pageserver, uint64_t order) const {
    return generation == 0 || order > assignment || (order == assignment && names(pageserver));
  }
  // A pageserver's name gains " DIRECTORY" when the store moves out of the cluster directory.
  bool names(std::string_view pageserver) const { return owner == pageserver || pageserver.starts_with(owner + " "); }
};
// Convert between a claim and its object. The generation is part of the object's key, so decode_claim() leaves it 0.
// Errors: kCorrupt, kUnsupportedVersion.
Bytes encode_claim(const Claim& claim, uint64_t nonce);
Result<Claim> decode_claim(ByteView bytes);

// The objects of one timeline in the object store.
struct RemoteObjects {
  static constexpr uint64_t kTombstone = UINT64_MAX;
  std::set<IndexVersion> indexes;
  std::map<std::string, uint64_t> layers;  // the sizes of layers and edit files in bytes, by name

  IndexVersion newest() const { return indexes.empty() ? IndexVersion() : *indexes.rbegin(); }
  bool is_deleted() const { return newest().sequence == kTombstone; }
};

class RemoteTenant {
 public:
  RemoteTenant(std::shared_ptr<ObjectStore> store, const ShardId& tenant, std::string address = "")
      : store_(std::move(store)), tenant_(to_string(tenant)), address_(std::move(address)) {}
  static Result<std::set<ShardId>> list_tenants(ObjectStore& store, const std::string& id_prefix = "");
  const std::string& address() const { return address_; }  // Claim::address of this process

  const std::shared_ptr<ObjectStore>& store() const { return store_; }
  std::string layer_prefix(const TimelineId& timeline) const {
    return prefix() + "layers/" + to_string(timeline) + "/";
  }
  std::string claim_prefix() const { return "claims/" + tenant_ + "/"; }
  std::string config_prefix() const { return prefix() + "config/"; }
  std::string index_key(const TimelineId& timeline, IndexVersion version) const;

  Result<Claim> newest_claim() const;  // returns generation 0 if there is no claim
  // Takes ownership of the tenant by writing the claim object for `claim.generation`. On success that generation
  // belongs to this process, and was the newest at some moment during the call.
  Status claim(const Claim& claim);
  uint32_t generation() const { return generation_; }  // 0 until a claim has succeeded
  uint64_t assignment() const { return assignment_; }  // Claim::assignment of this process's claim
  // Checks that this process still owns the tenant: its claim object was the newest at some moment during this call.
  Status confirm_ownership();
  // Writes this process's claim object again, provided that it is still the newest.
  Status repair_claim(const std::string& owner);
  bool is_lost() const { return is_lost_; }
  Error mark_lost();  // Records that another process owns the tenant, and returns a kFenced error.

  // Lists the objects of all timelines, or of the timeline `only_timeline`. Indexes are listed before layers, because a
  // layer is uploaded before any index that references it.
  Result<std::map<TimelineId, RemoteObjects>> list(std::optional<TimelineId> only_timeline = std::nullopt) const;
  // Downloads an index, and its edit files on `threads` threads. If `files` is given, edit files in it are not
  // downloaded again, and it then has exactly the files of this index. Errors: kNotFound if the index has been replaced
  // and removed, and those of decode_timeline_index().
  Result<TimelineIndex> get_index(const TimelineId& timeline, IndexVersion version, IndexFiles* files = nullptr,
                                  size_t threads = 8) const;
  Status put_index(const TimelineId& timeline, IndexVersion version, ByteView encoded);
  // Removes the timeline's objects, and leaves a tombstone index that marks the timeline as deleted.
  Status remove_timeline(const TimelineId& timeline);
  // Removes all objects of the tenant, except the claim objects that record its owner.
  Status remove_all();

  Result<Bytes> get_config() const;  // returns no bytes if there is no configuration
  Status put_config(ByteView config);

  Result<HeatMap> get_heat_map() const;  // returns kNotFound if there is none
  Status put_heat_map(const HeatMap& map);

 private:
  std::string prefix() const { return "tenants/" + tenant_ + "/"; }

  Result<std::vector<uint32_t>> generations_in(const std::string& prefix) const;  // in ascending order
  Status put_if_absent(const std::string& key, ByteView content);

  const std::shared_ptr<ObjectStore> store_;
  const std::string tenant_, address_;
  // A random value that is written into our claim objects. It distinguishes them from those of an earlier or concurrent
  // process with the same pageserver id.
  const uint64_t nonce_ = random_u64();
  std::atomic<uint32_t> generation_{0};
  std::atomic<uint64_t> assignment_{0};
  std::atomic<bool> is_lost_{false};
};

// Removes all objects whose keys start with `prefix`.
Status remove_objects(ObjectStore& store, std::string_view prefix);

}  // namespace helium::layer
