// The objects under moves/CLUSTER/ show that a store is the target or the former source of a move. They keep a restore
// from using an incomplete or outdated store. docs/formats/object_store.md lists them.
//
// They are never encrypted. An EncryptedStore shows only whether they exist.
//
// The calls block, are thread safe, and return the store's errors.

#pragma once

#include "common/object_store/object_store.h"

namespace helium {

class MoveRecords {
 public:
  static constexpr std::string_view kStarted = "started", kComplete = "complete";  // In the target.
  static constexpr std::string_view kMoving = "moving", kMoved = "moved";          // In the source.

  MoveRecords(ObjectStore& store, const std::string& cluster_id)
      : store_(store), prefix_("moves/" + cluster_id + "/") {}

  std::string key(std::string_view name) const { return prefix_ + std::string(name); }
  // `other_store` describes the other end of the move, for messages.
  Status put(std::string_view name, const std::string& other_store) const;

  Result<bool> has(std::string_view name) const;
  Result<bool> is_unfinished_target() const;
  Status check_is_unfinished_target() const;  // Errors: kInvalid.
  Status check_has_not_moved() const;         // Returns kFenced, and names the target.
  // Returns kFenced for a former source, and kInvalid for an unfinished target.
  Status check_is_restorable() const;

 private:
  ObjectStore& store_;
  const std::string prefix_;
};

// A node that is still paused replaces this object in a complete target, because it renews its marker only in the
// source.
inline std::string move_heartbeat_key(const std::string& cluster_id, uint64_t node) {
  return "markers/" + cluster_id + "-paused/" + std::to_string(node);
}

// Returns kExists if the store has the marker of another cluster.
Status check_has_no_other_cluster(ObjectStore& store, const std::string& cluster_id);

}  // namespace helium
