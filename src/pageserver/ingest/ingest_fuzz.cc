// Goal: no WAL that a compute can write crashes or stalls the pageserver, and a rejected record has no effect.
// Method: for each input, a new timeline ingests recorded records with some bytes changed, and then builds a bootstrap.
// Creating a timeline costs as much as hundreds of records, so the input only seeds the choice of records and changes.

#include <stdlib.h>

#include <random>

#include "common/base/log.h"
#include "pageserver/read/bootstrap.h"
#include "pageserver/testing/hand_made.h"
#include "common/redo/oracle/oracle.h"
#include "common/redo/testing/recorded_wal.h"

using namespace helium;
using namespace helium::pageserver;

namespace {

constexpr size_t kXidOffset = 4, kPrevLsnOffset = 8;

// Returns a few recorded records of each type, plus handmade records of types that the workload does not produce.
std::vector<Bytes> sample_records() {
  std::vector<Bytes> samples;
  std::map<std::string, int> seen;
  redo::OracleOptions options;
  options.pg_version = 15;
  options.on_record_without_block = [&](const std::string& type, ByteView record) {
    if (++seen[type] <= 2) samples.emplace_back(record.begin(), record.end());
  };
  options.on_redo = [&](const std::string& type, const pg::BlockRef&, const auto&, ByteView record) {
    options.on_record_without_block(type, record);
  };
  redo::Oracle oracle(options);
  CHECK(redo::replay_wal(oracle, redo::testing::recorded_wal("workload_15")).has_value());
  using enum pg::Rmgr;
  for (const pg::Rmgr rmgr :
       {kXlog, kXact, kSmgr, kClog, kDbase, kTblspc, kMultixact, kRelmap, kCommitTs, kReplOrigin}) {
    for (const uint8_t info : {0x00, 0x10, 0x20, 0x30}) {
      for (const Bytes& data : {words({5, 1663}), words({6, 1663, 5, 1663}), words({1, 1663, 5, 16384, 7, 0, 0})})
        samples.push_back(RecordBuilder(rmgr, info, 1000).main(data).build(Lsn()));
    }
  }
  return samples;
}

// Changes a byte near either end of the record. The headers are at the start, the main data at the end, and page images
// in between.
void mutate_byte(Bytes& record, std::mt19937& random) {
  constexpr uint8_t kEdges[] = {0, 1, 0x7F, 0x80, 0xFF};
  const size_t depth = random() % std::min<size_t>(record.size() - kXidOffset, 96);
  record[random() % 3 == 0 ? kXidOffset + depth : record.size() - 1 - depth] =
      static_cast<std::byte>(random() % 2 == 0 ? random() : kEdges[random() % std::size(kEdges)]);
}

void ingest_all(Timeline& timeline, std::mt19937 random) {
  static const std::vector<Bytes> samples = sample_records();
  Lsn last_start(kTestStart.bytes() - 0x78), start = kTestStart;
  for (int number = 0; number < 400; ++number) {
    Bytes record = samples[random() % samples.size()];
    for (size_t changes = random() % 5; changes > 0; --changes) mutate_byte(record, random);
    store(record.data() + kPrevLsnOffset, last_start.bytes());
    const Lsn end = start + ((record.size() + 7) & ~size_t{7});
    if (timeline.ingest({start, end, record})) last_start = std::exchange(start, end);
    CHECK(timeline.last_record_lsn() == start);
  }
  (void)build_bootstrap(timeline, start);
  (void)build_bootstrap_files(timeline, start, {});
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  log::set_level(log::Level::kError);
  char dir[] = "/dev/shm/helium-ingest-XXXXXX";
  CHECK(::mkdtemp(dir) != nullptr);
  {
    const TenantTimelineId id{{{1}}, {{2}}};
    const auto store =
        create_test_root(std::filesystem::path(dir) / "root", id.timeline, layer::StoreOptions::defaults());
    const std::shared_ptr<Timeline> timeline = *Timeline::attach(id, store, nullptr, {});
    CHECK(timeline->start_ingest().has_value());
    std::seed_seq seed(data, data + size);
    ingest_all(*timeline, std::mt19937(seed));
  }
  std::filesystem::remove_all(dir);
  return 0;
}
