#include "common/object_store/encryption/encrypted_store.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace helium {
namespace {

constexpr uint64_t kRecryptionBufferBytes = 64 * kFrameContentBytes;

template <typename T>
Result<T> naming_object(std::string_view name, Result<T> result) {
  if (!result) return fail(std::move(result).error().context(fmt::format("decrypt '{}'", name)));
  return result;
}

// Returns a reader of content that `load` produces in blocks of `block_bytes`. It holds the last block.
ObjectStore::ContentReader block_reader(uint64_t size, uint64_t block_bytes, ObjectStore::ContentReader load) {
  return [=, block = Bytes(), loaded = UINT64_MAX](uint64_t offset, MutableByteView to) mutable -> Status {
    while (!to.empty()) {
      const uint64_t start = offset / block_bytes * block_bytes;
      if (loaded != start) {
        loaded = UINT64_MAX;
        block.resize(std::min(block_bytes, size - start));
        HELIUM_TRY(load(start, block));
        loaded = start;
      }
      const size_t count = std::min<size_t>(to.size(), start + block.size() - offset);
      std::memcpy(to.data(), &block.at(offset - start), count);
      offset += count;
      to = to.subspan(count);
    }
    return {};
  };
}

std::vector<ObjectInfo> visible_objects(std::vector<ObjectInfo> objects) {
  std::erase_if(objects, [](const ObjectInfo& object) {
    return object.key.starts_with(kDataKeyPrefix) || object.key.starts_with("moves/");
  });
  for (ObjectInfo& object : objects) object.size = decrypted_size(object.size);
  return objects;
}

}  // namespace

// A layer's file name is "KEYS__LSNS.ID". A promotion changes the last 8 of the id's 16 digits.
std::string binding_of(std::string_view name) {
  const std::string_view file = name.substr(name.rfind('/') + 1);
  const bool is_layer = name.starts_with("tenants/") && name.contains("/layers/") && file.contains("__") &&
                        file.contains('.') && file.size() - file.find('.') == 17;
  return is_layer ? fmt::format("layer {} {}", key_owner_of(name), file.substr(0, file.size() - 8)) : std::string(name);
}

// The system clock also counts the time for which a machine was suspended.
Status EncryptedStore::write_with_current_key(std::string_view name,
                                              const std::function<Status(const DataKey&)>& write) {
  HELIUM_TRY(check_object_key(name));
  for (std::optional<uint64_t> used_id;;) {
    const auto began_at = std::chrono::system_clock::now();
    HELIUM_ASSIGN(const DataKey key, keys_.current(key_owner_of(name)));
    if (std::exchange(used_id, key.id) == key.id) return {};
    const Status written = write(key);
    if (std::chrono::system_clock::now() - began_at < slow_put_) return written;
    // Even a write that has failed may have taken effect, after the retirement of its key.
    HELIUM_TRY(keys_.put_back(key_owner_of(name), key));
    HELIUM_TRY(written);
  }
}

Result<DataKey> EncryptedStore::key_of_frames(std::string_view name, ByteView frames) {
  HELIUM_ASSIGN(const uint64_t id, naming_object(name, frame_key_id(binding_of(name), frames)));
  return naming_object(name, keys_.find(key_owner_of(name), id));
}

Result<uint64_t> EncryptedStore::key_id_of(std::string_view name) {
  std::array<std::byte, kFrameHeaderBytes> header;
  HELIUM_TRY(store_->get_range(name, 0, header));
  return naming_object(name, frame_key_id(binding_of(name), header));
}

Status EncryptedStore::put(std::string_view name, ByteView content, PutMode mode) {
  return write_with_current_key(name, [&](const DataKey& key) {
    return store_->put(name, encrypt_object(key, binding_of(name), content), std::exchange(mode, PutMode::kReplace));
  });
}

Status EncryptedStore::put_from(std::string_view name, uint64_t size, const ContentReader& read) {
  return write_with_current_key(name, [&](const DataKey& key) { return put_frames(key, name, size, read); });
}

Status EncryptedStore::put_frames(const DataKey& key, std::string_view name, uint64_t size, const ContentReader& read) {
  FrameCipher cipher(key, binding_of(name));
  using Tag = std::array<std::byte, kFrameTagBytes>;
  std::vector<std::optional<Tag>> tags(size / kFrameContentBytes + 1);
  const auto make_frame = [&](uint64_t offset, MutableByteView frame) -> Status {
    const uint64_t number = offset / kFullFrameBytes;
    const MutableByteView content = frame.subspan(kFrameHeaderBytes, frame.size() - kFrameOverheadBytes);
    if (!content.empty()) HELIUM_TRY(read(number * kFrameContentBytes, content));
    cipher.encrypt(number, content, frame);
    // Sending two versions of a frame would reuse its nonce.
    const Tag tag = load<Tag>(frame.last(kFrameTagBytes).data());
    if (tags[number].value_or(tag) != tag) return fail(ErrorCode::kCorrupt, "the content changed during the upload");
    tags[number] = tag;
    return {};
  };
  return store_->put_from(name, encrypted_size(size), block_reader(encrypted_size(size), kFullFrameBytes, make_frame));
}

