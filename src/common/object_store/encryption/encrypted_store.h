// EncryptedStore encrypts and authenticates the content of another store's objects (docs/formats/encrypted_object.md).
//
// Callers see the content and its size, and do not see the objects under kDataKeyPrefix and moves/. Reading an object
// that was changed, truncated, renamed or not encrypted gives kCorrupt, or kTruncated for a range that is gone. A
// problem with a key gives kUnavailable. Each put and copy uses the data key that is current when it begins. No file is
// shared through a hard link. Thread safe.

#pragma once

#include "common/object_store/encryption/data_keys.h"

namespace helium {

// Returns the part of an object's name that its encryption authenticates. That is the whole name, except for a layer,
// which splits and promotions copy inside the store.
std::string binding_of(std::string_view name);

class EncryptedStore final : public ObjectStore {
 public:
  // A put or copy that takes longer than this is repeated if the key was rotated meanwhile.
  static constexpr std::chrono::minutes kSlowPut{10};

  EncryptedStore(std::shared_ptr<ObjectStore> store, WrappingKeySource source, std::chrono::minutes slow_put = kSlowPut)
      : store_(std::move(store)), keys_(store_, std::move(source)), slow_put_(slow_put) {}

  Status put(std::string_view name, ByteView content, PutMode mode) override;
  // Returns kCorrupt if `read` gives different bytes for the same range.
  Status put_from(std::string_view name, uint64_t size, const ContentReader& read) override;
  // The data passes through this process if the bindings differ, or if `from` does not have the current key.
  Status copy(std::string_view from, std::string_view to) override;
  Result<Bytes> get(std::string_view name) override;
  Status get_range(std::string_view name, uint64_t offset, MutableByteView to) override;
  Result<uint64_t> size(std::string_view name) override;
  Result<std::vector<ObjectInfo>> list(std::string_view prefix) override;
  Result<std::vector<ObjectInfo>> list_after(std::string_view prefix, std::string_view after, size_t limit) override;
  Status remove(std::string_view name) override { return store_->remove(name); }
  Status remove_many(std::span<const std::string> names) override { return store_->remove_many(names); }
  void cancel() override { store_->cancel(); }
  std::string describe() const override { return store_->describe(); }

  DataKeys& keys() { return keys_; }
  // Returns the id of the data key that an object uses.
  Result<uint64_t> key_id_of(std::string_view name);
  // Encrypts an object again in place, with the current key. To the object's writer, this is a put that arrives late.
  Status rewrite(std::string_view name) { return copy_content(name, name); }

 private:
  Status write_with_current_key(std::string_view name, const std::function<Status(const DataKey&)>& write);
  Status put_frames(const DataKey& key, std::string_view name, uint64_t size, const ContentReader& read);
  Result<DataKey> key_of_frames(std::string_view name, ByteView frames);
  Status copy_content(std::string_view from, std::string_view to);

  const std::shared_ptr<ObjectStore> store_;
  DataKeys keys_;
  const std::chrono::minutes slow_put_;
};

// Returns `store` itself if `key_file` is empty, and otherwise an EncryptedStore on top of it.
std::shared_ptr<ObjectStore> with_encryption(std::shared_ptr<ObjectStore> store, const std::string& key_file);

// Returns true if a store that was opened without a key has data keys or encrypted markers. Whoever can write to the
// store controls the result.
Result<bool> seems_encrypted(ObjectStore& store);

}  // namespace helium
