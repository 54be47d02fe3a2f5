// Goal: the proposer's threads deliver exactly the appended WAL to every safekeeper, whatever the timing.
// Method: minimal fake safekeepers run in this process, over real sockets. Each can read slowly or drop its connection.

#include "common/base/testing/eventually.h"
#include "common/walclient/wal_proposer.h"

#include <gtest/gtest.h>
#include <sys/socket.h>

#include <algorithm>
#include <atomic>
#include <list>
#include <thread>

#include "common/base/threads/mutex.h"
#include "common/io/net.h"
#include "common/walclient/pg_socket.h"
#include "common/walclient/wal_proposer_impl.h"
#include "common/wire/pgwire.h"
#include "common/wire/term_limits.h"
#include "common/wire/wal_commit.h"

namespace helium::walclient {

struct WalProposerTestAccess {
  static void begin_election(WalProposer& proposer) {
    MutexLock lock(proposer.impl_->mutex_);
    proposer.impl_->start_peers();
    proposer.impl_->changed.wait(
        lock, [&]() REQUIRES(proposer.impl_->mutex_) { return proposer.impl_->core.next_term().has_value(); });
    proposer.impl_->start_vote();
  }
};

namespace {

using namespace std::chrono_literals;

const Lsn kEnd(0x1000100);  // The end of the timeline's WAL before the test.
const wire::Membership kMembership{1, {{1, "", 0, 0}, {2, "", 0, 0}, {3, "", 0, 0}}, {}, {}};
const TenantTimelineId kTimeline{random_id<TenantId>(), random_id<TimelineId>()};

// Grants every vote for a higher term, keeps all WAL in memory, and acknowledges at once.
class FakeSafekeeper {
 public:
  explicit FakeSafekeeper(uint64_t id)
      : id_(id), listener_(*tcp_listen({"127.0.0.1", 0})), port_(local_port(listener_)) {
    const int small = 4096;  // Makes the socket fill up quickly.
    setsockopt(listener_.get(), SOL_SOCKET, SO_RCVBUF, &small, sizeof(small));
    acceptor_ = std::thread([this] { accept_loop(); });
  }
  ~FakeSafekeeper() {
    shutdown_socket(listener_);
    drop_connections();
    acceptor_.join();
    for (std::thread& thread : connections_) thread.join();
  }
  Safekeeper address() const { return {id_, {"127.0.0.1", port_}}; }

  void drop_connections() {
    const MutexLock lock(mutex_);
    for (const auto& socket : sockets_) {
      if (const auto live = socket.lock()) live->shutdown();
    }
    sockets_.clear();
  }
  Bytes log() const {
    const MutexLock lock(mutex_);
    return log_;
  }
  Lsn received_commit_lsn() const {
    const MutexLock lock(mutex_);
    return received_commit_lsn_;
  }

  std::atomic<int> pause_us = 0;  // Delay before handling each append.
  std::atomic<bool> stalls = false;
  std::atomic<int> pieces = 0;  // Number of appends that carried WAL.
  std::atomic<int> greeting_pause_ms = 0;
  void promise(uint64_t term) {
    const MutexLock lock(mutex_);
    term_ = term;
  }
  // Simulates another proposer that has won `term` and sent its history.
  void adopt(uint64_t term) {
    const MutexLock lock(mutex_);
    term_ = term;
    history_.push_back({term, flush_lsn()});
  }

