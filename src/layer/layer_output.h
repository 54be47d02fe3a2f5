// LayerOutput: sorted versions in, layer files and the entries for them out. All layers are written through it.
//
// begin(), add() in ascending order, end(); again for higher keys; finish(). Entries share a file until that is full.
// Its files are removed with it unless keep() was called. Not thread safe. Errors: those of Disk; kCanceled.

#pragma once

#include <atomic>

#include "layer/layer_bytes.h"
#include "layer/layer_writer.h"
#include "layer/layout.h"
#include "layer/pace.h"

namespace helium::layer {

class LayerOutput {
 public:
  // Everything that is written lies inside `bounds`.
  LayerOutput(const LayerHome& home, const LayerRange& bounds, Packing packing, uint64_t file_weight,
              const std::atomic<bool>& canceled)
      : home_(home), bounds_(bounds), packing_(packing), file_weight_(file_weight), canceled_(canceled) {}
  ~LayerOutput();
  void keep_to(Pace* pace) { pace_ = pace; }  // by weight; null: none

  // An entry for `covers`; a delta's shrinks to its keys, and an empty one is left out. At `split_weight` another one follows.
  void begin(const LayerRange& covers, uint64_t split_weight = UINT64_MAX, uint32_t pruned_for = 0);
  Status add(const Key& key, const Version& version, uint64_t share_id = 0);
  uint64_t entry_weight() const { return entry_.weight; }
  Status end();
  Status end_before(const Key& key);  // and the column is to be split there
  Status finish();                    // files and their names are durable
  void keep() { is_kept_ = true; }

  const std::vector<LayoutEntry>& entries() const { return entries_; }
  const std::vector<LayerDesc>& layers() const { return layers_; }
  const std::vector<Key>& splits() const { return splits_; }
  const std::vector<Key>& heavy_keys() const { return heavy_keys_; }  // blocks that fill half a file alone

 private:
  Status begin_key(const Key& key);
  Status close_file();

  const LayerHome& home_;
  const LayerRange bounds_;
  const Packing packing_;
  const uint64_t file_weight_;
  const std::atomic<bool>& canceled_;

  Pace* pace_ = nullptr;
  uint64_t unpaid_ = 0;
  std::unique_ptr<LayerWriter> writer_;
  LayerDesc file_;  // writer_'s
  LayoutEntry entry_;
  uint64_t split_weight_ = 0;
  Key key_;  // the last one
  uint64_t key_weight_ = 0;
  std::vector<LayoutEntry> entries_;
  std::vector<LayerDesc> layers_;
  std::vector<Key> splits_, heavy_keys_;
  bool is_kept_ = false;
};

}  // namespace helium::layer
