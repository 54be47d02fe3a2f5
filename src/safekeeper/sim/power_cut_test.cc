// Goal: after a power failure at any point, a safekeeper restarts with everything that it promised and can continue. A
// disk that fills up at any point only stops it from making new promises.
// Method: each step of a timeline's lifecycle runs with a power failure before each of its disk operations, and with a
// disk that is full from each operation on. Each failure is tried with several random outcomes. The expected states
// come from a run without faults.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <functional>
#include <future>

#include "common/base/log.h"
#include "common/pg/constants.h"
#include "safekeeper/safekeeper.h"
#include "safekeeper/timeline/timeline_reader.h"
#include "common/base/testing/sanitized.h"
#include "safekeeper/sim/sim_disk.h"
#include "safekeeper/sim/wal_writer.h"
#include "common/object_store/memory_store.h"
#include "safekeeper/sim/padded_segment.h"

namespace helium::sim {
namespace {

using safekeeper::ControlFile;
using safekeeper::Safekeeper;
using safekeeper::Timeline;

constexpr uint64_t kSystemId = 7'000'000'000'000'000'001;
constexpr int kVersion = 15;
const Lsn kStart(2 * pg::kWalSegmentSize - 3000);  // Close to the end of a segment.
const ProposerId kFirst{{1}}, kSecond{{2}};
const ChangerId kChanger{{3}};
constexpr uint64_t kStride = kSanitized ? 5 : 1;  // Step between the tested disk operations.

TenantTimelineId timeline_id() {
  TenantTimelineId id;
  id.tenant.bytes[0] = 1;
  id.timeline.bytes[0] = 2;
  return id;
}

// The logs of two terms. The second forks from the first before the end of the segment.
struct Logs {
  Bytes first, second;
  Lsn fork, first_short, first_end, second_end;

  Logs() {
    WalWriter writer(kStart, Lsn(), kSystemId, kVersion);
    const auto add = [](Bytes& log, const Bytes& record) { log.insert(log.end(), record.begin(), record.end()); };
    add(first, writer.checkpoint(1));
    add(first, writer.record(500, 1));
    fork = writer.end();
    second = first;
    WalWriter other = writer;
    add(first, writer.record(900, 2));
    first_short = writer.end();
    for (int i = 0; i < 9; ++i) add(first, writer.record(1000, 3));
    first_end = writer.end();
    add(second, other.checkpoint(2));
    for (int i = 0; i < 9; ++i) add(second, other.record(1000, 4));
    second_end = other.end();
  }
};
const Logs& logs() {
  static const Logs all;
  return all;
}

TermHistory history(uint64_t term) {
  TermHistory entries{{1, kStart}};
  if (term == 2) entries.push_back({2, logs().fork});
  return entries;
}

// One machine that runs the production safekeeper.
class Machine {
 public:
  explicit Machine(uint64_t seed) : random(seed), disk(random) {}
  ~Machine() {
    disk.kill_process();
    safekeeper_.reset();
  }

  void boot() {
    safekeeper_.reset();
    auto opened = Safekeeper::open({.id = 1,
                                    .datadir = "/data",
                                    .broker = {},
                                    .environment = {.disk = disk.mount(), .time = &time, .store = store}});
    ASSERT_TRUE(opened.has_value()) << opened.error().message;
    safekeeper_ = std::move(*opened);
  }
  void power_off() {
    disk.cut_power();
    safekeeper_.reset();
  }
  void after_power_cut() { safekeeper_.reset(); }
  void close() {
    disk.stop_throwing();
    safekeeper_.reset();
    disk.kill_process();
  }
  Safekeeper& safekeeper() { return *safekeeper_; }
  std::shared_ptr<Timeline> timeline() {
    const auto found = safekeeper_->timeline(timeline_id());
    return found ? *found : nullptr;
  }
  // Returns the WAL from the timeline's start to `end`, as readers see it.
  Bytes wal(Lsn end) {
    Bytes bytes(end - kStart);
    safekeeper::WalReader reader(timeline()->environment().disk, timeline()->dir());
    EXPECT_TRUE(reader.read(kStart, bytes).has_value());
    return bytes;
  }

  struct Time : TimeSource {
    TimePoint now() const override { return at; }
    TimePoint at = TimePoint() + std::chrono::hours(1);
  };
  Random random;
  SimDisk disk;
  Time time;
  std::shared_ptr<MemoryStore> store;

