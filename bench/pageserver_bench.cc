// Measures the elapsed and CPU time of pageserver operations. See README.md.
//
// Usage: pageserver_bench [ingest] [reads] [depth] [neighbours]

#include "common/base/log.h"
#include "pageserver/layer/compaction/background.h"
#include "pageserver_rig.h"

namespace helium::pageserver {
namespace {

constexpr uint32_t kTablePages = 2000;

double seconds_of(clockid_t clock) {
  timespec now{};
  clock_gettime(clock, &now);
  return static_cast<double>(now.tv_sec) + static_cast<double>(now.tv_nsec) / 1e9;
}

struct Cost {
  double elapsed, processor, own;  // Seconds of elapsed time, process CPU time, and this thread's CPU time.
};

Cost cost_of(const std::function<void()>& work) {
  const auto now = [] { return Cost{seconds_of(CLOCK_MONOTONIC), seconds_of(CLOCK_PROCESS_CPUTIME_ID), seconds_of(CLOCK_THREAD_CPUTIME_ID)}; };
  const Cost before = now();
  work();
  const Cost after = now();
  return {after.elapsed - before.elapsed, after.processor - before.processor, after.own - before.own};
}

double quantile(std::vector<double> values, double part) {
  std::ranges::sort(values);
  return values[static_cast<size_t>(part * static_cast<double>(values.size()))];
}

// --- ingest

MadeUpWal small_records() {
  MadeUpWal wal;
  for (std::mt19937 random; wal.megabytes() < 100; wal.commit())
    for (int i = 0; i < 10; ++i) wal.insert(random() % 20'000);
  return wal;
}

MadeUpWal large_records() {
  MadeUpWal wal;
  for (uint32_t blkno = 0; wal.megabytes() < 180; ++blkno) wal.image(blkno);
  return wal;
}

void write_durably(const Rig& rig, ByteView bytes) {
  const auto file = must(rig.disk->create_file(rig.folder / "sequential"));
  for (size_t at = 0; at < bytes.size(); at += 1 << 20) must(file->append(bytes.subspan(at, std::min<size_t>(1 << 20, bytes.size() - at))));
  must(file->sync());
}

// Returns the better of two runs in MB/s. The first run may be slowed by the kernel or its host allocating memory.
double sequential_write_rate(const Rig& rig, const MadeUpWal& wal) {
  double best = 0;
  for (int i = 0; i < 2; ++i) {
    best = std::max(best, wal.megabytes() / cost_of([&] { write_durably(rig, wal.bytes()); }).elapsed);
    must(rig.disk->remove_file(rig.folder / "sequential"));
  }
  return best;
}

void bench_ingest(const char* what, const MadeUpWal& wal, double aim) {
  std::vector<double> written, elapsed, per_core, alone;
  Rig rig({});  // All rounds share one pageserver, because a running pageserver reuses the memory of flushed layers.
  for (int round = 0; round < 5; ++round) {
    written.push_back(sequential_write_rate(rig, wal));
    const std::shared_ptr<Timeline> timeline = rig.branch(*rig.ours);
    const Cost cost = cost_of([&] {
      alone.push_back(wal.megabytes() / cost_of([&] { wal.feed(*timeline); }).own);
      must(timeline->checkpoint());
    });
    elapsed.push_back(wal.megabytes() / cost.elapsed);
    per_core.push_back(wal.megabytes() / cost.processor);
  }
  const double write = quantile(written, 0.5), ingest = quantile(alone, 0.5), with_flush = quantile(per_core, 0.5);
  fmt::print("{} records, MB/s per core and ratio to a sequential write of {:.0f} MB/s (target ratio: {}): ingest "
             "{:.0f}, {:.2f}; including flush {:.0f}, {:.2f}; by elapsed time {:.0f}\n", what, write, aim, ingest, ingest / write, with_flush, with_flush / write, quantile(elapsed, 0.5));
}

// --- reads

// Ingests a table in which each page consists of an image and two records.
MadeUpWal load_table(Timeline& timeline) {
  MadeUpWal wal;
  for (uint32_t blkno = 0; blkno < kTablePages; ++blkno) wal.image(blkno);
  for (uint32_t i = 0; i < 2 * kTablePages; ++i) wal.insert(i % kTablePages, true);
  wal.commit();
  wal.feed(timeline);
  return wal;
}

void compact(Timeline& timeline) {
  must(timeline.checkpoint());
  while (must(timeline.store()->compactor().run_job({Lsn::max(), Lsn()}))) {
  }
}

Cost read_table(const Timeline& timeline, uint32_t rounds = 1) {
  const Lsn at = timeline.last_record_lsn();
  const RelSizeValue size = *must(timeline.reader().rel_size(kRel, at));
  return cost_of([&] {
    for (uint32_t i = 0; i < rounds * kTablePages; ++i) must(timeline.reader().get_rel_page(kRel, size, i * 769 % kTablePages, at));
  });
}

void print_page_cost(const std::string& what, const Timeline& timeline, uint32_t rounds) {
  const Cost cost = read_table(timeline, rounds);
  const double scale = 1e6 / rounds / kTablePages;
  fmt::print("page read, {}: {:.2f} us elapsed, {:.2f} us CPU\n", what, cost.elapsed * scale, cost.own * scale);
}

// Returns the latency of each request in microseconds.
std::vector<double> latencies(BenchClient& client, int count, uint32_t pages = 1, std::chrono::microseconds pause = {}) {
  std::vector<double> all;
  for (int i = 0; i < count; ++i) {
    std::this_thread::sleep_for(pause);
    const double before = seconds_of(CLOCK_MONOTONIC);
    client.ask(1, pages, kTablePages);
    client.take(1, pages);
    all.push_back((seconds_of(CLOCK_MONOTONIC) - before) * 1e6);
  }
  return all;
}

void print_latencies(const std::string& what, BenchClient client, int count, uint32_t pages = 1) {
  std::vector<double> all;
  const Cost cost = cost_of([&] { all = latencies(client, count, pages); });
  fmt::print("GetPage, {}: p50 {:.0f} us, p99 {:.0f} us; {:.1f} us server CPU per page\n", what, quantile(all, 0.5),
             quantile(all, 0.99), (cost.processor - cost.own) * 1e6 / count / pages);
}

void bench_cached_reads() {
  Rig rig({});
  load_table(*rig.ours);
  compact(*rig.ours);
  read_table(*rig.ours);
  print_page_cost("cached", *rig.ours, 50);
  print_latencies("cached, one client (target: p50 < 100)", {rig, *rig.ours}, 10'000);
  constexpr int kRounds = 5000, kAtOnce = 32;
  BenchClient client(rig, *rig.ours);
  const Cost cost = cost_of([&] {
    for (int round = 0; round <= kRounds; ++round) {
      if (round < kRounds) client.ask(kAtOnce, 1, kTablePages);
      if (round > 0) client.take(kAtOnce, 1);
    }
  });
  fmt::print("GetPage, cached, pipelined: {:.0f}/s by elapsed time, {:.0f}/s per server core (target: 100000)\n",
             kRounds * kAtOnce / cost.elapsed, kRounds * kAtOnce / (cost.processor - cost.own));
}

void bench_uncached_reads() {
  Rig warm({.version_cache_bytes = 1 << 20}), cold({.version_cache_bytes = 1 << 20, .block_cache_bytes = 2 << 20});
  load_table(*warm.ours);
  print_page_cost("2 records replayed, from the open layer (target: < 5)", *warm.ours, 50);
  compact(*warm.ours);
  read_table(*warm.ours);
  print_page_cost("2 records replayed, from cached blocks", *warm.ours, 50);
  load_table(*cold.ours);
  compact(*cold.ours);
  print_latencies("from a file", {cold, *cold.ours}, 5000);
  print_latencies("from a file, 32 consecutive pages", {cold, *cold.ours}, 500, 32);
}

void bench_depth() {
  Rig rig({});
  MadeUpWal wal = load_table(*rig.ours);
  compact(*rig.ours);
  read_table(*rig.ours);
  std::shared_ptr<Timeline> tip = rig.ours;
  for (uint32_t depth = 1; depth <= 1024; ++depth) {
    tip = rig.branch(*tip);
    wal.forget();
    wal.insert(depth, true);
    wal.commit();
    wal.feed(*tip);
    must(tip->checkpoint());
    if (depth != 1 && depth != 64 && depth != 1024) continue;
    print_page_cost(fmt::format("first read at depth {}", depth), *tip, 1);
    print_latencies(fmt::format("cached, depth {}", depth), {rig, *tip}, 2000);
  }
}

// --- neighbours

// Generates background load by ingesting the same WAL into one new branch after another, as fast as possible.
class Loader {
 public:
  Loader(Rig& rig, const MadeUpWal& wal, bool fills_disk) : rig_(rig) {
    const std::shared_ptr<Timeline> first = rig.branch(*rig.theirs);
    rig.disk->is_full = fills_disk;
    thread_ = std::thread([this, &wal, first] {
      layer::work_in_background();
      for (loaded_ = {first}; bytes_ += wal.feed(*loaded_.back(), stop_), !stop_;) loaded_.push_back(rig_.branch(*rig_.theirs));
    });
  }
  // Stops the load and returns its rate in MB/s.
  double stop() {
    const double seconds = seconds_of(CLOCK_MONOTONIC) - begun_;
    stop_ = true;
    rig_.disk->is_full = false;
    thread_.join();
    for (const auto& timeline : loaded_) {
      must(timeline->checkpoint());
      timeline->close();
    }
    return static_cast<double>(bytes_) / 1e6 / seconds;
  }

 private:
  Rig& rig_;
  const double begun_ = seconds_of(CLOCK_MONOTONIC);
  std::atomic<bool> stop_{false};
  size_t bytes_ = 0;
  std::vector<std::shared_ptr<Timeline>> loaded_;
  std::thread thread_;
};

void bench_neighbours(const char* what, Rig::Sizes sizes, const MadeUpWal& wal) {
  sizes.layer_bytes = 16 << 20;  // Small layers make compaction jobs run too.
  Rig rig(sizes);
  const std::shared_ptr<Timeline> unread = rig.branch(*rig.theirs);
  load_table(*unread);
  load_table(*rig.ours);
  compact(*rig.ours);
  read_table(*rig.ours);
  BenchClient client(rig, *rig.ours);
  const auto sample = [&] { return latencies(client, 5000, 1, std::chrono::microseconds(400)); };
  const std::vector<double> idle = sample();
  const auto print = [&](const std::string& beside, const std::vector<double>& all) {
    fmt::print("GetPage, {}, with {}: p50 {:.0f} us, p99 {:.0f} us, {:.2f} times the idle p99 (target: 2)\n", what, beside, quantile(all, 0.5),
               quantile(all, 0.99), quantile(all, 0.99) / quantile(idle, 0.99));
  };
  print("no other load", idle);
  BenchClient deaf(rig, *unread);
  deaf.ask(200, 32, kTablePages);
  print("a client that reads no responses", sample());
  for (const bool fills_disk : {false, true}) {
    Loader loader(rig, wal, fills_disk);
    const std::vector<double> all = sample();
    print(fmt::format("a load of {:.0f} MB/s{}", loader.stop(), fills_disk ? " onto a full disk" : ""), all);
  }
}

void bench(std::string_view part) {
  if (part == "ingest") {
    bench_ingest("100 B", small_records(), 0.15);
    bench_ingest("8 kB", large_records(), 0.4);
  } else if (part == "reads") {
    bench_cached_reads();
    bench_uncached_reads();
  } else if (part == "depth") {
    bench_depth();
  } else if (part == "neighbours") {
    const MadeUpWal wal = small_records();
    bench_neighbours("cached", {}, wal);
    bench_neighbours("from a file", {.version_cache_bytes = 1 << 20, .block_cache_bytes = 2 << 20}, wal);
  } else {
    must(Status(fail(ErrorCode::kInvalid, "unknown benchmark; expected ingest, reads, depth or neighbours")));
  }
}

}  // namespace
}  // namespace helium::pageserver

int main(int argc, char** argv) {
  helium::log::set_level(helium::log::Level::kError);
  helium::layer::set_background_nice(helium::layer::kBackgroundNice);
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  std::vector<std::string_view> parts(argv + 1, argv + argc);
  if (parts.empty()) parts = {"ingest", "reads", "depth", "neighbours"};
  for (const std::string_view part : parts) helium::pageserver::bench(part);
}
