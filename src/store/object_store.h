// ObjectStore: named, immutable blobs outside of any one machine, as an S3 bucket has them.
//
// What S3 cannot do is not here: no rename, no append, no folders, no change of a part. A put is atomic: readers see
// the whole object or none, also after a crash; it is durable when put() returns.
// Keys: 1 to 512 bytes of parts joined by '/'; a part is [A-Za-z0-9_.=-]+ and does not begin with '.'.
// Errors: kNotFound; kExists (put if absent); kTruncated (a range past the object's end); kNoSpace; kInvalid (a key that
//   is none); kUnavailable and kIo: the store cannot be reached or refused: trying again may help.
//   A put or removal that failed so may have happened, or happen later: who puts if absent again compares the bytes.
// Calls block, on a network until a deadline.
// Threads: all calls are safe from any thread, and from any number of processes on one store.
// Layout of what Helium keeps there: docs/formats/object_store.md.

#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace helium {

enum class PutMode {
  kReplace,   // whatever was there
  kIfAbsent,  // kExists if there is an object, which stays as it is: of several writers exactly one wins
};

struct ObjectInfo {
  std::string key;
  uint64_t size = 0;
  friend bool operator==(const ObjectInfo&, const ObjectInfo&) = default;
};

class ObjectStore {
 public:
  // Fills `to` with the content's bytes from `offset` on. Called on the putting thread, perhaps twice for the same bytes.
  using ContentReader = std::function<Status(uint64_t offset, MutableByteView to)>;

  virtual ~ObjectStore() = default;

  virtual Status put(std::string_view key, ByteView content, PutMode mode) = 0;
  // As put() with kReplace, in bounded memory. An error of `read` ends the put, keeps its code, and changes nothing.
  virtual Status put_from(std::string_view key, uint64_t size, const ContentReader& read);
  // As put() with kIfAbsent. The local `file` has that content, durably, and never changes: a store on its file system makes a
  // link.
  virtual Status put_or_link(std::string_view key, ByteView content, const std::string& /*file*/) {
    return put(key, content, PutMode::kIfAbsent);
  }
  // As put() with kReplace of what `from` has, up to 5 GiB; the bytes do not leave the store.
  virtual Status copy(std::string_view from, std::string_view to);
  virtual Result<Bytes> get(std::string_view key) = 0;
  // Bytes [offset, offset + to.size()) of the object.
  virtual Status get_range(std::string_view key, uint64_t offset, MutableByteView to) = 0;
  // Its size. kNotFound if it is not there. What is said to be there is durable.
  virtual Result<uint64_t> size(std::string_view key) = 0;
  // All objects whose keys begin with `prefix` (any text, empty too), in the order of their keys.
  virtual Result<std::vector<ObjectInfo>> list(std::string_view prefix) = 0;
  // Fine if it is not there.
  virtual Status remove(std::string_view key) = 0;
  // In no order, and not atomic: after an error any of them may be gone.
  virtual Status remove_many(std::span<const std::string> keys);

  // For a process that ends: calls that wait for a network, and all later ones that would, fail with kCanceled.
  virtual void cancel() {}

  // For messages: where it is.
  virtual std::string describe() const = 0;
};

// kInvalid, with what is wrong.
Status check_object_key(std::string_view key);

}  // namespace helium
