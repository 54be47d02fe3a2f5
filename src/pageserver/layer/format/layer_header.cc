#include "pageserver/layer/format/layer_header.h"

#include <fmt/format.h>

#include <charconv>

#include "common/base/crc32c.h"
#include "common/base/format_version.h"
#include "common/base/ids.h"

namespace helium::layer {

const char* to_string(LayerKind kind) { return kind == LayerKind::kImage ? "image" : "delta"; }

std::string layer_name(const LayerRange& range, uint64_t id) {
  const auto hex_key = [](const Key& key) {
    return hex(std::span(reinterpret_cast<const uint8_t*>(key.view().data()), kKeySize));
  };
  std::string name =
      fmt::format("{}-{}__{:016x}", hex_key(range.keys.start), hex_key(range.keys.end), range.lsns.start().bytes());
  if (range.kind == LayerKind::kDelta) name += fmt::format("-{:016x}", range.lsns.end().bytes());
  if (id != 0) name += fmt::format(".{:016x}", id);
  return name;
}

std::optional<LayerDesc> parse_layer_name(std::string_view full_name) {
  const std::string_view name = full_name.substr(0, full_name.find('.'));
  constexpr size_t kKeyDigits = 2 * kKeySize, kLsnDigits = 16, kLsnAt = 2 * kKeyDigits + 3;
  const bool is_image = name.size() == kLsnAt + kLsnDigits;
  if (!is_image && name.size() != kLsnAt + 2 * kLsnDigits + 1) return std::nullopt;
  const auto number = [](std::string_view digits, auto& value) {
    const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), value, 16);
    return error == std::errc() && end == digits.data() + digits.size();
  };
  const auto key = [&](size_t at) -> std::optional<Key> {
    Bytes bytes;
    for (size_t i = 0; i < kKeySize; ++i) {
      uint8_t byte = 0;
      if (!number(name.substr(at + 2 * i, 2), byte)) return std::nullopt;
      bytes.push_back(static_cast<std::byte>(byte));
    }
    return Key::from_bytes(bytes);
  };
  const auto start_key = key(0), end_key = key(kKeyDigits + 1);
  uint64_t start = 0, end = 0;
  if (!start_key || !end_key || !number(name.substr(kLsnAt, kLsnDigits), start)) return std::nullopt;
  if (is_image)
    end = start + 1;
  else if (!number(name.substr(kLsnAt + kLsnDigits + 1), end))
    return std::nullopt;
  if (start >= end || !(*start_key < *end_key)) return std::nullopt;
  const LayerRange range{
      is_image ? LayerKind::kImage : LayerKind::kDelta, {*start_key, *end_key}, LsnRange(Lsn(start), Lsn(end))};
  uint64_t id = 0;
  if (name != full_name && !number(full_name.substr(name.size() + 1), id)) return std::nullopt;
  if (layer_name(range, id) != full_name) return std::nullopt;
  return LayerDesc{.range = range, .id = id};
}

std::array<std::byte, kLayerHeaderSize> encode_layer_header(const LayerHeader& header) {
  ByteWriter out;
  out.u32(kLayerMagic);
  out.u16(kLayerFormatVersion);
  out.u16(static_cast<uint16_t>(header.range.kind));
  out.raw(header.range.keys.start.view());
  out.raw(header.range.keys.end.view());
  out.u32(0);
  out.lsn(header.range.lsns.start());
  out.lsn(header.range.lsns.end());
  out.u64(header.file_size);
  out.u64(header.index_offset);
  out.u32(header.index_pages);
  out.u32(header.index_levels);
  out.u64(header.filter_offset);
  out.u32(header.filter_pages);
  out.u32(header.block_count);
  out.u64(header.entry_count);
  out.u64(header.key_count);
  out.u32(0);
  out.u32(crc32c(out.view()));
  CHECK(out.size() == kLayerHeaderSize);
  std::array<std::byte, kLayerHeaderSize> bytes;
  std::memcpy(bytes.data(), out.view().data(), bytes.size());
  return bytes;
}