 private:
  std::unique_ptr<Safekeeper> safekeeper_;
};

wire::Membership membership(uint32_t generation) {
  wire::Membership all{generation, {{1, "a", 1, 1}, {2, "b", 1, 1}, {3, "c", 1, 1}}, {}, {}};
  if (generation > 1) all.new_members = {{1, "a", 1, 1}, {2, "b", 1, 1}, {4, "d", 1, 1}};
  return all;
}

template <typename T>
Status status(const Result<T>& result) {
  if (!result) return fail(result.error());
  return {};
}

// Appends from the timeline's flush_lsn up to `end`, in chunks that split records, and flushes.
Status append(Machine& machine, uint64_t term, const Bytes& log, Lsn end) {
  const auto timeline = machine.timeline();
  for (Lsn at = timeline->view().flush_lsn; at < end;) {
    const ByteView piece = ByteView(log).subspan(at - kStart, std::min<uint64_t>(700, end - at));
    HELIUM_TRY(timeline->acceptor().append({.generation = timeline->view().membership.generation,
                                            .term = term,
                                            .reply_requested = true,
                                            .start_lsn = at,
                                            .commit_lsn = Lsn(),
                                            .wal = piece}));
    at = at + piece.size();
  }
  if (timeline->acceptor().flush().flush_lsn < end) return fail(ErrorCode::kInternal, "not flushed");
  return {};
}

struct Step {
  const char* name;
  std::function<Status(Machine&)> run;  // Idempotent.
};
const std::vector<Step>& steps() {
  static const std::vector<Step> all{
      {"create",
       [](Machine& m) {
         ControlFile control;
         control.safekeeper_id = 1;
         control.id = timeline_id();
         control.pg_version = kVersion;
         control.system_id = kSystemId;
         control.acceptor.membership = membership(1);
         control.acceptor.start_lsn = control.acceptor.commit_lsn = control.local_start_lsn = kStart;
         control.flushed_lsn = control.verify_lsn = kStart;
         return m.safekeeper().create_timeline(control);
       }},
      {"vote", [](Machine& m) { return status(m.timeline()->acceptor().on_vote_request({1, 1, kFirst})); }},
      {"adopt", [](Machine& m) { return status(m.timeline()->acceptor().on_elected({1, 1, kFirst, history(1)})); }},
      {"append", [](Machine& m) { return append(m, 1, logs().first, logs().first_short); }},
      {"append over a segment's end", [](Machine& m) { return append(m, 1, logs().first, logs().first_end); }},
      {"housekeep",
       [](Machine& m) {
         m.time.at += std::chrono::minutes(1);
         m.timeline()->wal().run_housekeeping();
         return Status();
       }},
      {"vote again", [](Machine& m) { return status(m.timeline()->acceptor().on_vote_request({1, 2, kSecond})); }},
      {"truncate", [](Machine& m) { return status(m.timeline()->acceptor().on_elected({1, 2, kSecond, history(2)})); }},
      {"append in the second term", [](Machine& m) { return append(m, 2, logs().second, logs().second_end); }},
      {"prepare a membership change",
       [](Machine& m) { return status(m.timeline()->acceptor().prepare({2, kChanger})); }},
      {"accept a membership change",
       [](Machine& m) { return status(m.timeline()->acceptor().accept({membership(2), kChanger})); }},
      {"close",
       [](Machine& m) {
         m.close();
         m.boot();
         return Status();
       }},
      {"delete", [](Machine& m) { return m.safekeeper().delete_timeline(timeline_id()); }},
  };
  return all;
}

// The fields of a TimelineView that must be durable.
struct State {
  bool exists = false;
  uint32_t generation = 0;
  uint64_t term = 0, log_term = 0;
  Lsn flush_lsn;
};
State state_of(Machine& machine) {
  const auto timeline = machine.timeline();
  if (!timeline) return {};
  const safekeeper::TimelineView view = timeline->view();
  return {true, view.membership.generation, view.term, view.log_term, view.flush_lsn};
}

TEST(TimelineDeletion, WaitsForARecoveryThatIsReadingTheFiles) {
  Machine machine(1);
  machine.boot();
  ASSERT_TRUE(steps().front().run(machine));
  const std::shared_ptr<Timeline> timeline = machine.timeline();
  MutexLock recovery(timeline->wal().write_mutex);
  auto deleted = std::async(std::launch::async, [&] { return machine.safekeeper().delete_timeline(timeline_id()); });
  EXPECT_EQ(deleted.wait_for(std::chrono::milliseconds(200)), std::future_status::timeout);
  recovery.unlock();
  EXPECT_TRUE(deleted.get());
  EXPECT_EQ(timeline->wal().ensure_open().error().code, ErrorCode::kCanceled);
}

// Returns the states before and after each step of a run without faults.
std::vector<State> expected_states() {
  Machine machine(1);
  machine.boot();
  std::vector<State> states{{}};
  for (const Step& step : steps()) {
    const Status done = step.run(machine);
    EXPECT_TRUE(done.has_value()) << step.name << ": " << done.error().message;
    states.push_back(state_of(machine));
  }
  return states;
}

void check_between(Machine& machine, const State& before, const State& after, bool done) {
  const State now = state_of(machine);
  if (!now.exists) {
    EXPECT_TRUE(!before.exists || !after.exists) << "the timeline must still exist after the restart";
    EXPECT_FALSE(done && after.exists) << "the timeline must still exist after the restart";
    return;
  }
  EXPECT_FALSE(done && !after.exists) << "a deleted timeline must not reappear";
  if (!after.exists) return;
  const State& least = done ? after : before;
  EXPECT_GE(now.term, least.term);
  EXPECT_LE(now.term, after.term);
  EXPECT_GE(now.generation, least.generation);
  if (done) {
    EXPECT_EQ(now.log_term, after.log_term);
  }
  // A truncation lowers flush_lsn. No other step does.
  EXPECT_GE(now.flush_lsn, std::min(least.flush_lsn, after.flush_lsn));
  EXPECT_LE(now.flush_lsn, std::max(before.flush_lsn, after.flush_lsn));
  const Bytes& log = now.log_term == 2 ? logs().second : logs().first;
  EXPECT_EQ(machine.wal(now.flush_lsn),
            Bytes(log.begin(), log.begin() + static_cast<ptrdiff_t>(now.flush_lsn - kStart)));
}

// Repeats the interrupted step, as a retrying client would, and runs the remaining steps.
void run_remaining_steps(Machine& machine, size_t from, const std::vector<State>& expected) {
  for (size_t i = from; i < steps().size(); ++i) {
    const Status done = steps()[i].run(machine);
    ASSERT_TRUE(done.has_value()) << "then " << steps()[i].name << ": " << done.error().message;
    check_between(machine, expected[i], expected[i + 1], true);
  }
}

class PowerCutTest : public testing::Test {
 protected:
  void SetUp() override { log::set_level(static_cast<log::Level>(static_cast<int>(log::Level::kError) + 1)); }
  void TearDown() override { log::set_level(log::Level::kInfo); }

