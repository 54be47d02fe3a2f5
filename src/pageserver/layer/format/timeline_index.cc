#include "pageserver/layer/format/timeline_index.h"

#include <fmt/format.h>

#include <algorithm>
#include <unordered_map>

#include "common/base/crc32c.h"
#include "common/base/format_version.h"

namespace helium::layer {
namespace {

constexpr uint16_t kHasAncestor = 1;

TimelineId get_timeline_id(ByteReader& in) { return TimelineId{in.array<16>()}; }

// These values are stored in files. A new section must get a new number.
enum class Section : uint32_t {
  kGeneration = 1,
  kLayout = 2,
  kRetention = 3,
  kLeases = 4,
  kSamples = 5,
  kPromotion = 6,
  kArchive = 7 | kOptionalSection,
  kStandbyLeases = 8 | kOptionalSection,
};
constexpr uint32_t kNoLayer = UINT32_MAX;

std::unexpected<Error> corrupt_index(std::string_view what) {
  return fail(ErrorCode::kCorrupt, fmt::format("timeline index: {}", what));
}

void put_keys(ByteWriter& out, const KeyRange& keys) {
  out.raw(keys.start.view());
  out.raw(keys.end.view());
}

KeyRange get_keys(ByteReader& in) {
  const auto key_bytes = in.array<2 * kKeySize>();
  const ByteView bytes = std::as_bytes(std::span(key_bytes));
  return {Key::from_bytes(bytes.first(kKeySize)), Key::from_bytes(bytes.last(kKeySize))};
}

void put_range(ByteWriter& out, const LayerRange& range) {
  out.u32(static_cast<uint16_t>(range.kind));
  put_keys(out, range.keys);
  out.lsn(range.lsns.start());
  out.lsn(range.lsns.end());
}

Result<LayerRange> get_range(ByteReader& in) {
  const uint32_t kind = in.u32();
  const KeyRange keys = get_keys(in);
  const Lsn start = in.lsn(), end = in.lsn();
  const bool is_known_kind =
      kind == static_cast<uint16_t>(LayerKind::kImage) || kind == static_cast<uint16_t>(LayerKind::kDelta);
  if (!is_known_kind || keys.empty() || end <= start) return corrupt_index("invalid layer range");
  return LayerRange{static_cast<LayerKind>(kind), keys, LsnRange(start, end)};
}

void put_layout(ByteWriter& out, const Layout& layout, const std::vector<LayerDesc>& layers) {
  std::unordered_map<uint64_t, uint32_t> numbers;
  for (uint32_t i = 0; i < layers.size(); ++i) numbers[layers[i].identity()] = i;
  const auto put_entries = [&](const std::vector<LayoutEntry>& entries) {
    out.u32(static_cast<uint32_t>(entries.size()));
    for (const LayoutEntry& entry : entries) {
      put_range(out, entry.covers);
      out.u32(entry.layer ? numbers.at(entry.layer->identity()) : kNoLayer);
      out.u32(entry.pruned_point_count);
      out.u64(entry.weight);
    }
  };
  put_entries(layout.level0);
  for (const KeyPartition& partition : layout.partitions) {
    put_keys(out, partition.keys);
    put_entries(partition.stack);
  }
}

Status get_entries(ByteReader& in, const std::vector<LayerDesc>& layers, std::vector<LayoutEntry>& entries) {
  for (uint32_t count = in.u32(); count > 0; --count) {
    LayoutEntry& entry = entries.emplace_back();
    HELIUM_ASSIGN(entry.covers, get_range(in));
    if (const uint32_t number = in.u32(); number != kNoLayer) {
      if (number >= layers.size()) return corrupt_index("an entry refers to an unknown layer");
      entry.layer = layers[number];
    }
    entry.pruned_point_count = in.u32();
    entry.weight = in.u64();
  }
  return {};
}

void put_sections(ByteWriter& out, const TimelineIndex& index, const std::vector<LayerDesc>& layers) {
  ByteWriter content;
  const auto close = [&](Section section) {
    out.u32(static_cast<uint32_t>(section));
    out.blob(content.view());
    content = {};
  };
  const auto put_times = [&](const std::vector<LsnAndTime>& times) {
    for (const LsnAndTime& entry : times) {
      content.lsn(entry.lsn);
      content.u64(static_cast<uint64_t>(entry.time));
    }
  };
  content.u32(index.version.generation);
  close(Section::kGeneration);
  put_layout(content, index.layout, layers);
  close(Section::kLayout);
  content.lsn(index.retention.cutoff_lsn);
  for (const RetainedPoint& point : index.retention.points) {
    content.lsn(point.lsn);
    put_keys(content, point.rel_blocks);
  }
  close(Section::kRetention);
  put_times(index.leases);
  close(Section::kLeases);
  put_times(index.samples);
  close(Section::kSamples);
  if (index.inherited_lsn.is_valid()) {
    content.lsn(index.inherited_lsn);
    content.raw(index.former_ancestor.bytes.data(), 16);
    close(Section::kPromotion);
  }
  if (index.archived_lsn.is_valid()) {
    content.lsn(index.archived_lsn);
    close(Section::kArchive);
  }
  for (const auto& [name, lease] : index.standby_leases) {
    content.blob(as_bytes(name));
    put_times({lease});
  }
  if (!index.standby_leases.empty()) close(Section::kStandbyLeases);
}

Status get_section(uint32_t tag, ByteReader in, const std::vector<LayerDesc>& layers, TimelineIndex& index) {
  const auto get_times = [&](std::vector<LsnAndTime>& times) {
    while (in.remaining() > 0) times.push_back({in.lsn(), static_cast<UnixSeconds>(in.u64())});
  };
  switch (static_cast<Section>(tag)) {
    case Section::kGeneration: index.version.generation = in.u32(); break;
    case Section::kLayout:
      HELIUM_TRY(get_entries(in, layers, index.layout.level0));
      index.layout.partitions.clear();
      while (in.remaining() > 0) {
        index.layout.partitions.push_back({get_keys(in), {}});
        HELIUM_TRY(get_entries(in, layers, index.layout.partitions.back().stack));
      }
      break;
    case Section::kRetention:
      index.retention.cutoff_lsn = in.lsn();
      while (in.remaining() > 0) index.retention.points.push_back({in.lsn(), get_keys(in)});
      break;
    case Section::kLeases: get_times(index.leases); break;
    case Section::kSamples: get_times(index.samples); break;
    case Section::kPromotion:
      index.inherited_lsn = in.lsn();
      index.former_ancestor = get_timeline_id(in);
      if (index.ancestor || !index.inherited_lsn.is_valid() || index.inherited_lsn > index.start_lsn)
        return corrupt_index("invalid promotion section");
      break;
    case Section::kArchive: index.archived_lsn = in.lsn(); break;
    case Section::kStandbyLeases:
      while (in.remaining() > 0) {
        const std::string name(as_text(in.blob()));
        index.standby_leases[name] = {in.lsn(), static_cast<UnixSeconds>(in.u64())};
      }
      break;
    default:
      if ((tag & kOptionalSection) != 0) return {};
      return fail(ErrorCode::kUnsupportedVersion,
                  fmt::format("timeline index: required section {} is not supported by this release", tag));
  }
  if (!in.done()) return corrupt_index(fmt::format("section {} has the wrong size", tag));
  return {};
}

}  // namespace

Bytes encode_timeline_index(const TimelineIndex& index) {
  const std::vector<LayerDesc> layers = index.layout.layers();
  ByteWriter out;
  out.u32(kTimelineIndexMagic);
  out.u16(kTimelineIndexFormatVersion);
  out.u16(index.ancestor ? kHasAncestor : 0);
  out.u64(0);  // file_size, filled in below
  out.raw(index.timeline_id.bytes.data(), 16);
  out.lsn(index.start_lsn);
  out.lsn(index.disk_consistent_lsn);
  const TimelineIndex::Ancestor ancestor = index.ancestor.value_or(TimelineIndex::Ancestor{});
  out.raw(ancestor.id.bytes.data(), 16);
  out.lsn(ancestor.lsn);
  out.u64(index.version.sequence);
  out.u32(static_cast<uint32_t>(index.metadata.size()));
  out.u32(static_cast<uint32_t>(layers.size()));
  CHECK(out.size() == kTimelineIndexFixedSize);
  out.raw(index.metadata);
  for (const LayerDesc& layer : layers) {
    put_range(out, layer.range);
    out.u64(layer.file_size);
    out.u64(layer.id);
    out.u64(layer.weight);
  }
  put_sections(out, index, layers);
  out.patch_u32(8, static_cast<uint32_t>(out.size() + 4));
  out.u32(crc32c(out.view()));
  return out.take();
}

Result<TimelineIndex> decode_timeline_index(ByteView bytes) {
  if (bytes.size() < kTimelineIndexFixedSize + 4) {
    return fail(ErrorCode::kTruncated,
                fmt::format("timeline index: file of {} bytes is shorter than the header", bytes.size()));
  }
  ByteReader in(bytes.first(bytes.size() - 4));
  if (in.u32() != kTimelineIndexMagic) return corrupt_index("wrong magic number");
  const uint16_t format_version = in.u16();
  const uint16_t flags = in.u16();
  const uint64_t file_size = in.u64();
  if (file_size > bytes.size()) {
    return fail(ErrorCode::kTruncated,
                fmt::format("timeline index: truncated to {} of {} bytes", bytes.size(), file_size));
  }
  if (file_size != bytes.size()) return corrupt_index("unexpected bytes after the end");
  // The magic, the version, the size and the trailing checksum have the same positions in all format versions.
  if (load<uint32_t>(&bytes[bytes.size() - 4]) != crc32c(bytes.first(bytes.size() - 4))) {
    return corrupt_index("checksum mismatch");
  }
  if (format_version > kTimelineIndexFormatVersion) {
    return fail(ErrorCode::kUnsupportedVersion,
                fmt::format("timeline index: format version {} is newer than the supported version {}", format_version,
                            kTimelineIndexFormatVersion));
  }
  if (format_version == 0) return corrupt_index("invalid format version 0");
  if (format_version < kTimelineIndexFormatVersion)
    return old_format_error("the timeline index", format_version, kTimelineIndexFormatVersion);
  if ((flags & ~kHasAncestor) != 0) return corrupt_index("unknown flags");

  TimelineIndex index;
  index.timeline_id = get_timeline_id(in);
  index.start_lsn = in.lsn();
  index.disk_consistent_lsn = in.lsn();
  const TimelineIndex::Ancestor ancestor{get_timeline_id(in), in.lsn()};
  if ((flags & kHasAncestor) != 0) {
    index.ancestor = ancestor;
  } else if (ancestor != TimelineIndex::Ancestor{}) {
    return corrupt_index("ancestor is set, but its flag is not");
  }
  index.version.sequence = in.u64();
  const uint64_t metadata_size = in.u32();
  const uint64_t layer_count = in.u32();
  if (index.disk_consistent_lsn < index.start_lsn) return corrupt_index("disk_consistent_lsn is before start_lsn");
  if (index.ancestor && index.ancestor->lsn != index.start_lsn)
    return corrupt_index("start_lsn is not the branch point");
  const ByteView metadata = in.raw(metadata_size);
  index.metadata.assign(metadata.begin(), metadata.end());
  std::vector<LayerDesc> layers;
  for (uint64_t i = 0; i < layer_count; ++i) {
    LayerDesc& layer = layers.emplace_back();
    HELIUM_ASSIGN(layer.range, get_range(in));
    layer.file_size = in.u64();
    layer.id = in.u64();
    layer.weight = in.u64();
  }
  while (in.remaining() > 0) {
    const uint32_t tag = in.u32();
    const ByteView content = in.blob();
    if (!in.failed()) HELIUM_TRY(get_section(tag, ByteReader(content), layers, index));
  }
  if (!in.done()) return corrupt_index("section sizes do not add up to the file size");
  if (const Status checked = index.layout.check(index.disk_consistent_lsn); !checked)
    return corrupt_index(checked.error().message);
  if (index.layout.layers().size() != layers.size())
    return corrupt_index("a layer is listed twice or is not used by any entry");
  if (index.retention.cutoff_lsn > index.disk_consistent_lsn ||
      !std::is_sorted(index.retention.points.begin(), index.retention.points.end())) {
    return corrupt_index("invalid retention section");
  }
  return index;
}

}  // namespace helium::layer
