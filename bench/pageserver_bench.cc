// Measures the elapsed and CPU time of pageserver operations. See README.md.
//
// Usage: pageserver_bench [ingest] [reads] [depth] [neighbours]

#include "common/base/log.h"
#include "pageserver/layer/compaction/background.h"
#include "pageserver_rig.h"

namespace helium::pageserver {
namespace {

constexpr uint32_t kTablePages = 2000;

double read_clock_seconds(clockid_t clock) {
  timespec now{};
  clock_gettime(clock, &now);
  return static_cast<double>(now.tv_sec) + static_cast<double>(now.tv_nsec) / 1e9;
}

struct Cost {
  double elapsed, process_cpu, thread_cpu;  // Seconds of elapsed time, process CPU time, and this thread's CPU time.
};

Cost measure(const std::function<void()>& work) {
  const auto now = [] {
    return Cost{read_clock_seconds(CLOCK_MONOTONIC), read_clock_seconds(CLOCK_PROCESS_CPUTIME_ID),
                read_clock_seconds(CLOCK_THREAD_CPUTIME_ID)};
  };
  const Cost before = now();
  work();
  const Cost after = now();
  return {after.elapsed - before.elapsed, after.process_cpu - before.process_cpu, after.thread_cpu - before.thread_cpu};
}

double quantile(std::vector<double> values, double fraction) {
  std::ranges::sort(values);
  return values[static_cast<size_t>(fraction * static_cast<double>(values.size()))];
}

// --- ingest

SyntheticWal small_records() {
  SyntheticWal wal;
  for (std::mt19937 random; wal.megabytes() < 100; wal.add_commit())
    for (int i = 0; i < 10; ++i) wal.add_insert(random() % 20'000);
  return wal;
}

SyntheticWal large_records() {
  SyntheticWal wal;
  for (uint32_t blkno = 0; wal.megabytes() < 180; ++blkno) wal.add_page_image(blkno);
  return wal;
}

void write_durably(const BenchPageserver& pageserver, ByteView bytes) {
  const auto file = must(pageserver.disk->create_file(pageserver.dir / "sequential"));
  for (size_t at = 0; at < bytes.size(); at += 1 << 20)
    must(file->append(bytes.subspan(at, std::min<size_t>(1 << 20, bytes.size() - at))));
  must(file->sync());
}

// Returns the better of two runs in MB/s. The first run may be slowed by the kernel or its host allocating memory.
double sequential_write_rate(const BenchPageserver& pageserver, const SyntheticWal& wal) {
  double best = 0;
  for (int i = 0; i < 2; ++i) {
    best = std::max(best, wal.megabytes() / measure([&] { write_durably(pageserver, wal.bytes()); }).elapsed);
    must(pageserver.disk->remove_file(pageserver.dir / "sequential"));
  }
  return best;
}

void bench_ingest(const char* label, const SyntheticWal& wal, double target_ratio) {
  std::vector<double> write_rates, elapsed, per_core, ingest_only;
  BenchPageserver pageserver(
      {});  // All rounds share one pageserver, because a running pageserver reuses the memory of flushed layers.
  for (int round = 0; round < 5; ++round) {
    write_rates.push_back(sequential_write_rate(pageserver, wal));
    const std::shared_ptr<Timeline> timeline = pageserver.create_branch(*pageserver.measured);
    const Cost cost = measure([&] {
      ingest_only.push_back(wal.megabytes() / measure([&] { wal.feed(*timeline); }).thread_cpu);
      must(timeline->checkpoint());
    });
    elapsed.push_back(wal.megabytes() / cost.elapsed);
    per_core.push_back(wal.megabytes() / cost.process_cpu);
  }
  const double write = quantile(write_rates, 0.5), ingest = quantile(ingest_only, 0.5),
               with_flush = quantile(per_core, 0.5);
  fmt::print("{} records, MB/s per core and ratio to a sequential write of {:.0f} MB/s (target ratio: {}): ingest "
             "{:.0f}, {:.2f}; including flush {:.0f}, {:.2f}; by elapsed time {:.0f}\n",
             label, write, target_ratio, ingest, ingest / write, with_flush, with_flush / write,
             quantile(elapsed, 0.5));
}

// --- reads

// Ingests a table in which each page consists of an image and two records.
SyntheticWal load_table(Timeline& timeline) {
  SyntheticWal wal;
  for (uint32_t blkno = 0; blkno < kTablePages; ++blkno) wal.add_page_image(blkno);
  for (uint32_t i = 0; i < 2 * kTablePages; ++i) wal.add_insert(i % kTablePages, true);
  wal.add_commit();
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
  return measure([&] {
    for (uint32_t i = 0; i < rounds * kTablePages; ++i)
      must(timeline.reader().get_rel_page(kRel, size, i * 769 % kTablePages, at));
  });
}

void print_page_cost(const std::string& label, const Timeline& timeline, uint32_t rounds) {
  const Cost cost = read_table(timeline, rounds);
  const double scale = 1e6 / rounds / kTablePages;
  fmt::print("page read, {}: {:.2f} us elapsed, {:.2f} us CPU\n", label, cost.elapsed * scale, cost.thread_cpu * scale);
}

// Returns the latency of each request in microseconds.
std::vector<double> latencies(BenchClient& client, int count, uint32_t pages = 1,
                              std::chrono::microseconds pause = {}) {
  std::vector<double> samples;
  for (int i = 0; i < count; ++i) {
    std::this_thread::sleep_for(pause);
    const double before = read_clock_seconds(CLOCK_MONOTONIC);
    client.send_requests(1, pages, kTablePages);
    client.receive_responses(1, pages);
    samples.push_back((read_clock_seconds(CLOCK_MONOTONIC) - before) * 1e6);
  }
  return samples;
}

void print_latencies(const std::string& label, BenchClient client, int count, uint32_t pages = 1) {
  std::vector<double> samples;
  const Cost cost = measure([&] { samples = latencies(client, count, pages); });
  fmt::print("GetPage, {}: p50 {:.0f} us, p99 {:.0f} us; {:.1f} us server CPU per page\n", label,
             quantile(samples, 0.5), quantile(samples, 0.99),
             (cost.process_cpu - cost.thread_cpu) * 1e6 / count / pages);
}

void bench_cached_reads() {
  BenchPageserver pageserver({});
  load_table(*pageserver.measured);
  compact(*pageserver.measured);
  read_table(*pageserver.measured);
  print_page_cost("cached", *pageserver.measured, 50);
  print_latencies("cached, one client (target: p50 < 100)", {pageserver, *pageserver.measured}, 10'000);
  constexpr int kRounds = 5000, kPipelineDepth = 32;
  BenchClient client(pageserver, *pageserver.measured);
  const Cost cost = measure([&] {
    for (int round = 0; round <= kRounds; ++round) {
      if (round < kRounds) client.send_requests(kPipelineDepth, 1, kTablePages);
      if (round > 0) client.receive_responses(kPipelineDepth, 1);
    }
  });
  fmt::print("GetPage, cached, pipelined: {:.0f}/s by elapsed time, {:.0f}/s per server core (target: 100000)\n",
             kRounds * kPipelineDepth / cost.elapsed, kRounds * kPipelineDepth / (cost.process_cpu - cost.thread_cpu));
}

void bench_uncached_reads() {
  BenchPageserver warm({.version_cache_bytes = 1 << 20}),
      cold({.version_cache_bytes = 1 << 20, .block_cache_bytes = 2 << 20});
  load_table(*warm.measured);
  print_page_cost("2 records replayed, from the open layer (target: < 5)", *warm.measured, 50);
  compact(*warm.measured);
  read_table(*warm.measured);
  print_page_cost("2 records replayed, from cached blocks", *warm.measured, 50);
  load_table(*cold.measured);
  compact(*cold.measured);
  print_latencies("from a file", {cold, *cold.measured}, 5000);
  print_latencies("from a file, 32 consecutive pages", {cold, *cold.measured}, 500, 32);
}

void bench_depth() {
  BenchPageserver pageserver({});
  SyntheticWal wal = load_table(*pageserver.measured);
  compact(*pageserver.measured);
  read_table(*pageserver.measured);
  std::shared_ptr<Timeline> tip = pageserver.measured;
  for (uint32_t depth = 1; depth <= 1024; ++depth) {
    tip = pageserver.create_branch(*tip);
    wal.discard_bytes();
    wal.add_insert(depth, true);
    wal.add_commit();
    wal.feed(*tip);
    must(tip->checkpoint());
    if (depth != 1 && depth != 64 && depth != 1024) continue;
    print_page_cost(fmt::format("first read at depth {}", depth), *tip, 1);
    print_latencies(fmt::format("cached, depth {}", depth), {pageserver, *tip}, 2000);
  }
}

// --- neighbours

// Generates background load by ingesting the same WAL into one new branch after another, as fast as possible.
class BackgroundLoad {
 public:
  BackgroundLoad(BenchPageserver& pageserver, const SyntheticWal& wal, bool fills_disk) : pageserver_(pageserver) {
    const std::shared_ptr<Timeline> first = pageserver.create_branch(*pageserver.neighbour);
    pageserver.disk->is_full = fills_disk;
    thread_ = std::thread([this, &wal, first] {
      layer::enter_background_mode();
      for (loaded_ = {first}; bytes_ += wal.feed(*loaded_.back(), stop_), !stop_;)
        loaded_.push_back(pageserver_.create_branch(*pageserver_.neighbour));
    });
  }
  // Stops the load and returns its rate in MB/s.
  double stop() {
    const double seconds = read_clock_seconds(CLOCK_MONOTONIC) - started_at_;
    stop_ = true;
    pageserver_.disk->is_full = false;
    thread_.join();
    for (const auto& timeline : loaded_) {
      must(timeline->checkpoint());
      timeline->close();
    }
    return static_cast<double>(bytes_) / 1e6 / seconds;
  }

 private:
  BenchPageserver& pageserver_;
  const double started_at_ = read_clock_seconds(CLOCK_MONOTONIC);
  std::atomic<bool> stop_{false};
  size_t bytes_ = 0;
  std::vector<std::shared_ptr<Timeline>> loaded_;
  std::thread thread_;
};

void bench_neighbours(const char* label, BenchPageserver::Sizes sizes, const SyntheticWal& wal) {
  sizes.layer_bytes = 16 << 20;  // Small layers make compaction jobs run too.
  BenchPageserver pageserver(sizes);
  const std::shared_ptr<Timeline> stalled_timeline = pageserver.create_branch(*pageserver.neighbour);
  load_table(*stalled_timeline);
  load_table(*pageserver.measured);
  compact(*pageserver.measured);
  read_table(*pageserver.measured);
  BenchClient client(pageserver, *pageserver.measured);
  const auto sample = [&] { return latencies(client, 5000, 1, std::chrono::microseconds(400)); };
  const std::vector<double> idle = sample();
  const auto print = [&](const std::string& load_label, const std::vector<double>& samples) {
    fmt::print("GetPage, {}, with {}: p50 {:.0f} us, p99 {:.0f} us, {:.2f} times the idle p99 (target: 2)\n", label,
               load_label, quantile(samples, 0.5), quantile(samples, 0.99),
               quantile(samples, 0.99) / quantile(idle, 0.99));
  };
  print("no other load", idle);
  BenchClient stalled_client(pageserver, *stalled_timeline);
  stalled_client.send_requests(200, 32, kTablePages);
  print("a client that reads no responses", sample());
  for (const bool fills_disk : {false, true}) {
    BackgroundLoad loader(pageserver, wal, fills_disk);
    const std::vector<double> samples = sample();
    print(fmt::format("a load of {:.0f} MB/s{}", loader.stop(), fills_disk ? " onto a full disk" : ""), samples);
  }
}

void bench(std::string_view name) {
  if (name == "ingest") {
    bench_ingest("100 B", small_records(), 0.15);
    bench_ingest("8 kB", large_records(), 0.4);
  } else if (name == "reads") {
    bench_cached_reads();
    bench_uncached_reads();
  } else if (name == "depth") {
    bench_depth();
  } else if (name == "neighbours") {
    const SyntheticWal wal = small_records();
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
  std::vector<std::string_view> names(argv + 1, argv + argc);
  if (names.empty()) names = {"ingest", "reads", "depth", "neighbours"};
  for (const std::string_view name : names) helium::pageserver::bench(name);
}
