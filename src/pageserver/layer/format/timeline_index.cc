#include "pageserver/layer/format/timeline_index.h"

#include <fmt/format.h>

#include <algorithm>
#include <unordered_map>

#include "common/base/crc32c.h"
#include "common/base/format_version.h"
#include "pageserver/layer/format/layout_encoding.h"

namespace helium::layer {
namespace {

constexpr uint16_t kHasAncestor = 1;
constexpr size_t kEditFilesMax = 4096;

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
  kEdits = 9,
  kOwnership = 10,
};

// The content of Section::kEdits.
struct EditList {
  std::vector<EditFile> files;
  ByteView recent;
};

void put_sections(ByteWriter& out, const TimelineIndex& index, LayerTable& layers, const EditList& edits) {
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
  layers.put_entries(content, index.layout.level0);
  for (const KeyPartition& partition : index.layout.partitions) {
    put_key_range(content, partition.keys);
    layers.put_entries(content, partition.stack);
  }
  close(Section::kLayout);
  content.lsn(index.retention.cutoff_lsn);
  for (const RetainedPoint& point : index.retention.points) {
    content.lsn(point.lsn);
    put_key_range(content, point.rel_blocks);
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
  if (index.ownership != pg::BlockOwnership{}) {
    content.u32(index.ownership.number);
    content.u32(index.ownership.striping.count);
    content.u32(index.ownership.striping.stripe_blocks);
    close(Section::kOwnership);
  }
  if (edits.files.empty()) return;
  content.blob(edits.recent);
  for (const EditFile& file : edits.files) {
    content.u64(file.id);
    content.u64(file.size);
    content.u32(file.crc);
  }
  close(Section::kEdits);
}

Status get_section(uint32_t tag, ByteReader in, const LayerTable& layers, TimelineIndex& index, EditList& edits) {
  const auto get_times = [&](std::vector<LsnAndTime>& times) {
    while (in.remaining() > 0) times.push_back({in.lsn(), static_cast<UnixSeconds>(in.u64())});
  };
  switch (static_cast<Section>(tag)) {
    case Section::kGeneration: index.version.generation = in.u32(); break;
    case Section::kLayout:
      HELIUM_TRY(layers.get_entries(in, index.layout.level0));
      index.layout.partitions = {};
      while (in.remaining() > 0) {
        KeyPartition partition{get_key_range(in), {}};
        HELIUM_TRY(layers.get_entries(in, partition.stack));
        index.layout.partitions.push_back(std::move(partition));
      }
      break;
    case Section::kRetention:
      index.retention.cutoff_lsn = in.lsn();
      while (in.remaining() > 0) index.retention.points.push_back({in.lsn(), get_key_range(in)});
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
    case Section::kOwnership: index.ownership = {in.u32(), {in.u32(), in.u32()}}; break;
    case Section::kEdits:
      edits.recent = in.blob();
      while (in.remaining() > 0) edits.files.push_back({in.u64(), in.u64(), in.u32()});
      if (edits.files.empty() || edits.files.size() > kEditFilesMax)
        return corrupt_index("invalid number of edit files");
      break;
    default:
      if ((tag & kOptionalSection) != 0) return {};
      return fail(ErrorCode::kUnsupportedVersion,
                  fmt::format("timeline index: required section {} is not supported by this release", tag));
  }
  if (!in.done()) return corrupt_index(fmt::format("section {} has the wrong size", tag));
  return {};
}

Status load_partitions(const EditList& edits, const ReadEditFiles& read_files, Layout& layout) {
  if (!layout.partitions.empty()) return corrupt_index("it has both partitions and edits");
  if (!read_files) return corrupt_index("its edit files are not available");
  HELIUM_ASSIGN(std::vector<Bytes> contents, read_files(edits.files));
  for (size_t i = 0; i < edits.files.size(); ++i) {
    const Bytes content = std::move(contents.at(i));
    if (!edits.files[i].matches(content))
      return corrupt_index(fmt::format("edit file {} is missing or damaged", edits.files[i].name()));
    HELIUM_TRY(apply_edits(content, layout.partitions));
  }
  HELIUM_TRY(apply_edits(edits.recent, layout.partitions));
  std::unordered_map<uint64_t, const LayerDesc*> layers;
  bool is_consistent = true;
  layout.for_each_entry([&](const LayoutEntry& entry) {
    if (entry.layer)
      is_consistent &= *layers.try_emplace(entry.layer->identity(), &*entry.layer).first->second == *entry.layer;
  });
  if (!is_consistent) return corrupt_index("two edits describe a layer differently");
  return {};
}

Status check_index_ownership(const TimelineIndex& index) {
  const auto& [number, striping] = index.ownership;
  if (!pg::is_valid_shard_count(striping.count) || number >= striping.count || striping.stripe_blocks == 0)
    return corrupt_index("invalid ownership section");
  uint32_t filtered_count = 1;
  index.layout.for_each_entry([&](const LayoutEntry& entry) {
    if (entry.layer) filtered_count = std::max(filtered_count, entry.layer->filtered_count);
  });
  if (filtered_count > striping.count) return corrupt_index("a layer lacks blocks that the shard owns");
  return {};
}

Bytes encode_index_file(const TimelineIndex& index, const EditList& edits) {
  LayerTable layers;
  index.layout.for_each_entry([&](const LayoutEntry& entry) {
    if (entry.layer) layers.add(*entry.layer);
  });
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
  out.u32(layers.size());
  CHECK(out.size() == kTimelineIndexFixedSize);
  out.raw(index.metadata);
  layers.put_layers(out);
  put_sections(out, index, layers, edits);
  out.patch_u32(8, static_cast<uint32_t>(out.size() + 4));
  out.u32(crc32c(out.view()));
  return out.take();
}

}  // namespace

std::string EditFile::name() const { return fmt::format("{}{:016x}", kNamePrefix, id); }
bool EditFile::matches(ByteView content) const { return content.size() == size && crc32c(content) == crc; }

Bytes encode_timeline_index(const TimelineIndex& index) { return encode_index_file(index, {}); }

IndexFiles IndexEncoder::encode(TimelineIndex index, uint64_t inline_bytes_max,
                                const std::function<uint64_t()>& random) {
  put_edit(recent_, encoded_, index.layout.partitions);
  if (!files_.empty() && recent_.size() > inline_bytes_max) {
    uint64_t total_bytes = recent_.size();
    for (const EditFile& file : files_) total_bytes += file.size;
    if (total_bytes >= 2 * files_[0].size || files_.size() == kEditFilesMax) {
      *this = {};
      put_edit(recent_, encoded_, index.layout.partitions);
    }
  }
  IndexFiles result;
  if (recent_.size() > inline_bytes_max) {
    files_.push_back({random(), recent_.size(), crc32c(recent_.view())});
    result.edit_files[files_.back().name()] = std::exchange(recent_, {}).take();
  }
  if (files_.empty())
    recent_ = {};
  else
    encoded_ = std::exchange(index.layout.partitions, {});
  result.index = encode_index_file(index, {files_, recent_.view()});
  return result;
}

Result<TimelineIndex> decode_timeline_index(ByteView bytes, const ReadEditFiles& read_files) {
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
  const uint32_t layer_count = in.u32();
  if (index.disk_consistent_lsn < index.start_lsn) return corrupt_index("disk_consistent_lsn is before start_lsn");
  if (index.ancestor && index.ancestor->lsn != index.start_lsn)
    return corrupt_index("start_lsn is not the branch point");
  const ByteView metadata = in.raw(metadata_size);
  index.metadata.assign(metadata.begin(), metadata.end());
  LayerTable layers;
  HELIUM_TRY(layers.get_layers(in, layer_count));
  EditList edits;
  while (in.remaining() > 0) {
    const uint32_t tag = in.u32();
    const ByteView content = in.blob();
    if (!in.failed()) HELIUM_TRY(get_section(tag, ByteReader(content), layers, index, edits));
  }
  if (!in.done()) return corrupt_index("section sizes do not add up to the file size");

  if (index.layout.layers().size() != layers.size())
    return corrupt_index("a layer is listed twice or is not used by any entry");
  if (!edits.files.empty()) HELIUM_TRY(load_partitions(edits, read_files, index.layout));
  if (const Status checked = index.layout.check(index.disk_consistent_lsn); !checked)
    return corrupt_index(checked.error().message);
  if (index.retention.cutoff_lsn > index.disk_consistent_lsn ||
      !std::is_sorted(index.retention.points.begin(), index.retention.points.end())) {
    return corrupt_index("invalid retention section");
  }
  HELIUM_TRY(check_index_ownership(index));
  return index;
}

}  // namespace helium::layer
