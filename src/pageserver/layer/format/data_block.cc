#include "pageserver/layer/format/data_block.h"

#include <fmt/format.h>
#include <lz4.h>
#include <zstd.h>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "pageserver/layer/format/count_while.h"

namespace helium::layer {
namespace {

std::unexpected<Error> corrupt_block(std::string_view what) {
  return fail(ErrorCode::kCorrupt, fmt::format("data block: {}", what));
}

uint32_t block_checksum(uint64_t file_offset, ByteView header, ByteView payload) {
  return Crc32c().add(&file_offset, sizeof(file_offset)).add(header.first(12)).add(payload).value();
}

bool is_value_kind(uint8_t kind) {
  return kind >= static_cast<uint8_t>(ValueKind::kImage) && kind <= static_cast<uint8_t>(ValueKind::kData);
}

// Compresses `raw` into `to` and returns the compressed size, or 0 if the result does not fit.
size_t compress_block(BlockCodec codec, ByteView raw, MutableByteView to) {
  if (codec == BlockCodec::kNone) return 0;
  if (codec == BlockCodec::kLz4) {
    return static_cast<size_t>(LZ4_compress_default(reinterpret_cast<const char*>(raw.data()),
                                                    reinterpret_cast<char*>(to.data()), static_cast<int>(raw.size()),
                                                    static_cast<int>(to.size())));
  }
  thread_local const std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> context(ZSTD_createCCtx(), ZSTD_freeCCtx);
  const size_t size = ZSTD_compressCCtx(context.get(), to.data(), to.size(), raw.data(), raw.size(), 1);
  return ZSTD_isError(size) ? 0 : size;
}

Result<Bytes> unpack_zstd(ByteView payload, uint32_t raw_size) {
  // zstd output takes at least 4 bytes for each 128 kB of input, so a higher ratio means that raw_size is damaged.
  if (raw_size / 32768 > payload.size()) return corrupt_block("invalid compression ratio");
  thread_local const std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context(ZSTD_createDCtx(), ZSTD_freeDCtx);
  Bytes raw(raw_size);
  if (ZSTD_decompressDCtx(context.get(), raw.data(), raw.size(), payload.data(), payload.size()) != raw_size) {
    return corrupt_block("decompression failed");
  }
  return raw;
}

}  // namespace

size_t seal_block(ByteView raw, uint64_t file_offset, BlockCodec codec, MutableByteView buffer) {
  CHECK(raw.size() <= kRawBlockSizeMax && buffer.size() >= kBlockHeaderSize + raw.size());
  size_t stored_size = compress_block(codec, raw, buffer.subspan(kBlockHeaderSize, raw.size() - raw.size() / 16));
  if (stored_size == 0) {
    codec = BlockCodec::kNone;
    stored_size = raw.size();
    std::memcpy(buffer.data() + kBlockHeaderSize, raw.data(), raw.size());
  }
  const MutableByteView sealed = buffer.first(kBlockHeaderSize + stored_size);
  store(&sealed[0], static_cast<uint32_t>(stored_size));
  store(&sealed[4], static_cast<uint32_t>(raw.size()));
  store(&sealed[8], static_cast<uint32_t>(codec));
  store(&sealed[12], block_checksum(file_offset, sealed, sealed.subspan(kBlockHeaderSize)));
  return sealed.size();
}

Result<Bytes> unseal_block(ByteView sealed, uint64_t file_offset) {
  if (sealed.size() < kBlockHeaderSize) return fail(ErrorCode::kTruncated, "data block: header is truncated");
  const auto stored_size = load<uint32_t>(&sealed[0]);
  const auto raw_size = load<uint32_t>(&sealed[4]);
  const auto codec = load<uint32_t>(&sealed[8]);
  const ByteView payload = sealed.subspan(kBlockHeaderSize);
  if (payload.size() < stored_size) return fail(ErrorCode::kTruncated, "data block: payload is truncated");
  if (payload.size() != stored_size) return corrupt_block("size does not match the index");
  if (load<uint32_t>(&sealed[12]) != block_checksum(file_offset, sealed, payload))
    return corrupt_block("checksum mismatch");
  if (raw_size > kRawBlockSizeMax) return corrupt_block("invalid size");

  if (codec == static_cast<uint32_t>(BlockCodec::kNone)) {
    if (raw_size != stored_size) return corrupt_block("stored size and raw size of an uncompressed block differ");
    return Bytes(payload.begin(), payload.end());
  }
  if (codec == static_cast<uint32_t>(BlockCodec::kZstd)) return unpack_zstd(payload, raw_size);
  if (codec != static_cast<uint32_t>(BlockCodec::kLz4)) return corrupt_block(fmt::format("unknown codec {}", codec));
  // LZ4 compresses by at most 255:1, so a higher ratio means that raw_size is damaged.
  if (raw_size / 255 > stored_size) return corrupt_block("invalid compression ratio");
  Bytes raw(raw_size);
  const int decompressed_size =
      LZ4_decompress_safe(reinterpret_cast<const char*>(payload.data()), reinterpret_cast<char*>(raw.data()),
                          static_cast<int>(stored_size), static_cast<int>(raw_size));
  if (decompressed_size < 0 || static_cast<uint32_t>(decompressed_size) != raw_size)
    return corrupt_block("decompression failed");
  return raw;
}

void DataBlockBuilder::append_entry_header(const Position& position, ValueKind kind, uint8_t flags,
                                           uint32_t value_size) {
  offsets_.push_back(static_cast<uint32_t>(size_));
  std::byte* header = extend(kEntryHeaderSize);
  store(&header[0], position.key);
  store(&header[kKeySize], position.lsn.bytes());
  store(&header[26], kind);
  store(&header[27], flags);
  store(&header[28], value_size);
}

uint32_t DataBlockBuilder::add(const Position& position, ValueKind kind, bool will_init, ByteView value) {
  CHECK(value.size() <= kValueSizeMax);
  append_entry_header(position, kind, will_init ? kEntryWillInit : 0, static_cast<uint32_t>(value.size()));
  const auto value_offset = static_cast<uint32_t>(size_);
  append(value);
  return value_offset;
}

void DataBlockBuilder::add_reference(const Position& position, ValueKind kind, bool will_init, uint32_t value_size,
                                     const ValueRef& to) {
  append_entry_header(position, kind, static_cast<uint8_t>((will_init ? kEntryWillInit : 0) | kEntryReference),
                      value_size);
  std::array<std::byte, kReferenceSize> reference;
  store<uint64_t>(&reference[0], to.block.offset);
  store<uint32_t>(&reference[8], to.block.size);
  store<uint32_t>(&reference[12], to.value_offset);
  append(reference);
}

std::byte* DataBlockBuilder::extend(size_t size) {
  if (size_ + size > buffer_.size()) buffer_.resize(size_ + size_ / 2 + size);
  return buffer_.data() + std::exchange(size_, size_ + size);
}

void DataBlockBuilder::append(ByteView bytes) {
  if (!bytes.empty()) std::memcpy(extend(bytes.size()), bytes.data(), bytes.size());
}

ByteView DataBlockBuilder::finish() {
  append(std::as_bytes(std::span(offsets_)));
  store(buffer_.data(), static_cast<uint32_t>(offsets_.size()));
  offsets_.clear();
  return {buffer_.data(), std::exchange(size_, sizeof(uint32_t))};
}

Status DataBlock::validate(ByteView raw, uint64_t file_offset) {
  if (raw.size() < sizeof(uint32_t)) return corrupt_block("entry count is missing");
  const uint64_t count = load<uint32_t>(raw.data());
  if (count == 0) return corrupt_block("block has no entries");
  if (sizeof(uint32_t) + count * (kEntryHeaderSize + sizeof(uint32_t)) > raw.size())
    return corrupt_block("invalid entry count");

  const uint64_t entries_end = raw.size() - count * sizeof(uint32_t);
  const DataBlock block(raw);
  uint64_t expected_offset = sizeof(uint32_t);
  Position previous;
  for (size_t i = 0; i < count; ++i) {
    const uint64_t offset = block.entry_offset(i);
    if (offset != expected_offset || offset + kEntryHeaderSize > entries_end)
      return corrupt_block("entries are not contiguous");
    const std::byte* header = raw.data() + offset;
    const auto kind = static_cast<uint8_t>(header[26]);
    const auto flags = static_cast<uint8_t>(header[27]);
    const auto value_size = load<uint32_t>(header + 28);
    if (!is_value_kind(kind)) return corrupt_block(fmt::format("unknown value kind {}", kind));
    if ((flags & ~(kEntryWillInit | kEntryReference)) != 0) return corrupt_block("unknown flags");
    if (value_size > kValueSizeMax) return corrupt_block("invalid value size");
    if (static_cast<ValueKind>(kind) != ValueKind::kRecord && (flags & kEntryWillInit) == 0) {
      return corrupt_block("a value that is not a WAL record lacks the will_init flag");
    }
    const Position position = block.position(i);
    if (i > 0 && !(previous < position)) return corrupt_block("entries are not sorted");
    previous = position;
    const bool reference = (flags & kEntryReference) != 0;
    expected_offset = offset + kEntryHeaderSize + (reference ? kReferenceSize : value_size);
    if (expected_offset > entries_end) return corrupt_block("a value extends past the end of the block");
    if (reference) {
      const EntryView entry = block.entry(i);
      const bool same_block = entry.reference->block.offset == file_offset && entry.reference->block.size == 0;
      const bool earlier_block = entry.reference->block.offset < file_offset && entry.reference->block.size != 0;
      if (!same_block && !earlier_block)
        return corrupt_block("a value reference points to neither this block nor an earlier one");
    }
  }
  if (expected_offset != entries_end) return corrupt_block("unexpected bytes between the entries and the offset array");
  return {};
}

Position DataBlock::position(size_t i) const {
  const std::byte* header = raw_.data() + entry_offset(i);
  return {load<Key>(header), Lsn(load<uint64_t>(header + kKeySize))};
}

EntryView DataBlock::entry(size_t i) const {
  const uint32_t offset = entry_offset(i);
  const std::byte* header = raw_.data() + offset;
  EntryView entry;
  entry.position = position(i);
  entry.kind = static_cast<ValueKind>(header[26]);
  const auto flags = static_cast<uint8_t>(header[27]);
  entry.will_init = (flags & kEntryWillInit) != 0;
  entry.value_size = load<uint32_t>(header + 28);
  const std::byte* body = header + kEntryHeaderSize;
  if ((flags & kEntryReference) != 0) {
    entry.reference = ValueRef{{load<uint64_t>(body), load<uint32_t>(body + 8)}, load<uint32_t>(body + 12)};
  } else {
    entry.value = ByteView(body, entry.value_size);
    entry.value_offset = offset + kEntryHeaderSize;
  }
  return entry;
}

size_t DataBlock::upper_bound(const Position& target_position) const {
  return count_while(count_, [&](size_t i) { return position(i) <= target_position; });
}

size_t DataBlock::lower_bound(const Position& target_position) const {
  const size_t above = upper_bound(target_position);
  return above > 0 && position(above - 1) == target_position ? above - 1 : above;
}

Result<ByteView> DataBlock::value_at(uint32_t value_offset, uint32_t value_size) const {
  const auto value_begin = [this](size_t i) { return uint64_t{entry_offset(i)} + kEntryHeaderSize; };
  const size_t i = count_while(count_, [&](size_t at) { return value_begin(at) < value_offset; });
  if (i == count_ || value_begin(i) != value_offset) {
    return corrupt_block("a value reference does not point to an entry");
  }
  const EntryView target = entry(i);
  if (target.reference || target.value_size != value_size)
    return corrupt_block("a value reference does not match the entry that it points to");
  return target.value;
}

}  // namespace helium::layer
