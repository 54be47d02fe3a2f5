// wal_sim runs schedules of the WAL service simulation, for hours if requested, and saves the seeds that fail.

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <fstream>
#include <random>
#include <thread>

#include "common/base/testing/check_handler.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "safekeeper/sim/planted_bug_list.h"
#include "common/base/text/program_options.h"

namespace helium::sim {
namespace {

struct Arguments {
  uint64_t first_seed = 0;  // 0 picks a random seed.
  uint64_t count = 0;       // 0 runs until the time limit.
  double hours = 0;
  unsigned threads = std::thread::hardware_concurrency();
  std::string failures = "sim_failures.txt";
  std::string bug;  // Name of a planted bug to search for, or empty.
};

class Campaign {
 public:
  explicit Campaign(Arguments arguments) : arguments_(std::move(arguments)), next_(arguments_.first_seed) {}

  int run() {
    std::vector<std::thread> threads;
    for (unsigned i = 0; i < std::max(1u, arguments_.threads); ++i) threads.emplace_back([this] { work(); });
    for (std::thread& thread : threads) thread.join();
    const MutexLock lock(mutex_);
    report();
    return failed_ == 0 ? 0 : 1;
  }

 private:
  using Clock = std::chrono::steady_clock;

  bool is_finished(uint64_t seed) const {
    if (arguments_.count != 0) return seed - arguments_.first_seed >= arguments_.count;
    return Clock::now() - begin_ > std::chrono::duration<double, std::ratio<3600>>(arguments_.hours);
  }
  void work() {
    for (uint64_t seed = next_++; !is_finished(seed); seed = next_++) {
      if (bug_ != nullptr && profile_of(seed) != bug_->profile) continue;
      const Outcome outcome = helium::sim::run(seed, bug_ != nullptr ? bug_->bug : Bug::kNone);
      const MutexLock lock(mutex_);
      total_.add(outcome.stats);
      if (outcome.violation) {
        ++failed_;
        std::printf("seed %llu: %s\n", static_cast<unsigned long long>(seed), outcome.violation->c_str());
        if (bug_ == nullptr)
          std::ofstream(arguments_.failures, std::ios::app) << seed << "  # " << *outcome.violation << "\n";
      }
      if (Clock::now() - last_report_ > std::chrono::seconds(30)) report();
    }
  }
  void report() REQUIRES(mutex_) {
    last_report_ = Clock::now();
    std::printf("%.0f s, %llu failed: %s\n", std::chrono::duration<double>(last_report_ - begin_).count(),
                static_cast<unsigned long long>(failed_), to_string(total_).c_str());
    std::fflush(stdout);
  }

  static const PlantedBug* planted_by_name(const std::string& name) {
    const auto found =
        std::ranges::find(kPlantedBugs, name, [](const PlantedBug& one) { return std::string(one.name); });
    return found == std::end(kPlantedBugs) ? nullptr : found;
  }

  const Arguments arguments_;
  const PlantedBug* const bug_ = planted_by_name(arguments_.bug);
  const Clock::time_point begin_ = Clock::now();
  std::atomic<uint64_t> next_;
  Mutex mutex_;
  Clock::time_point last_report_ GUARDED_BY(mutex_) = Clock::now();
  Stats total_ GUARDED_BY(mutex_);
  uint64_t failed_ GUARDED_BY(mutex_) = 0;
};

}  // namespace
}  // namespace helium::sim

int main(int argc, char** argv) {
  using namespace helium;
  ProgramOptions app{"Simulates the WAL service under faults. Each seed determines one schedule of events"};
  sim::Arguments arguments;
  app.add_option("--seed", arguments.first_seed, "First seed. The default is a random one");
  app.add_option("--count", arguments.count, "Number of schedules to run");
  app.add_option("--hours", arguments.hours, "Hours to run, if --count is not given");
  app.add_option("--threads", arguments.threads, "Number of schedules to run in parallel").show_default();
  app.add_option("--failures", arguments.failures, "File to append failing seeds to").show_default();
  std::vector<std::string> names;
  for (const sim::PlantedBug& bug : sim::kPlantedBugs) names.emplace_back(bug.name);
  app.add_option("--bug", arguments.bug, "Enable a planted bug, and run only the schedules that target it")
      .one_of(names);
  app.parse_or_exit(argc, argv);
  if (arguments.first_seed == 0) arguments.first_seed = std::random_device()() * uint64_t{1'000'000} + 1;
  if (arguments.count == 0 && arguments.hours == 0) arguments.count = 100;
  // Turn logging off, because the injected faults cause many expected errors.
  log::set_level(static_cast<log::Level>(static_cast<int>(log::Level::kError) + 1));
  throw_on_failed_check();
  std::printf("first seed %llu\n", static_cast<unsigned long long>(arguments.first_seed));
  return sim::Campaign(arguments).run();
}
