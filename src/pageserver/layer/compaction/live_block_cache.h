// LiveBlockCache follows which blocks of a timeline exist, by reading only the sizes that have changed.
//
// It only decides when an image is due. An image job reads the sizes of its own forks again. Not thread safe.

#pragma once

#include "pageserver/layer/interpreter.h"
#include "pageserver/layer/store_reader.h"

namespace helium::layer {

class LiveBlockCache {
 public:
  // Moves on to `at`, which must be retained, and returns the key ranges that may have lost blocks. There must be no
  // image layer after the previous LSN, because it would hide dropped forks. Errors: those of reads. The next call then
  // reads all sizes.
  Result<std::vector<KeyRange>> advance(const StoreReader& reader, const Interpreter& interpreter, Lsn at);
  const LiveBlocks& blocks() const { return blocks_; }

 private:
  Lsn lsn_;
  size_t listed_forks_ = 0;
  LiveBlocks blocks_;
};

}  // namespace helium::layer
