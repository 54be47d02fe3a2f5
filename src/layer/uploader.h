// Uploader: brings a timeline's newest index into the object store, and removes there what that no longer names.
//
// In this order: layers, index, confirm the claim; only then remote_consistent_lsn rises, and objects go. The index is one
// of our own generation: else a late put of a dead life could outrank it, and name what we have removed.
// What is to be removed is not written down: after a crash it is found again by the list. Safe from any thread.

#pragma once

#include "layer/remote_tenant.h"
#include "layer/store_state.h"

namespace helium::layer {

class Uploader {
 public:
  Uploader(StoreState& state, const StoreOptions& options, const std::atomic<bool>& canceled)
      : state_(state), options_(options), canceled_(canceled) {}

  // `there` was listed under our claim, and has no index above the local one. Nothing is removed before `remove_from`.
  // Only the first call counts.
  void begin(const RemoteObjects& there, UnixSeconds remove_from);
  bool has_work() const;  // false before begin()
  // The index of this moment or a later one counts in the store afterwards. Errors: kUnavailable: not begun; kFenced; kCanceled.
  Status upload();
  // After upload(). What readers still use waits for another call.
  Status remove_unnamed();
  void wait() const { const std::lock_guard lock(mutex_); }

  Lsn uploaded_lsn() const { return Lsn(uploaded_lsn_); }    // as far as we know
  Lsn confirmed_lsn() const { return Lsn(confirmed_lsn_); }  // by an index of this life; 0: none yet

 private:
  struct StoredLayer {
    std::weak_ptr<const LayerFile> file;
    uint64_t named_at = 0;  // the last sequence that names it, of those that were or might be put
  };
  Status put_layers(const LayerMap& map);
  Status take_own_version();

  StoreState& state_;
  const StoreOptions& options_;
  const std::atomic<bool>& canceled_;
  std::atomic<uint64_t> uploaded_lsn_{0}, confirmed_lsn_{0};

  mutable std::mutex mutex_;  // guards what follows; held over puts, and only uploads need it
  bool has_begun_ = false;
  UnixSeconds remove_from_ = 0;
  IndexVersion found_;  // at begin(): it may have been put with other bytes
  IndexVersion uploaded_;
  std::set<IndexVersion> indexes_;
  std::map<std::string, StoredLayer> layers_;  // that may be in the store, by name
};

}  // namespace helium::layer
