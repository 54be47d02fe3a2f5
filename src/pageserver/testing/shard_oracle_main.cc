// Compares four shards with an unsharded ingest (shard_comparison.h) over the WAL of a stock cluster.
//
// Usage: shard_oracle --wal DIR --base DIR --final DIR --pg-version N [--stripe-blocks 2]
//
// The options are those of redo_oracle, so that tests/redo_oracle/run.py can run either program. --base is a copy of
// the data directory after initdb, and --final is the data directory after a clean stop. The whole WAL is held in
// memory. The program also prints the processor time and the bytes of each shard.

#include <unistd.h>

#include "pageserver/ingest/cluster_image.h"
#include "pageserver/testing/shard_comparison.h"

namespace helium::pageserver {
namespace {

namespace fs = std::filesystem;
using Arguments = std::map<std::string, std::string>;

Status import_root(const fs::path& data_dir, const fs::path& dir) {
  HELIUM_ASSIGN(const ClusterImage image, ClusterImage::open(data_dir));
  HELIUM_ASSIGN(const auto store,
                layer::TimelineStore::create(dir, {TimelineId{{1}}, image.end_lsn(), nullptr, {}, {}}));
  ImageProgress progress;
  return image.import_into(*store, progress);
}

Result<Bytes> read_segments(const fs::path& dir, Lsn first, Lsn last) {
  Bytes wal;
  wal.reserve(last - first + 2 * pg::kWalSegmentSize);
  for (uint64_t number = pg::wal_segment_number(first); number <= pg::wal_segment_number(last) + 1; ++number) {
    const Result<Bytes> segment = real_disk()->read_all(dir / pg::wal_segment_name(1, number));
    if (segment) wal.insert(wal.end(), segment->begin(), segment->end());
    if (!segment && number <= pg::wal_segment_number(last)) return fail(segment.error());
  }
  return wal;
}

Status compare_shards(Arguments& arguments, const fs::path& dir) {
  HELIUM_TRY(import_root(arguments["--base"], dir / "root"));
  ShardComparison comparison(dir, std::atoi(arguments["--stripe-blocks"].c_str()),
                             TimelineOptions().checkpoint_distance_bytes);
  HELIUM_TRY(comparison.start(dir / "root"));
  HELIUM_TRY(comparison.split(4));
  HELIUM_TRY(comparison.compact());
  HELIUM_ASSIGN(const Bytes control_bytes, real_disk()->read_all(arguments["--final"] + "/global/pg_control"));
  HELIUM_ASSIGN(const auto control,
                pg::ControlFile::parse(control_bytes, std::atoi(arguments["--pg-version"].c_str())));
  const Lsn first = comparison.lsn(), last = control.checkpoint_lsn() + 1;
  HELIUM_ASSIGN(const Bytes wal, read_segments(arguments["--wal"], first, last));

  constexpr uint64_t kParts = 8;
  std::vector<Lsn> part_ends;
  for (uint64_t part = 1; part <= kParts; ++part) {
    HELIUM_TRY(comparison.ingest_wal(wal, Lsn(first.bytes() - pg::wal_segment_offset(first)),
                                     first + (last - first) * part / kParts));
    part_ends.push_back(comparison.lsn());
    fmt::print(stderr, "ingested {} of {} MB\n", (comparison.lsn() - first) >> 20, (last - first) >> 20);
  }
  HELIUM_TRY(comparison.compact());
  for (const Lsn lsn : part_ends) HELIUM_TRY(comparison.compare_all(lsn));

  const auto print_cost = [](const std::string& name, const ShardComparison::Member& member) {
    fmt::print("{}: {:.2f} s of processor time, {} kB of layers\n", name, member.cpu_seconds,
               member.timeline->store()->stats().layer_file_bytes >> 10);
  };
  print_cost("unsharded", comparison.whole);
  for (size_t i = 0; i < comparison.shards.size(); ++i) print_cost(fmt::format("shard {}", i), comparison.shards[i]);
  fmt::print("{} pages are equal\n", comparison.equal_pages);
  if (comparison.unreadable_pages == 0) return {};
  return fail(ErrorCode::kRedo,
              fmt::format("{} pages cannot be read even without shards", comparison.unreadable_pages));
}

}  // namespace
}  // namespace helium::pageserver

int main(int argc, char** argv) {
  using namespace helium::pageserver;
  Arguments arguments{{"--stripe-blocks", "2"}};
  for (int i = 1; i + 1 < argc; i += 2) arguments[argv[i]] = argv[i + 1];
  if (arguments.size() != 5) {
    fmt::print(stderr, "usage: shard_oracle --wal DIR --base DIR --final DIR --pg-version N [--stripe-blocks 2]\n");
    return 2;
  }
  const fs::path dir = fs::temp_directory_path() / fmt::format("shard_oracle_{}", getpid());
  fs::create_directory(dir);
  const helium::Status compared = compare_shards(arguments, dir);
  fs::remove_all(dir);
  if (!compared) fmt::print(stderr, "error: {}\n", compared.error().full_text());
  return compared ? 0 : 1;
}