  // Runs all steps before `index` without faults.
  static void run_before(Machine& machine, size_t index) {
    machine.boot();
    for (size_t i = 0; i < index; ++i) ASSERT_TRUE(steps()[i].run(machine).has_value()) << steps()[i].name;
  }
  static uint64_t operations_of(size_t index) {
    Machine machine(1);
    run_before(machine, index);
    const uint64_t before = machine.disk.operations();
    EXPECT_TRUE(steps()[index].run(machine).has_value());
    return machine.disk.operations() - before;
  }
};

TEST_F(PowerCutTest, BeforeEveryDiskOperationOfEveryStep) {
  const std::vector<State> expected = expected_states();
  for (size_t index = 0; index < steps().size(); ++index) {
    const uint64_t operations = operations_of(index);
    EXPECT_GT(operations, 0u) << steps()[index].name;
    for (uint64_t cut = 0; cut <= operations; cut += kStride) {
      for (uint64_t seed = 1; seed <= (kSanitized ? 1 : 2); ++seed) {
        SCOPED_TRACE(fmt::format("{}: power cut before operation {} of {}, seed {}", steps()[index].name, cut,
                                 operations, seed));
        Machine machine(seed * 1000 + cut);
        run_before(machine, index);
        machine.disk.cut_power_at(cut);
        bool done = false;
        try {
          done = steps()[index].run(machine).has_value() && cut == operations;
          machine.power_off();
        } catch (const PowerCut&) {
          machine.after_power_cut();
        }
        machine.boot();
        check_between(machine, expected[index], expected[index + 1], done);
        if (index + 1 < steps().size()) run_remaining_steps(machine, index, expected);
        if (HasFailure()) return;
      }
    }
  }
}

TEST_F(PowerCutTest, AfterAKillAndRestartLosesNothing) {
  // The next process reads what a killed process left in the page cache. It must not report that data before it is
  // durable.
  const std::vector<State> expected = expected_states();
  for (size_t index = 0; index < steps().size(); ++index) {
    const uint64_t operations = operations_of(index);
    for (uint64_t cut = 0; cut <= operations; cut += kStride) {
      for (uint64_t seed = 1; seed <= 1; ++seed) {
        SCOPED_TRACE(
            fmt::format("{}: killed before operation {} of {}, seed {}", steps()[index].name, cut, operations, seed));
        Machine machine(seed * 1000 + cut);
        run_before(machine, index);
        machine.disk.kill_at(cut);
        try {
          (void)steps()[index].run(machine);
          machine.disk.kill_process();
        } catch (const PowerCut&) {
        }
        machine.after_power_cut();
        machine.boot();
        if (machine.timeline() && index == 0) {
          ASSERT_TRUE(steps()[0].run(machine).has_value());  // Only an acknowledged creation must be durable.
        }
        const State reported = state_of(machine);
        machine.power_off();
        machine.boot();
        const State now = state_of(machine);
        EXPECT_EQ(now.exists, reported.exists);
        EXPECT_EQ(now.generation, reported.generation);
        EXPECT_EQ(now.term, reported.term);
        EXPECT_EQ(now.log_term, reported.log_term);
        // flush_lsn may be higher than reported before the power failure. WAL whose truncation was not durable yet may
        // reappear, which is harmless if the safekeeper has promised nothing since.
        EXPECT_GE(now.flush_lsn, reported.flush_lsn);
        if (HasFailure()) return;
      }
    }
  }
}

TEST_F(PowerCutTest, LogDoesNotGrowPastThePositionInAVote) {
  // Segment files start out as zeros, so a record that ends in zero bytes looks complete on disk before those bytes
  // have arrived. If the safekeeper votes at that moment, it reports a log without that record. Recovery after a crash
  // must then not find the record either.
  for (const bool flushed : {false, true}) {
    Machine machine(1);
    run_before(machine, 3);
    auto timeline = machine.timeline();
    WalWriter writer(kStart, Lsn(), kSystemId, kVersion);
    const Bytes record = writer.record(501, 1);
    ASSERT_EQ(record.back(), std::byte{0}) << "the record must end in zero padding";
    ASSERT_TRUE(timeline->acceptor().append({.generation = 1,
                                             .term = 1,
                                             .reply_requested = true,
                                             .start_lsn = kStart,
                                             .commit_lsn = Lsn(),
                                             .wal = ByteView(record).first(record.size() - 1)}));
    if (flushed) (void)timeline->acceptor().flush();
    const auto vote = timeline->acceptor().on_vote_request({1, 2, kSecond});
    ASSERT_TRUE(vote.has_value());
    EXPECT_EQ(vote->flush_lsn, kStart);
    timeline.reset();
    machine.power_off();
    machine.boot();
    ASSERT_NE(machine.timeline(), nullptr);
    EXPECT_EQ(machine.timeline()->view().flush_lsn, kStart);
  }
}

// Tests power failures while a lagging member skips expired WAL. The member's WAL ends at Logs::first_short in term 1.
// It skips to the expiry horizon, the LSN in a later segment at which the retained WAL of that term begins.
class PowerCutInASkip : public PowerCutTest, public testing::WithParamInterface<std::pair<uint64_t, uint32_t>> {
 protected:
  void make_member_lag(Machine& machine) const {
    machine.store = std::make_shared<MemoryStore>();
    const WalDir dir(*machine.store, timeline_id());
    ASSERT_TRUE(machine.store->put(dir.segment_key(GetParam().first), stored_segment_, PutMode::kIfAbsent));
    ASSERT_TRUE(dir.put_horizon({horizon_, 1}));
    run_before(machine, 4);
  }
  Status send_next(Machine& machine) const {
    return machine.timeline()->acceptor().append(
        {.generation = 1,
         .term = 1,
         .reply_requested = true,
         .start_lsn = horizon_,
         .commit_lsn = Lsn(),
         .wal = ByteView(retained_wal_).subspan(horizon_ - first_retained_lsn_)});
  }
  // Checks that the member's WAL durably ends either where it did before the skip or at the skip's target (horizon_),
  // and that the member can receive more WAL from there.
  void check_and_continue(Machine& machine) const {
    const Lsn reported = state_of(machine).flush_lsn;
    ASSERT_TRUE(reported == logs().first_short || reported == horizon_) << to_string(reported);
    machine.power_off();
    machine.boot();
    ASSERT_GE(state_of(machine).flush_lsn, reported);
    Bytes bytes(logs().first_short - kStart);
    const bool has_skipped = state_of(machine).flush_lsn == horizon_;
    EXPECT_EQ(safekeeper::TimelineReader(*machine.timeline()).read(kStart, bytes).has_value(), !has_skipped);
    if (!has_skipped) {
      ASSERT_FALSE(send_next(machine));
    }
    ASSERT_TRUE(send_next(machine));
    (void)machine.timeline()->acceptor().flush();
    machine.power_off();
    machine.boot();
    ASSERT_EQ(state_of(machine).flush_lsn, first_retained_lsn_ + retained_wal_.size());
    bytes.resize(retained_wal_.size());
    ASSERT_TRUE(safekeeper::TimelineReader(*machine.timeline()).read(first_retained_lsn_, bytes));
    EXPECT_EQ(bytes, retained_wal_);
  }
  void SetUp() override {
    PowerCutTest::SetUp();
    WalWriter writer(first_retained_lsn_, Lsn(), kSystemId, kVersion);
    if (GetParam().second > 0) retained_wal_ = writer.record(GetParam().second, 5);
    horizon_ = writer.end();
    for (const std::byte byte : writer.record(300, 6)) retained_wal_.push_back(byte);
    stored_segment_ = compress_padded_segment(GetParam().first, retained_wal_);
  }

