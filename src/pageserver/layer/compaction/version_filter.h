// VersionFilter filters the versions that are written to a delta layer:
//
// - A version that is not visible at any retained LSN is dropped.
// - Several records that no retained LSN separates are replaced by an image, if that is smaller.
// - If a block has max_chain_records or more records since its last image, the last one is replaced by an image,
//   if the interpreter allows that.
//
// An image gets the LSN of the newest record that it includes. If the interpreter cannot produce the image, the records
// are kept.
// It buffers up to 4 MB of the versions of one key between two retained LSNs, starting at the last one with will_init.
// Not thread safe.

#pragma once

#include "pageserver/layer/interpreter.h"
#include "pageserver/layer/files/layer_output.h"

namespace helium::layer {

class VersionFilter {
 public:
  struct Options {
    const Retention& retention;
    const Interpreter* interpreter;  // Reconstructs pages. If it is null, no records are replaced by page images.
    uint32_t max_chain_records;
    Lsn last_lsn;  // the input includes all versions of a key up to this LSN
    // The LSN of the next newer image layer, if any. Reads at or after it use that image, so they need none of these
    // versions.
    Lsn shadowed_from = Lsn::max();
  };
  VersionFilter(const Options& options, LayerOutput& output) : options_(options), output_(output) {}

  // Adds a version. Calls must be in ascending (key, LSN) order. LayerWriter::add() explains `share_id`.
  Status add(const Key& key, Version version, uint64_t share_id);
  Status finish() { return flush_buffer(true); }  // writes the versions that are still buffered
  uint64_t images() const { return images_; }     // the number of images that were created

 private:
  Status flush_buffer(bool ends_key);
  Status write_buffer();

  Options options_;
  LayerOutput& output_;
  Key key_;
  Lsn visible_at_;  // the first retained LSN at which the versions in buffered_ are visible
  std::vector<std::pair<Version, uint64_t>> buffered_;  // buffered versions with their share ids
  uint32_t chain_length_ = 0;    // number of records of key_ since its last version with will_init
  uint64_t buffered_bytes_ = 0;  // valid while buffered_ is not empty
  uint64_t images_ = 0;
};

}  // namespace helium::layer
