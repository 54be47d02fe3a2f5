// WalBuffer: the newest WAL of a proposer, for sending it (again) to each safekeeper.
//
// A ring of `capacity` bytes indexed by LSN; holds [start, end). Memory is touched only as far as it is used.
// Not thread safe: its owner locks.

#pragma once

#include <algorithm>
#include <cstring>
#include <memory>

#include "base/bytes.h"
#include "base/check.h"
#include "base/lsn.h"

namespace helium::walclient {

class WalBuffer {
 public:
  explicit WalBuffer(size_t capacity) : capacity_(capacity), ring_(new std::byte[capacity]) {}

  // Empty, at `lsn`.
  void reset(Lsn lsn) { start_ = end_ = lsn; }
  Lsn start() const { return start_; }
  Lsn end() const { return end_; }
  size_t capacity() const { return capacity_; }

  // How much fits behind end() if what lies before `needed_from` may be overwritten.
  size_t room(Lsn needed_from) const {
    const Lsn keep = std::clamp(needed_from, start_, end_);
    return capacity_ - (end_ - keep);
  }
  // The oldest bytes go if they do not fit.
  void resize(size_t capacity) {
    WalBuffer other(capacity);
    other.reset(end_ - start_ > capacity ? Lsn(end_.bytes() - capacity) : start_);
    while (other.end_ < end_) other.append(piece(other.end_, capacity));
    *this = std::move(other);
  }
  // The oldest bytes go if there is no room: ask room() first.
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
  // Up to `max` bytes from `from`, which must be in [start, end]; fewer where the ring wraps. Valid until the next change.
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