 private:
  void accept_loop() {
    while (Result<Fd> fd = tcp_accept(listener_)) {
      const auto socket = std::make_shared<PgSocket>(std::move(*fd));
      const MutexLock lock(mutex_);
      sockets_.push_back(socket);
      connections_.emplace_back([this, socket] { (void)serve(*socket); });
    }
  }
  Status serve(PgSocket& socket) {
    HELIUM_TRY(socket.receive_startup(5s));
    wire::MessageWriter ready;
    ready.begin('Z').text("I").end();
    HELIUM_TRY(socket.send(ready.view()));
    HELIUM_TRY(socket.receive(5s));  // START_WAL_PUSH
    wire::MessageWriter copy;
    HELIUM_TRY(socket.send(copy.copy_both_response().view()));
    while (true) {
      HELIUM_ASSIGN(const auto message, socket.receive(std::nullopt));
      HELIUM_ASSIGN(const wire::ProposerMessage decoded, wire::decode_proposer_message(message->payload));
      const std::optional<wire::AcceptorMessage> response =
          std::visit([this](const auto& m) { return on(m); }, decoded);
      if (response) HELIUM_TRY(socket.send_copy_data({wire::encode(*response)}));
    }
  }
  std::optional<wire::AcceptorMessage> on(const wire::Greeting& greeting) {
    if (greeting_pause_ms > 0) std::this_thread::sleep_for(std::chrono::milliseconds(greeting_pause_ms));
    const MutexLock lock(mutex_);
    return wire::GreetingReply{.generation = 1,
                               .safekeeper_id = id_,
                               .term = term_,
                               .pg_version = greeting.pg_version,
                               .system_id = 7,
                               .timeline_start_lsn = kEnd,
                               .membership = kMembership};
  }
  std::optional<wire::AcceptorMessage> on(const wire::MembershipUpdate&) { return std::nullopt; }
  std::optional<wire::AcceptorMessage> on(const wire::VoteRequest& request) {
    const MutexLock lock(mutex_);
    if (request.term > term_ + wire::kTermStep) return too_far(request.term);
    term_ = std::max(term_, request.term);
    return wire::VoteReply{.generation = 1,
                           .term = term_,
                           .granted = request.term == term_,
                           .flush_lsn = flush_lsn(),
                           .history = history_};
  }
  std::optional<wire::AcceptorMessage> on(const wire::Elected& message) {
    const MutexLock lock(mutex_);
    if (message.term > term_ + wire::kTermStep) return too_far(message.term);
    term_ = std::max(term_, message.term);
    history_ = message.history;
    return progress();
  }
  std::optional<wire::AcceptorMessage> on(const wire::Append& append) {
    stalls.wait(true);
    pieces += !append.wal.empty();
    if (pause_us > 0) std::this_thread::sleep_for(std::chrono::microseconds(pause_us));
    const MutexLock lock(mutex_);
    received_commit_lsn_ = std::max(received_commit_lsn_, append.commit_lsn);
    EXPECT_EQ(append.start_lsn, flush_lsn()) << "an append must start at the flush LSN, without a gap or an overlap";
    log_.insert(log_.end(), append.wal.begin(), append.wal.end());
    if (!append.reply_requested) return std::nullopt;
    return progress();
  }
  wire::AcceptorMessage too_far(uint64_t term) const REQUIRES(mutex_) {
    return wire::Refusal{.generation = 1,
                         .term = term_,
                         .code = ErrorCode::kInvalid,
                         .text = std::to_string(term),
                         .membership = kMembership};
  }
  Lsn flush_lsn() const REQUIRES(mutex_) { return kEnd + log_.size(); }
  wire::AppendReply progress() const REQUIRES(mutex_) {
    return {.generation = 1,
            .term = term_,
            .log_term = log_term_at(history_, flush_lsn()),
            .flush_lsn = flush_lsn(),
            .commit_lsn = {}};
  }