Status EncryptedStore::copy(std::string_view from, std::string_view to) {
  if (binding_of(from) != binding_of(to)) return copy_content(from, to);
  HELIUM_ASSIGN(const uint64_t id, key_id_of(from));
  // A copy with an old key could escape the scan that precedes the retirement of that key.
  return write_with_current_key(to, [&](const DataKey& key) {
    return data_key_version(id) == data_key_version(key.id) ? store_->copy(from, to) : copy_content(from, to);
  });
}

Status EncryptedStore::copy_content(std::string_view from, std::string_view to) {
  HELIUM_ASSIGN(const uint64_t bytes, size(from));
  if (bytes <= kRecryptionBufferBytes) {
    HELIUM_ASSIGN(const Bytes content, get(from));
    return put(to, content, PutMode::kReplace);
  }
  // The size is authentic only if the last frame is. Otherwise a truncated object would get a valid copy.
  HELIUM_TRY(get_range(from, bytes, {}));
  return put_from(to, bytes, block_reader(bytes, kRecryptionBufferBytes, [&](uint64_t offset, MutableByteView block) {
                    return get_range(from, offset, block);
                  }));
}

Result<Bytes> EncryptedStore::get(std::string_view name) {
  HELIUM_ASSIGN(const Bytes object, store_->get(name));
  HELIUM_ASSIGN(const DataKey key, key_of_frames(name, object));
  return naming_object(name, decrypt_object(key, binding_of(name), object));
}

Status EncryptedStore::get_range(std::string_view name, uint64_t offset, MutableByteView to) {
  offset = std::min(offset, uint64_t{1} << 60);  // No object is that large, and the following cannot overflow.
  const uint64_t first = offset / kFrameContentBytes;
  const uint64_t last = to.empty() ? first : (offset + to.size() - 1) / kFrameContentBytes;
  const size_t wanted = (last - first + 1) * kFullFrameBytes;
  const auto buffer = std::make_unique_for_overwrite<std::byte[]>(wanted);
  HELIUM_ASSIGN(const size_t count, store_->get_up_to(name, first * kFullFrameBytes, {buffer.get(), wanted}));
  const ByteView frames(buffer.get(), count);
  HELIUM_ASSIGN(const DataKey key, key_of_frames(name, frames));
  return naming_object(
      name, FrameCipher(key, binding_of(name), frames).decrypt(first, frames, offset % kFrameContentBytes, to));
}

Result<uint64_t> EncryptedStore::size(std::string_view name) {
  HELIUM_ASSIGN(const uint64_t stored, store_->size(name));
  return decrypted_size(stored);
}

Result<std::vector<ObjectInfo>> EncryptedStore::list(std::string_view prefix) {
  HELIUM_ASSIGN(std::vector<ObjectInfo> objects, store_->list(prefix));
  return visible_objects(std::move(objects));
}

Result<std::vector<ObjectInfo>> EncryptedStore::list_after(std::string_view prefix, std::string_view after,
                                                           size_t limit) {
  std::vector<ObjectInfo> objects;
  for (std::string position(after); objects.size() < limit;) {
    const size_t wanted = limit - objects.size();
    HELIUM_ASSIGN(std::vector<ObjectInfo> page, store_->list_after(prefix, position, wanted));
    const bool is_last = page.size() < wanted;
    // The letter z sorts after all owners of keys.
    if (!is_last) position = page.back().key;
    if (position.starts_with(kDataKeyPrefix)) position = std::max(position, std::string(kDataKeyPrefix) + "z");
    for (ObjectInfo& object : visible_objects(std::move(page))) objects.push_back(std::move(object));
    if (is_last) break;
  }
  return objects;
}

std::shared_ptr<ObjectStore> with_encryption(std::shared_ptr<ObjectStore> store, const std::string& key_file) {
  if (key_file.empty()) return store;
  return std::make_shared<EncryptedStore>(std::move(store), wrapping_keys_in(key_file));
}

Result<bool> seems_encrypted(ObjectStore& store) {
  HELIUM_ASSIGN(const auto keys, store.list_after(fmt::format("{}{}/", kDataKeyPrefix, kClusterKeyOwner), "", 1));
  if (!keys.empty()) return true;
  HELIUM_ASSIGN(const auto markers, store.list_after("markers/", "", 1));
  const Result<Bytes> marker = markers.empty() ? Bytes() : store.get(markers[0].key);
  if (!marker && marker.error().code != ErrorCode::kNotFound && marker.error().code != ErrorCode::kCorrupt)
    return fail(marker.error());
  return marker && as_text(*marker).starts_with(kFrameMagic);
}

}  // namespace helium