  const Lsn first_retained_lsn_ = pg::wal_segment_start(GetParam().first);
  Lsn horizon_;
  Bytes retained_wal_;
  Bytes stored_segment_;
};

TEST_P(PowerCutInASkip, OrAKillOrAFullDiskAtEveryOperation) {
  for (const std::string_view fault : {"cut", "kill", "full"}) {
    bool was_whole = false;
    for (uint64_t at = 0; !was_whole && !HasFailure(); at += kStride) {
      SCOPED_TRACE(fmt::format("{} at operation {}", fault, at));
      Machine machine(at + 1);
      make_member_lag(machine);
      const uint64_t before = machine.disk.operations();
      if (fault == "cut") machine.disk.cut_power_at(at);
      if (fault == "kill") machine.disk.kill_at(at);
      if (fault == "full") machine.disk.fill_at(at);
      try {
        EXPECT_FALSE(send_next(machine));
        was_whole = machine.disk.operations() - before < at;
        machine.disk.stop_faults();
        EXPECT_TRUE(!was_whole || state_of(machine).flush_lsn == horizon_);
      } catch (const PowerCut&) {
        machine.after_power_cut();
        machine.boot();
      }
      check_and_continue(machine);
    }
  }
}
// Each parameter pair places the expiry horizon, the LSN that the member skips to. It holds the number of the horizon's
// segment, and the data size in bytes of the record before the horizon in that segment (0 for no record).
INSTANTIATE_TEST_SUITE_P(Horizons, PowerCutInASkip,
                         testing::ValuesIn(std::vector<std::pair<uint64_t, uint32_t>>{{2, 9000}, {2, 0}, {7, 100}}));

TEST_F(PowerCutTest, FullDiskPreventsOnlyNewPromises) {
  const std::vector<State> expected = expected_states();
  for (size_t index = 0; index + 1 < steps().size(); ++index) {
    const uint64_t operations = operations_of(index);
    for (uint64_t full = 0; full <= operations; full += kStride) {
      for (const bool then_power_cut : {false, true}) {
        SCOPED_TRACE(fmt::format("{}: full from operation {} of {} on, {}", steps()[index].name, full, operations,
                                 then_power_cut ? "then a power cut" : "then room again"));
        Machine machine(full + 1);
        run_before(machine, index);
        machine.disk.fill_at(full);
        const Status done = steps()[index].run(machine);
        if (!done) {
          EXPECT_EQ(done.error().code, ErrorCode::kNoSpace) << done.error().message;
        }
        if (then_power_cut) {
          machine.power_off();
          machine.disk.set_full(false);
          machine.boot();
        }
        machine.disk.set_full(false);
        check_between(machine, expected[index], expected[index + 1], done.has_value());
        run_remaining_steps(machine, index, expected);
        if (HasFailure()) return;
      }
    }
  }
}

}  // namespace
}  // namespace helium::sim