  const uint64_t id_;
  const Fd listener_;
  const uint16_t port_;
  mutable Mutex mutex_;
  uint64_t term_ GUARDED_BY(mutex_) = 0;
  TermHistory history_ GUARDED_BY(mutex_);
  Bytes log_ GUARDED_BY(mutex_);
  Lsn received_commit_lsn_ GUARDED_BY(mutex_);
  std::list<std::weak_ptr<PgSocket>> sockets_ GUARDED_BY(mutex_);
  std::list<std::thread> connections_;
  std::thread acceptor_;
};

struct ThreeSafekeepers {
  FakeSafekeeper one{1}, two{2}, three{3};
  std::vector<FakeSafekeeper*> all() { return {&one, &two, &three}; }
  WalProposer::Options options(size_t buffer_bytes = 64 << 20) {
    return {.timeline = kTimeline,
            .safekeepers = {one.address(), two.address(), three.address()},
            .buffer_bytes = buffer_bytes};
  }
};

// Regression test. The proposer's background threads may win the election and send commit_lsn before the thread that
// called elect() wakes up. They once sent uninitialized memory in that case, because the WAL buffer was not yet set to
// the term's start LSN. The test forces this order by starting the election without waiting in elect().
TEST(WalProposer, SendersThatRunBeforeElectReturnsSendOnlyTheCommitLsn) {
  ThreeSafekeepers safekeepers;
  WalProposer proposer(safekeepers.options());
  WalProposerTestAccess::begin_election(proposer);
  for (FakeSafekeeper* each : safekeepers.all()) {
    EXPECT_TRUE(eventually([&] { return each->received_commit_lsn() == kEnd; }));
    EXPECT_TRUE(each->log().empty());
  }
  EXPECT_EQ(proposer.commit_lsn(), kEnd);
}

// The slowest safekeeper has already promised term 9, as if to a compute that was then killed. The proposer must wait
// for its greeting. Otherwise the other two would elect the proposer in a term that the slowest one rejects.
TEST(WalProposer, WaitsBrieflyForTheTermsOfTheRemainingSafekeepers) {
  ThreeSafekeepers safekeepers;
  safekeepers.one.promise(9);
  safekeepers.one.greeting_pause_ms = 20;
  WalProposer proposer(safekeepers.options());
  const auto elected = proposer.elect(20s);
  ASSERT_TRUE(elected.has_value()) << elected.error().message;
  EXPECT_GE(elected->term, 10u);
}

TEST(WalProposer, AFarOutdatedTermIsRaisedInSteps) {
  ThreeSafekeepers safekeepers;
  safekeepers.one.promise(5 * wire::kTermStep + 7);
  WalProposer proposer(safekeepers.options());
  const auto elected = proposer.elect(20s);
  ASSERT_TRUE(elected.has_value()) << elected.error().message;
  EXPECT_EQ(elected->term, 5 * wire::kTermStep + 8);
  EXPECT_TRUE(eventually(
      [&] { return std::ranges::all_of(proposer.safekeepers(), [](const auto& each) { return each.connected; }); }));
}

TEST(WalProposer, ARestartedComputeIsFencedIfAnotherHadTheTimeline) {
  ThreeSafekeepers safekeepers;
  std::atomic<uint64_t> reply = 0;
  WalProposer::Options options = safekeepers.options();
  options.on_fenced = [&](uint64_t newer) { reply = newer; };
  WalProposer first(options);
  ASSERT_TRUE(first.elect(20s).has_value());
  options.earlier = first.terms();
  EXPECT_TRUE(options.earlier.was_elected);
  first.stop();
  {
    // A restarted proposer is elected again, because no other compute has won a term since its previous run.
    WalProposer again(options);
    const auto elected = again.elect(20s);
    ASSERT_TRUE(elected.has_value()) << elected.error().message;
    EXPECT_GT(elected->term, options.earlier.highest);
    options.earlier = again.terms();
  }
  const uint64_t successor = options.earlier.highest + 1;
  // Simulate another compute that has won the next term. Two of the three safekeepers adopt that term, so that every
  // majority includes one of them.
  safekeepers.one.adopt(successor);
  safekeepers.two.adopt(successor);
  WalProposer third(options);
  const auto refused = third.elect(20s);
  ASSERT_FALSE(refused.has_value());
  EXPECT_EQ(refused.error().code, ErrorCode::kFenced);
  EXPECT_TRUE(eventually([&] { return reply == successor; }));
}

// Safekeeper 3 promises a later term to a compute that dies before it gets a second vote. No compute has won that term,
// so the running proposer must not be fenced.
TEST(WalProposer, OnlyTheWinnerOfALaterTermFencesNotItsPromises) {
  ThreeSafekeepers safekeepers;
  std::atomic<uint64_t> reply = 0;
  WalProposer::Options options = safekeepers.options();
  options.on_fenced = [&](uint64_t newer) { reply = newer; };
  WalProposer proposer(options);
  const auto elected = proposer.elect(20s);
  ASSERT_TRUE(elected.has_value()) << elected.error().message;
  const auto error_of_three = [&] { return proposer.safekeepers().at(2).error; };
  safekeepers.three.promise(elected->term + 1);
  safekeepers.three.drop_connections();
  EXPECT_TRUE(eventually([&] { return error_of_three().find("which no compute won") != std::string::npos; }))
      << error_of_three();
  proposer.append(kEnd, Bytes(100));
  EXPECT_TRUE(proposer.wait_commit(kEnd + 100, 20s));
  EXPECT_FALSE(proposer.is_abandoned());
  safekeepers.two.promise(elected->term + 1);
  safekeepers.two.drop_connections();
  EXPECT_TRUE(eventually([&] { return !proposer.safekeepers().at(1).connected; }));
  EXPECT_FALSE(proposer.is_abandoned()) << "the proposer must keep its term while no WAL is waiting to be committed";
  proposer.append(kEnd + 100, Bytes(100));
  EXPECT_TRUE(eventually([&] { return proposer.is_abandoned(); }));
  EXPECT_EQ(reply, 0u);
  safekeepers.three.adopt(elected->term + 1);
  EXPECT_TRUE(eventually([&] { return reply == elected->term + 1; }));
}

TEST(WalProposer, OnItsCallersThreadAMajorityGetsEachCommitAndOthersGetBatches) {
  constexpr int kCommits = 600;
  ThreeSafekeepers safekeepers;
  WalProposer::Options options = safekeepers.options();
  std::thread::id callback_thread;
  options.on_commit = [&](Lsn) { callback_thread = std::this_thread::get_id(); };
  WalProposer proposer(options);
  ASSERT_TRUE(proposer.elect(20s).has_value());
  ASSERT_TRUE(eventually(
      [&] { return std::ranges::all_of(proposer.safekeepers(), &WalProposer::SafekeeperState::connected); }));
  const auto start_time = std::chrono::steady_clock::now();
  {
    const WalProposer::Loop loop(proposer, -1);
    for (int i = 0; i < kCommits; ++i) {
      proposer.append(kEnd + i * 100, Bytes(100));
      ASSERT_TRUE(proposer.wait_commit(kEnd + (i + 1) * 100, 20s));
      EXPECT_EQ(callback_thread, std::this_thread::get_id());
    }
  }
  const auto intervals = (std::chrono::steady_clock::now() - start_time) / kSendInterval;
  int pieces = 0;
  for (FakeSafekeeper* each : safekeepers.all()) {
    EXPECT_TRUE(eventually(
        [&] { return each->received_commit_lsn() == kEnd + kCommits * 100 && each->log().size() == kCommits * 100; }));
    pieces += each->pieces;
  }
  EXPECT_LE(pieces, 2 * kCommits + 3 * (intervals + 2));
}

TEST(WalProposer, WhicheverMemberStallsCommitsGoOn) {
  ThreeSafekeepers safekeepers;
  WalProposer proposer(safekeepers.options());
  ASSERT_TRUE(proposer.elect(20s).has_value());
  Lsn at = kEnd;
  for (FakeSafekeeper* each : safekeepers.all()) {
    each->stalls = true;
    for (int i = 0; i < 20 && !HasFailure(); ++i, at = at + 100) {
      proposer.append(at, Bytes(100));
      EXPECT_TRUE(proposer.wait_commit(at + 100, kResponseTimeout / 2));
    }
    each->stalls = false;
    each->stalls.notify_all();
  }
}

// Each safekeeper gets every byte once and in order, despite mixed append sizes, full sockets, slow readers and lost
// connections.
TEST(WalProposer, WhatIsAppendedArrivesOnceAndInOrderEverywhere) {
  ThreeSafekeepers safekeepers;
  WalProposer proposer(safekeepers.options());
  ASSERT_TRUE(proposer.elect(20s).has_value());
  safekeepers.two.pause_us = 300;
  safekeepers.three.pause_us = 2000;
  const std::vector<size_t> sizes = {8, 200, 200, 1000, 40'000, 130'000, 8, 300'000, 5000};
  Bytes all;
  Lsn at = kEnd;
  for (int i = 0; i < 300; ++i) {
    Bytes piece(sizes[i % sizes.size()]);
    for (size_t k = 0; k < piece.size(); ++k) piece[k] = static_cast<std::byte>((all.size() + k) * 2654435761u >> 13);
    proposer.append(at, piece);
    all.insert(all.end(), piece.begin(), piece.end());
    at = at + piece.size();
    if (i % 40 == 20) safekeepers.all()[i / 40 % 3]->drop_connections();
    if (i % 3 == 0) {
      ASSERT_TRUE(proposer.wait_commit(at, 20s));
    }
  }
  for (FakeSafekeeper* each : safekeepers.all()) {
    EXPECT_TRUE(eventually([&] { return each->log().size() == all.size(); }));
    EXPECT_TRUE(each->log() == all);
    EXPECT_TRUE(eventually([&] { return each->received_commit_lsn() == at; }));
  }
}

TEST(WalProposer, OnlyNewResponsesOfAMajorityConfirmTheTerm) {
  ThreeSafekeepers safekeepers;
  WalProposer proposer(safekeepers.options());
  const uint64_t term = proposer.elect(30s).value().term;
  EXPECT_TRUE(proposer.confirm_term(30s));
  safekeepers.one.promise(term + 1);
  safekeepers.two.drop_connections();
  EXPECT_TRUE(proposer.confirm_term(30s));
  safekeepers.two.promise(term + 1);
  EXPECT_FALSE(proposer.confirm_term(200ms));
}

}  // namespace
}  // namespace helium::walclient
