// layer_dump prints the contents of a layer file or of a timeline's index.

#include <fmt/format.h>

#include "pageserver/layer/files/layer_file.h"
#include "pageserver/layer/testing/memory_disk.h"
#include "pageserver/layer/format/timeline_index.h"
#include "common/base/text/program_options.h"

using namespace helium;
using namespace helium::layer;

namespace {

void print_range(const LayerRange& range) {
  fmt::print("kind           {}\nkeys           from {}\n               to   {} (exclusive)\n", to_string(range.kind),
             to_string(range.keys.start), to_string(range.keys.end));
  fmt::print("lsns           from {} to {} (exclusive)\n", to_string(range.lsns.start()), to_string(range.lsns.end()));
}

Status dump_index(const std::filesystem::path& path, ByteView bytes) {
  // The edit files are next to the index on a pageserver's disk, and next to the layers in an object store.
  const auto read_files = [dir = std::filesystem::absolute(path).parent_path()](std::span<const EditFile> files) {
    std::vector<Bytes> contents;
    for (const EditFile& file : files) {
      fmt::print("edit file {}, {} bytes\n", file.name(), file.size);
      const bool is_local = real_disk()->exists(dir / file.name());
      contents.push_back(real_disk()
                             ->read_all((is_local ? dir : dir / "../../layers" / dir.filename()) / file.name())
                             .value_or(Bytes()));
    }
    return contents;
  };
  HELIUM_ASSIGN(const TimelineIndex index, decode_timeline_index(bytes, read_files));
  fmt::print("timeline {}\nstart_lsn {}\ndisk_consistent_lsn {}\n", to_string(index.timeline_id),
             to_string(index.start_lsn), to_string(index.disk_consistent_lsn));
  if (index.ancestor) fmt::print("ancestor {} at {}\n", to_string(index.ancestor->id), to_string(index.ancestor->lsn));
  if (index.inherited_lsn.is_valid())
    fmt::print("promoted, with inherited history from {}\n", to_string(index.inherited_lsn));
  if (index.former_ancestor.is_valid())
    fmt::print("unfinished promotion, former ancestor {}\n", to_string(index.former_ancestor));
  if (index.is_archived()) fmt::print("archived\n");
  fmt::print("generation {}\nsequence {}\nmetadata {} bytes\ngc_cutoff_lsn {}\n", index.version.generation,
             index.version.sequence, index.metadata.size(), to_string(index.retention.cutoff_lsn));
  for (const RetainedPoint& point : index.retention.points) {
    fmt::print("retained {}{}\n", to_string(point.lsn),
               point.rel_blocks == KeyRange::all() ? "" : ", the source of a copied database");
  }
  for (const LsnAndTime& lease : index.leases) fmt::print("lease {} until {}\n", to_string(lease.lsn), lease.time);
  const std::vector<LayerDesc> layers = index.layout.layers();
  fmt::print("layers {}\n", layers.size());
  for (const LayerDesc& layer : layers)
    fmt::print("  {:5} {:>12} bytes  {}\n", to_string(layer.range.kind), layer.file_size, layer_name(layer));
  const auto print_stack = [](const std::string& title, const std::vector<LayoutEntry>& stack) {
    fmt::print("{}\n", title);
    for (auto entry = stack.rbegin(); entry != stack.rend(); ++entry) {
      fmt::print("  {:5} up to {:>12}, weight {:>10}, {}\n", to_string(entry->covers.kind),
                 to_string(entry->covers.last_lsn()), entry->weight,
                 entry->layer ? fmt::format("of layer {:016x}", entry->layer->identity()) : "no live keys");
    }
  };
  print_stack("level 0", index.layout.level0);
  for (const KeyPartition& column : index.layout.partitions)
    print_stack("key partition from " + to_string(column.keys.start), column.stack);
  return {};
}

struct Totals {
  uint64_t versions = 0;
  uint64_t bytes = 0;
  uint64_t references = 0;
};

Status dump_layer(const std::filesystem::path& path, ByteView bytes, bool entries) {
  HELIUM_ASSIGN(const LayerHeader header, decode_layer_header(bytes));
  print_range(header.range);
  fmt::print("file           {} bytes: {} data blocks, {} index pages in {} levels, {} filter pages\n",
             header.file_size, header.block_count, header.index_pages, header.index_levels, header.filter_pages);
  fmt::print("content        {} versions of {} keys\n", header.entry_count, header.key_count);

  const auto file = std::make_shared<LayerFile>(std::make_shared<MemoryDisk>(Bytes(bytes.begin(), bytes.end())),
                                                std::make_shared<BlockCache>(64 << 20), path.parent_path(),
                                                LayerDesc{header.range, header.file_size});
  HELIUM_TRY(file->verify());
  std::map<ValueKind, Totals> totals;
  LayerCursor cursor(file);
  HELIUM_TRY(cursor.seek({Key(), Lsn()}));
  while (cursor.valid()) {
    const EntryView& entry = cursor.entry();
    Totals& total = totals[entry.kind];
    ++total.versions;
    (entry.reference ? total.references : total.bytes) += entry.reference ? 1 : entry.value_size;
    if (entries) {
      fmt::print("{:<44} {:>12} {:<9}{} {:>8} bytes{}\n", to_string(entry.position.key), to_string(entry.position.lsn),
                 to_string(entry.kind), entry.will_init ? " init" : "     ", entry.value_size,
                 entry.reference ? " (shared)" : "");
    }
    HELIUM_TRY(cursor.next());
  }
  for (const auto& [kind, total] : totals) {
    fmt::print("{:<14} {} versions, {} bytes, {} of them shared copies\n", to_string(kind), total.versions, total.bytes,
               total.references);
  }
  fmt::print("verified       every checksum, order and reference\n");
  return {};
}

Status dump(const std::filesystem::path& path, bool entries) {
  HELIUM_ASSIGN(const Bytes bytes, real_disk()->read_all(path));
  if (bytes.size() >= 4 && load<uint32_t>(bytes.data()) == kTimelineIndexMagic) return dump_index(path, bytes);
  return dump_layer(path, bytes, entries);
}

}  // namespace

int main(int argc, char** argv) {
  ProgramOptions app{"Print and verify the contents of layer files and timeline index files."};
  app.add_version("layer_dump " HELIUM_VERSION);
  std::vector<std::string> paths;
  bool entries = false;
  app.add_option("file", paths, "Layer files or index files to print.").required();
  app.add_flag("-e,--entries", entries, "Also list the key, LSN, kind and size of every version.");
  app.parse_or_exit(argc, argv);
  for (const std::string& path : paths) {
    if (paths.size() > 1) fmt::print("{}:\n", path);
    if (const Status done = dump(path, entries); !done) {
      fmt::print(stderr, "layer_dump: {}: {}\n", path, done.error().full_text());
      return 1;
    }
  }
  return 0;
}