Result<LayerHeader> decode_layer_header(ByteView bytes) {
  if (bytes.size() < kLayerHeaderSize) {
    return fail(ErrorCode::kTruncated,
                fmt::format("layer header: truncated to {} of {} bytes", bytes.size(), kLayerHeaderSize));
  }
  bytes = bytes.first(kLayerHeaderSize);
  const auto corrupt = [](std::string_view what) {
    return fail(ErrorCode::kCorrupt, fmt::format("layer header: {}", what));
  };
  ByteReader in(bytes);
  if (in.u32() != kLayerMagic) return corrupt("wrong magic number");
  const uint16_t format_version = in.u16();
  // The header size and the position of the checksum are the same in all format versions.
  if (load<uint32_t>(&bytes[kLayerHeaderSize - 4]) != crc32c(bytes.first(kLayerHeaderSize - 4))) {
    return corrupt("checksum mismatch");
  }
  if (format_version > kLayerFormatVersion) {
    return fail(ErrorCode::kUnsupportedVersion,
                fmt::format("layer header: format version {} is newer than the supported version {}", format_version,
                            kLayerFormatVersion));
  }
  if (format_version == 0) return corrupt("invalid format version 0");
  if (format_version < kLayerFormatVersion)
    return old_format_error("the layer file", format_version, kLayerFormatVersion);

  LayerHeader header;
  const uint16_t kind = in.u16();
  header.range.keys.start = Key::from_bytes(in.raw(kKeySize));
  header.range.keys.end = Key::from_bytes(in.raw(kKeySize));
  const uint32_t required = in.u32();
  const Lsn lsn_start = in.lsn();
  const Lsn lsn_end = in.lsn();
  header.file_size = in.u64();
  header.index_offset = in.u64();
  header.index_pages = in.u32();
  header.index_levels = in.u32();
  header.filter_offset = in.u64();
  header.filter_pages = in.u32();
  header.block_count = in.u32();
  header.entry_count = in.u64();
  header.key_count = in.u64();
  if (required != 0) {
    return fail(ErrorCode::kUnsupportedVersion,
                fmt::format("layer header: required features {:#x} are not supported by this release", required));
  }

  if (kind != static_cast<uint16_t>(LayerKind::kImage) && kind != static_cast<uint16_t>(LayerKind::kDelta)) {
    return corrupt(fmt::format("unknown kind {}", kind));
  }
  header.range.kind = static_cast<LayerKind>(kind);
  if (!(header.range.keys.start < header.range.keys.end)) return corrupt("empty key range");
  if (!(lsn_start < lsn_end)) return corrupt("empty LSN range");
  header.range.lsns = LsnRange(lsn_start, lsn_end);
  if (header.range.kind == LayerKind::kImage && lsn_end != lsn_start + 1)
    return corrupt("image layer covers more than one LSN");

  constexpr uint64_t kFileSizeMax = uint64_t{1} << 48;  // prevents overflow in the sums below
  if (header.file_size > kFileSizeMax || header.index_offset > kFileSizeMax || header.filter_offset > kFileSizeMax ||
      header.index_offset < kLayerHeaderSize ||
      header.filter_offset != header.index_offset + uint64_t{header.index_pages} * kIndexPageSize ||
      header.file_size != header.filter_offset + uint64_t{header.filter_pages} * kFilterPageSize) {
    return corrupt("section sizes do not add up to the file size");
  }
  if (header.index_pages == 0 || header.index_levels == 0 || header.index_levels > header.index_pages ||
      header.index_levels > 8 || header.filter_pages == 0 || header.block_count == 0 || header.key_count == 0 ||
      header.entry_count < header.key_count) {
    return corrupt("invalid counts");
  }
  return header;
}

}  // namespace helium::layer
