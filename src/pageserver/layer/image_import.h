// ImageImport writes the initial contents of a timeline as image layers at start_lsn. StoreWriter::begin_import()
// creates one. It sorts the images in memory, and writes out the relation blocks or the SLRU blocks whenever they fill
// a partition.
//
// Relation blocks and SLRU blocks must each be added in ascending order if they exceed the size of one partition. Other
// keys may come in any order. If a key is added twice, the last value wins. The import keeps in memory one partition of
// relation blocks, one partition of SLRU blocks, and all other keys.
// Not thread safe. Destroying an unfinished import leaves the store unchanged. After a disk error, the import can only
// be destroyed.

#pragma once

#include <map>

#include "common/base/sha256.h"
#include "pageserver/layer/files/layer_output.h"

namespace helium::layer {

class LayerTemplate;  // pageserver/layer/layer_template.h
class StoreWriter;    // pageserver/layer/store_writer.h

class ImageImport {
 public:
  // Starts with the images of `base`, whose LSN must be start_lsn. Call it before add(). add() then accepts only keys
  // that are not blocks, in partitions (Layout::initial_partitions()) in which `base` has no key.
  Status start_from(const LayerTemplate& base);
  // Makes equal pages in a file share their bytes. That costs a digest and about 100 bytes of memory for each page.
  void store_equal_pages_once() { share_ids_.emplace(); }

  // Adds a value of kind kImage, kZeroPage or kData. Copies the bytes.
  Status add(const Key& key, ValueKind kind, ByteView bytes);
  // Like add(), for long runs of consecutive relation blocks, which may come in any order. Each run is written at once,
  // as partitions of its own. All runs must precede the first add(), and no block may come twice.
  Status add_to_run(const Key& key, ValueKind kind, ByteView bytes);
  // Atomically makes the images and `metadata` durable, with disk_consistent_lsn() == start_lsn.
  Status finish(Bytes metadata);

 private:
  friend class StoreWriter;

  struct Blocks {
    Key first_unwritten;  // blocks before this key have been written to `spilled`
    LayerOutput spilled;
    uint64_t blocks_in_memory = 0;
  };

  explicit ImageImport(StoreWriter& writer);
  LayerRange image_range(const KeyRange& keys) const;
  LayerOutput new_output() const;
  Blocks& blocks_of_kind(const Key& key) { return key.kind() == KeyKind::kRelBlock ? rel_blocks_ : slru_blocks_; }
  Status spill_if_full(const Key& key);
  Status end_run();
  Status pass_runs_up_to(const Key& key);
  Status write(LayerOutput& output, const KeyRange& keys);
  uint64_t share_id_of(const Version& image);

  StoreWriter& writer_;
  const Lsn start_lsn_;
  Blocks slru_blocks_{KeyRange::all_of(KeyKind::kSlruBlock).start, new_output()};
  Blocks rel_blocks_{KeyRange::all_of(KeyKind::kRelBlock).start, new_output()};
  LayerOutput unspilled_ = new_output();  // Writes the keys that are still in memory when finish() is called.
  std::vector<std::unique_ptr<LayerOutput>> run_outputs_;
  std::optional<KeyRange> open_run_;  // The keys that the last of them has, until it is finished.
  std::map<Key, Key> runs_;           // The start and end of each finished run that add() has not passed yet.
  Layout layout_;
  std::map<Key, Version> images_;
  bool has_template_ = false;
  std::optional<std::map<Sha256::Digest, uint64_t>> share_ids_;
};

}  // namespace helium::layer
