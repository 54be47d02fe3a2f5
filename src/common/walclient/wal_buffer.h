// WalBuffer holds a proposer's newest WAL, so that it can be sent or resent to each safekeeper.
//
// It is a ring of `capacity` bytes, indexed by LSN, that holds [start, end). Memory is touched only as it is used. It
// is not thread safe, so its owner must lock.

#pragma once

#include <algorithm>
#include <cstring>
#include <memory>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/lsn.h"

namespace helium::walclient {

class WalBuffer {
 public:
  explicit WalBuffer(size_t capacity) : capacity_(capacity), ring_(new std::byte[capacity]) {}

  // Empties the buffer and positions it at `lsn`.
  void reset(Lsn lsn) { start_ = end_ = lsn; }
  Lsn start() const { return start_; }
  Lsn end() const { return end_; }
  size_t capacity() const { return capacity_; }

  // Returns how many bytes can be appended without overwriting WAL from `needed_from` on.
  size_t free_space(Lsn needed_from) const {
    const Lsn keep = std::clamp(needed_from, start_, end_);
    return capacity_ - (end_ - keep);
  }
  // Changes the capacity, dropping the oldest bytes if they do not fit.
  void resize(size_t capacity) {
    WalBuffer other(capacity);
    other.reset(end_ - start_ > capacity ? Lsn(end_.bytes() - capacity) : start_);
    while (other.end_ < end_) other.append(piece(other.end_, capacity));
    *this = std::move(other);
  }
  // Appends `bytes`, overwriting the oldest bytes if the buffer is full. Check free_space() first.
  void append(ByteView bytes) {
    CHECK(bytes.size() <= capacity_);
    while (!bytes.empty()) {
      const size_t at = end_.bytes() % capacity_, size = std::min(bytes.size(), capacity_ - at);
      std::memcpy(ring_.get() + at, bytes.data(), size);
      bytes = bytes.subspan(size);
      end_ = end_ + size;
    }
    if (end_ - start_ > capacity_) start_ = Lsn(end_.bytes() - capacity_);
  }
  // Returns up to `max` bytes starting at `from`, which must be in [start, end]. It returns fewer where the ring wraps.
  // The view is valid until the buffer changes.
  ByteView piece(Lsn from, size_t max) const {
    CHECK(start_ <= from);
    const size_t at = from.bytes() % capacity_;
    return {ring_.get() + at, std::min<size_t>({max, end_ - from, capacity_ - at})};
  }

 private:
  size_t capacity_;
  std::unique_ptr<std::byte[]> ring_;
  Lsn start_, end_;
};

}  // namespace helium::walclient
