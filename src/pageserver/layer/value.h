// The values that are stored under a (key, LSN): a page image, a whole WAL record, or a small piece of data.
// These are plain values and safe from any thread.

#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <utility>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "pageserver/layer/key.h"

namespace helium::layer {

// These values are stored in layer files. A new kind must get a new number.
enum class ValueKind : uint8_t {
  kImage = 1,      // a page, 8192 bytes
  kRecord = 2,     // a whole WAL record, to be applied to the previous version of the page
  kZeroPage = 3,   // a page of zeros; no bytes
  kTombstone = 4,  // the key does not exist from here on; no bytes
  kData = 5,       // a small self-contained value, such as a size, a map or a counter
};
const char* to_string(ValueKind kind);  // "image", "record", "zero_page", "tombstone", "data"

// A view of bytes that keeps their owner, an in-memory layer or a cached block, alive. Copies share the bytes.
// Hold it only for the duration of a request, because it pins the block or the whole in-memory layer.
class SharedBytes {
 public:
  SharedBytes() = default;
  SharedBytes(std::shared_ptr<const void> owner, ByteView view) : owner_(std::move(owner)), view_(view) {}
  static SharedBytes copy_of(ByteView bytes) {
    auto owner = std::make_shared<const Bytes>(bytes.begin(), bytes.end());
    const ByteView view = *owner;
    return {std::move(owner), view};
  }

  ByteView view() const { return view_; }
  operator ByteView() const { return view_; }
  size_t size() const { return view_.size(); }
  bool empty() const { return view_.empty(); }
  const std::byte* data() const { return view_.data(); }
  Bytes to_bytes() const { return Bytes(view_.begin(), view_.end()); }

 private:
  std::shared_ptr<const void> owner_;
  ByteView view_;
};

// One new version of a key, as passed to StoreWriter::write() in a batch. Puts of one batch whose `bytes` have the same
// address and size share one stored copy in memory, and also in the file if they have at least 64 bytes.
// `will_init` means that the value does not depend on earlier versions, so a reader may stop at it. It must be true for
// all kinds except kRecord, for which the writer decides.
struct Put {
  Key key;
  ValueKind kind = ValueKind::kData;
  bool will_init = true;
  ByteView bytes;
};

struct Version {
  Lsn lsn;
  ValueKind kind = ValueKind::kData;
  bool will_init = true;
  SharedBytes bytes;
};

// Returns true if a read error is retryable, which means that it does not concern the value itself. The object store is
// unavailable, or the store is stopping.
inline bool is_retryable(const Error& error) {
  return error.code == ErrorCode::kUnavailable || error.code == ErrorCode::kCanceled;
}

}  // namespace helium::layer
