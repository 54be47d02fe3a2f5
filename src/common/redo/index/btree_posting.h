// Builds and edits btree posting list tuples. The results are byte for byte what nbtree writes.
//
// A tuple has at most kIndexSizeMask bytes. Results own their bytes and use no heap memory. All functions are pure and
// fail with kRedo.
// Source: PostgreSQL 15 nbtdedup.c _bt_form_posting, _bt_update_posting, _bt_swap_posting.

#pragma once

#include <array>

#include "common/redo/index/btree_tuple.h"

namespace helium::redo {

// An index tuple that owns its bytes.
class IndexTupleBuffer {
 public:
  ByteView view() const { return std::span(bytes_).first(size_); }
  std::byte* data() { return bytes_.data(); }
  // Sets the size and zeroes the bytes. Returns kRedo if `size` is not valid for an index tuple.
  Status resize(uint32_t size);
  static Result<IndexTupleBuffer> copy_of(ByteView tuple);

 private:
  std::array<std::byte, pg::kBlockSize> bytes_;
  uint32_t size_ = 0;
};

// Builds a tuple from the key of `base` (its first `key_size` bytes) and the given heap TIDs. With a single TID, the
// result is a plain tuple.
Result<IndexTupleBuffer> form_posting(ByteView base, uint32_t key_size, ByteView tids);
// Returns `posting` without the TIDs whose indexes are listed in `deleted` (u16, ascending, unaligned). At least one
// TID must remain.
Result<IndexTupleBuffer> remove_from_posting(ByteView posting, ByteView deleted);
// Inserts the TID of `new_item` into the posting list at `index`, and moves the list's last TID into `new_item`.
// Returns the new posting list tuple, which has the same size as the old one.
Result<IndexTupleBuffer> swap_posting(IndexTupleBuffer& new_item, ByteView posting, uint32_t index);

}  // namespace helium::redo
