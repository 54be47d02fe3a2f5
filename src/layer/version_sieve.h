// VersionSieve: what becomes of versions on their way into a delta layer.
//
//   - What no retained LSN sees is left out.
//   - Records that only one retained LSN sees, all together, become an image where that is lighter.
//   - A long chain of records ends with an image in place of its last one.
//
// An image takes the LSN of the newest record in it. Where the interpreter gives none, the records stay.
// Memory: the versions of one key between two retained LSNs, from the last that stands by itself. Not thread safe.

#pragma once

#include "layer/interpreter.h"
#include "layer/layer_output.h"

namespace helium::layer {

class VersionSieve {
 public:
  struct Rules {
    const Retention& retention;
    const Interpreter* interpreter;  // may be null
    uint32_t chain_records;
    Lsn last_lsn;                    // all versions of a key up to here come by
    Lsn hidden_from = Lsn::max();    // reads from here on end at an image above
  };
  VersionSieve(const Rules& rules, LayerOutput& output) : rules_(rules), output_(output) {}

  Status add(const Key& key, Version version, uint64_t share_id);  // ascending
  Status finish() { return pass_on(true); }
  uint64_t images() const { return images_; }

 private:
  Status pass_on(bool ends_key);

  Rules rules_;
  LayerOutput& output_;
  Key key_;
  Lsn seen_at_;                                       // the first retained LSN that sees …
  std::vector<std::pair<Version, uint64_t>> waiting_;  // … these, with their share ids
  uint32_t chain_ = 0;                                // records of key_ since a version that stands by itself
  uint64_t images_ = 0;
};

}  // namespace helium::layer
