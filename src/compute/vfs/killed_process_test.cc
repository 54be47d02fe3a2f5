// Goal: wherever a process is killed inside the file layer, the agent goes on answering and can stop.
// Method: the test single-steps one call with ptrace, and kills the process after its first change to shared memory,
//   then after its second, and so on, each time with a new arena. A death between two changes leaves the same state as
//   one right after the first. The victim stays a zombie during the checks, as it does when its postmaster is dead.

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/stat.h>

#include "compute/vfs/shared/arena.h"
#include "compute/vfs/testing/preload_fixture.h"

namespace helium::vfs {
namespace {

// A second mapping of the agent's arena.
class ArenaView {
 public:
  explicit ArenaView(int fd) {
    struct stat file{};
    fstat(fd, &file);
    bytes_ = static_cast<size_t>(file.st_size);
    base_ = mmap(nullptr, bytes_, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  }
  ~ArenaView() { munmap(base_, bytes_); }
  Arena arena() const { return Arena(base_); }

  // Returns the values in shared memory that the file layer's calls change. Of each chunk of 64 block states, only the
  // first is included, because the other 63 go through the same changes.
  std::vector<uint64_t> state() const {
    const ArenaHeader& all = arena().header();
    const auto& lock = *reinterpret_cast<const std::atomic<uint32_t>*>(&all.lock);
    std::vector<uint64_t> words{lock,
                                all.entries_used,
                                all.units_used,
                                all.removals,
                                all.free_entry,
                                all.free_chunk,
                                all.entries_free,
                                all.units_free,
                                all.mail_bits[0],
                                arena().slot(0).mail,
                                arena().block_slots().free()};
    for (uint32_t index = 1; index < all.entries_used; ++index) {
      const Entry& each = arena().entry(index);
      words.insert(words.end(), {each.next, each.flags, each.lock, each.incarnation, each.resize_seq, each.limit,
                                 each.first_chunk, each.directory, each.size, each.key.load().relnode});
    }
    for (uint32_t unit = 1; unit < all.units_used; ++unit)
      words.insert(words.end(), {arena().chunk_cells(unit)->word, arena().chunk_cells(unit)->slot});
    return words;
  }

 private:
  void* base_;
  size_t bytes_;
};

class KilledProcess : public Preload, public ::testing::WithParamInterface<std::string> {
 protected:
  static constexpr std::chrono::seconds kHung{60};
  KilledProcess() { arena_bytes_ = uint64_t{1} << 20; }

  void restart_agent() {
    TearDown();
    cache_.reset();
    name_.replace(name_.size() - 6, 6, "XXXXXX");
    SetUp();
  }

  // Returns the descriptor that the traced call works on.
  std::string prepare(Program& victim) {
    if (GetParam() == "read") return open_in(victim, "base/5/100_vm");
    const std::string fd = open_in(victim, "base/5/900", "excl");
    EXPECT_EQ(victim("write " + fd + " 0 7"), "8192");
    if (GetParam() == "create") victim("access base/5/901");
    return fd;
  }

  static int wait_for_stop(pid_t pid) {
    int status = 0;
    EXPECT_EQ(waitpid(pid, &status, 0), pid);
    EXPECT_TRUE(WIFSTOPPED(status));
    return WIFSTOPPED(status) ? WSTOPSIG(status) : SIGUSR1;
  }

  // Returns false if the call ended before it had made `changes` changes.
  bool step_to_change(pid_t pid, int changes) {
    const ArenaView view(cache_->arena_fd());
    for (std::vector<uint64_t> before = view.state(); changes > 0;) {
      ptrace(PTRACE_SINGLESTEP, pid, nullptr, nullptr);
      if (wait_for_stop(pid) == SIGUSR1) return false;
      const std::vector<uint64_t> now = view.state();
      changes -= std::exchange(before, now) != now;
    }
    return true;
  }
};

TEST_P(KilledProcess, NeverBlocksTheAgent) {
  int changes = 1;
  for (bool is_inside = true; is_inside; ++changes, restart_agent()) {
    SCOPED_TRACE(::testing::Message() << "killed after change " << changes);
    Program victim = program();
    const std::string fd = prepare(victim);
    if (ptrace(PTRACE_SEIZE, victim.pid(), nullptr, nullptr) != 0) GTEST_SKIP() << "ptrace is not permitted";
    victim.send("traced " + GetParam() + " " + fd);
    EXPECT_EQ(wait_for_stop(victim.pid()), SIGUSR1);
    is_inside = step_to_change(victim.pid(), changes);
    kill(victim.pid(), SIGKILL);
    siginfo_t info{};
    ASSERT_EQ(waitid(P_PID, static_cast<id_t>(victim.pid()), &info, WEXITED | WNOWAIT), 0);

    // The open and the read below make the agent allocate entries and a chunk, which needs the arena's lock.
    put_remote("base/5/400", 4, 'n');
    Program reader = program();
    const auto response_to = [&](const std::string& command) {
      reader.send(command);
      if (!reader.has_responded(kHung)) kill(reader.pid(), SIGKILL);
      return reader.receive();
    };
    const std::string other = response_to("open base/5/400 r");
    ASSERT_NE(other, "gone");
    ASSERT_EQ(response_to("read " + other + " 3"), "8192 113");
    EXPECT_GE(cache_->evict_all(), 1u);
    EXPECT_GT(cache_->metrics().blocks_filled, 0u);
    EXPECT_EQ(cache_->processes(), std::vector{reader.pid()});
    cache_->stop();
  }
  EXPECT_GT(changes, 3) << "the test must single-step the call through more than a few changes";
}

INSTANTIATE_TEST_SUITE_P(EachCall, KilledProcess,
                         ::testing::Values("create", "resolve", "read", "overwrite", "extend", "truncate", "unlink"),
                         [](const auto& each) { return each.param; });

TEST_F(Preload, AProcessThatWaitsForTheFileLockOfAZombieEnds) {
  Program owner = program(), waiter = program();
  open_in(owner, "base/5/100");
  const ArenaView view(cache_->arena_fd());
  const EntryRef file = view.arena().find({EntryKind::kRelFile, 0, pg::kDefaultTablespace, 5, 100, 0});
  view.arena().entry(file.index).lock = static_cast<uint32_t>(owner.pid());
  waiter.send("unlink base/5/100");
  EXPECT_FALSE(waiter.has_responded(std::chrono::milliseconds(100)));
  kill(owner.pid(), SIGKILL);
  const bool has_given_up = waiter.has_responded(std::chrono::seconds(60));
  owner.wait();
  EXPECT_TRUE(has_given_up);
  EXPECT_EQ(waiter.wait(), SIGKILL);
}

TEST_F(Preload, KillAllSparesAProcessThatOnlyHasTheSamePid) {
  Program p = program();
  open_in(p, "base/5/100");
  // Change the recorded start time, so that the process slot seems to belong to an earlier process with the same pid.
  --ArenaView(cache_->arena_fd()).arena().slot(0).start_ticks;
  cache_->kill_all();
  EXPECT_EQ(p("stat base/5/100_vm"), "8192");
}

}  // namespace
}  // namespace helium::vfs
