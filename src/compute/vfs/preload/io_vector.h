// IoVector presents the buffers of a vectored read or write as one sequence of bytes. It is a view and does not
// allocate.

#pragma once

#include <sys/uio.h>

#include <algorithm>
#include <cstddef>

namespace helium::vfs {

class IoVector {
 public:
  IoVector(const iovec* pieces, int count) : pieces_(pieces), count_(count) {
    for (int i = 0; i < count; ++i) size_ += pieces[i].iov_len;
  }
  size_t size() const { return size_; }

  // Calls use(std::byte*, size_t) for each contiguous piece of the `bytes` bytes that start at offset `from`.
  template <typename Use>
  void visit(size_t from, size_t bytes, Use use) const {
    for (int i = 0; i < count_ && bytes > 0; ++i) {
      const size_t skipped = std::min(from, pieces_[i].iov_len), here = std::min(bytes, pieces_[i].iov_len - skipped);
      if (here > 0) use(static_cast<std::byte*>(pieces_[i].iov_base) + skipped, here);
      from -= skipped;
      bytes -= here;
    }
  }

 private:
  const iovec* pieces_;
  int count_;
  size_t size_ = 0;
};

}  // namespace helium::vfs
