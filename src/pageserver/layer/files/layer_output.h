// LayerOutput turns sorted versions into layer files and the layout entries that describe them. All layers are written
// through it.
//
// Call begin(), add() in ascending order, and end(). Repeat that for higher keys, and then call finish(). Each begin()
// starts a LayoutEntry, and consecutive entries share a file until it is full. A weight is a size in bytes before
// compression. The destructor removes the files unless keep() was called.
// Not thread safe. Errors: those of Disk, and kCanceled.

#pragma once

#include <atomic>

#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/files/layer_writer.h"
#include "pageserver/layer/format/layout.h"
#include "pageserver/layer/compaction/rate_limiter.h"

namespace helium::layer {

class LayerOutput {
 public:
  // All versions that are written must be inside `bounds`.
  LayerOutput(const LayerContext& layer_context, const LayerRange& bounds, CompressionOptions compression,
              uint64_t file_weight, const std::atomic<bool>& canceled)
      : layer_context_(layer_context),
        bounds_(bounds),
        compression_(compression),
        file_weight_(file_weight),
        canceled_(canceled) {}
  ~LayerOutput();
  // Limits the uncompressed bytes written per second. Null means no limit.
  void set_rate_limiter(RateLimiter* rate_limiter) { rate_limiter_ = rate_limiter; }
  // Declares that the caller adds only keys that are owned at this shard count (LayerDesc::filtered_count).
  void set_filtered_count(uint32_t shard_count) { filtered_count_ = shard_count; }

  // Starts a LayoutEntry for the keys and LSNs in `covers`. For a delta, the entry's key range is later narrowed to the
  // keys that were added, and an empty entry is omitted. When the entry reaches `split_weight` uncompressed bytes, a
  // new entry starts at the next key.
  void begin(const LayerRange& covers, uint64_t split_weight = UINT64_MAX, uint32_t pruned_point_count = 0);
  Status add(const Key& key, const Version& version, uint64_t share_id = 0);
  uint64_t entry_weight() const { return entry_.weight; }
  Status end();
  // Like end(), but the entry covers only the keys before `key`. Also records that a new key partition must begin at
  // `key`.
  Status end_before(const Key& key);
  Status finish();  // makes the files and their directory entries durable
  void keep() { keep_files_ = true; }

  const std::vector<LayoutEntry>& entries() const { return entries_; }
  const std::vector<LayerDesc>& layers() const { return layers_; }
  const std::vector<Key>& splits() const { return splits_; }
  // Returns the keys of heavily modified blocks: those whose versions alone fill half a file.
  const std::vector<Key>& hot_keys() const { return hot_keys_; }

 private:
  Status begin_key(const Key& key);
  Status close_file();

  const LayerContext& layer_context_;
  const LayerRange bounds_;
  const CompressionOptions compression_;
  const uint64_t file_weight_;
  const std::atomic<bool>& canceled_;

  RateLimiter* rate_limiter_ = nullptr;
  uint32_t filtered_count_ = 1;
  uint64_t unthrottled_weight_ = 0;
  std::unique_ptr<LayerWriter> writer_;
  LayerDesc file_;  // the file that writer_ is writing
  LayoutEntry entry_;
  uint64_t split_weight_ = 0;
  Key key_;  // the key that was added last
  uint64_t key_weight_ = 0;
  std::vector<LayoutEntry> entries_;
  std::vector<LayerDesc> layers_;
  std::vector<Key> splits_, hot_keys_;
  bool keep_files_ = false;
};

}  // namespace helium::layer
