// Tests with real safekeeper processes, proposers and readers. Commits must continue and no acknowledged WAL may be
// lost when any minority is killed or stopped.

#ifdef HELIUM_SAFEKEEPER

#include <algorithm>
#include <fstream>
#include <sstream>

#include "broker/server.h"
#include "common/pg/system_postgres.h"
#include "common/io/durable_file.h"
#include "safekeeper/test_support.h"
#include "common/walclient/pg_socket.h"
#include "common/walclient/wal_feed.h"
#include "common/wire/wal_commit.h"
#include "common/base/text/json.h"

namespace helium::safekeeper {
namespace {

using namespace std::chrono_literals;
using test::Cluster;
using test::kStart;
using test::WalGenerator;
using walclient::WalFeed;
using walclient::WalProposer;

constexpr Timeout kElection = 10s;

// Returns the WAL from `start` to `upto`, read from the feed of safekeeper n.
Result<Bytes> read_feed(const Cluster& cluster, int n, Lsn start, Lsn upto) {
  HELIUM_ASSIGN(auto feed, WalFeed::connect(cluster.pg(n), cluster.id(), start, 5s));
  Bytes all;
  while (start + all.size() < upto) {
    HELIUM_ASSIGN(auto event, feed->next(5s));
    if (const auto* wal = std::get_if<WalFeed::Wal>(&event)) {
      if (wal->commit_lsn < wal->start + wal->bytes.size()) return fail(ErrorCode::kCorrupt, "uncommitted WAL leaked");
      all.insert(all.end(), wal->bytes.begin(), wal->bytes.end());
    } else if (const auto* keepalive = std::get_if<WalFeed::Keepalive>(&event)) {
      HELIUM_TRY(feed->feedback(start + all.size(), keepalive->commit_lsn));
    }
  }
  return all;
}

TEST(Cluster, CommittedWalIsReadBackFromEverySafekeeper) {
  Cluster cluster(3);
  cluster.create_timeline();
  std::atomic<uint64_t> notified_lsn = 0;
  auto options = cluster.proposer_options();
  options.on_commit = [&](Lsn lsn) { notified_lsn = lsn.bytes(); };
  WalProposer proposer(options);
  const auto elected = proposer.elect(kElection);
  ASSERT_TRUE(elected.has_value()) << elected.error().message;
  EXPECT_EQ(elected->term, 1u);
  EXPECT_EQ(elected->start_lsn, kStart);
  EXPECT_EQ(elected->timeline_start, kStart);
  EXPECT_EQ(elected->system_id, test::kSystemId);
  EXPECT_EQ(proposer.commit_lsn(), kStart);

  // Write more than a segment, in records of many sizes.
  WalGenerator maker(kStart);
  Bytes all;
  for (int i = 0; i < 200; ++i) {
    const Lsn at = maker.end();
    const Bytes wal = maker.record(i % 50 == 7 ? 3'000'000 : 17 * i + 1);
    proposer.append(at, wal);
    all.insert(all.end(), wal.begin(), wal.end());
  }
  ASSERT_TRUE(proposer.wait_commit(maker.end(), 20s));
  EXPECT_TRUE(eventually([&] { return notified_lsn == maker.end().bytes(); }));
  for (int n = 1; n <= 3; ++n) {
    const auto read = read_feed(cluster, n, kStart, maker.end());
    ASSERT_TRUE(read.has_value()) << n << ": " << read.error().message;
    EXPECT_TRUE(*read == all) << n;
  }
  proposer.stop();
  for (int n = 1; n <= 3; ++n) EXPECT_EQ(cluster.kill(n, SIGTERM), 0);
}

TEST(Cluster, KilledSafekeepersComeBackAndCatchUp) {
  Cluster cluster(3);
  cluster.create_timeline();
  auto options = cluster.proposer_options();
  // Keep the proposer's WAL buffer small, so that the WAL that a restarted safekeeper missed is no longer in it and
  // must come from another safekeeper.
  options.buffer_bytes = 1024 * 1024;
  WalProposer proposer(options);
  ASSERT_TRUE(proposer.elect(kElection).has_value());
  WalGenerator maker(kStart);
  Bytes all;
  const auto append = [&](size_t bytes) {
    const Lsn at = maker.end();
    const Bytes wal = maker.records(bytes, 500);
    proposer.append(at, wal);
    all.insert(all.end(), wal.begin(), wal.end());
  };
  append(10000);
  ASSERT_TRUE(proposer.wait_commit(maker.end(), 5s));

  for (int victim : {1, 2, 3}) {
    cluster.kill(victim, SIGKILL);
    append(4 * 1024 * 1024);
    ASSERT_TRUE(proposer.wait_commit(maker.end(), 10s)) << "with safekeeper " << victim << " dead";
    cluster.start(victim);
    ASSERT_TRUE(eventually([&] { return cluster.field(victim, "commit_lsn") == to_string(maker.end()); }))
        << cluster.status(victim);
    const auto read = read_feed(cluster, victim, kStart, maker.end());
    ASSERT_TRUE(read.has_value()) << read.error().message;
    EXPECT_TRUE(*read == all);
  }
}

TEST(Cluster, AStoppedMinorityDoesNotStallCommitsAndAStoppedMajorityOnlyDelaysThem) {
  Cluster cluster(3);
  cluster.create_timeline();
  WalProposer proposer(cluster.proposer_options());
  ASSERT_TRUE(proposer.elect(kElection).has_value());
  WalGenerator maker(kStart);
  const auto append = [&] {
    const Lsn at = maker.end();
    proposer.append(at, maker.record(1000));
  };
  append();
  ASSERT_TRUE(proposer.wait_commit(maker.end(), 5s));

  cluster.kill(3, SIGSTOP);
  for (int i = 0; i < 100; ++i) {
    append();
    ASSERT_TRUE(proposer.wait_commit(maker.end(), 1s)) << i;
  }
  cluster.kill(2, SIGSTOP);
  const Lsn before = proposer.commit_lsn();
  append();
  EXPECT_EQ(proposer.wait_commit(maker.end(), 300ms).error().code, ErrorCode::kTimeout);
  EXPECT_EQ(proposer.commit_lsn(), before);
  cluster.kill(3, SIGCONT);
  EXPECT_TRUE(proposer.wait_commit(maker.end(), 5s));
  cluster.kill(2, SIGCONT);
}

TEST(Cluster, SecondProposerTakesOverAndTheFirstIsFencedAtOnce) {
  Cluster cluster(3);
  cluster.create_timeline();
  std::atomic<uint64_t> fenced_by = 0;
  auto options = cluster.proposer_options();
  options.on_fenced = [&](uint64_t term) { fenced_by = term; };
  WalProposer first(options);
  ASSERT_TRUE(first.elect(kElection).has_value());
  WalGenerator maker(kStart);
  Lsn at = maker.end();
  const Bytes committed = maker.record(5000);
  first.append(at, committed);
  ASSERT_TRUE(first.wait_commit(maker.end(), 5s));
  const Lsn x = maker.end();

  WalProposer second(cluster.proposer_options());
  const auto elected = second.elect(kElection);
  ASSERT_TRUE(elected.has_value()) << elected.error().message;
  EXPECT_EQ(elected->term, 2u);
  EXPECT_EQ(elected->start_lsn, x);
  EXPECT_EQ(elected->start_lsn, second.commit_lsn());
  EXPECT_TRUE(eventually([&] { return fenced_by == 2; }, 500ms));

  // Both proposers now append a record of the same length but with different bytes. The first proposer's record must be
  // rejected, because the second proposer has won a later term.
  WalGenerator late = maker.fork('x'), next = maker.fork('y');
  first.append(x, late.record(3000));
  const Bytes fresh = next.record(3000);
  second.append(x, fresh);
  ASSERT_TRUE(second.wait_commit(next.end(), 5s));
  EXPECT_EQ(first.wait_commit(late.end(), 100ms).error().code, ErrorCode::kFenced);
  for (int n = 1; n <= 3; ++n) {
    const auto read = read_feed(cluster, n, x, next.end());
    ASSERT_TRUE(read.has_value()) << read.error().message;
    EXPECT_TRUE(*read == fresh);
  }
}

// Gets one safekeeper's vote for `term` and then disconnects, like a compute that dies during its election.
Status take_one_vote(const Cluster& cluster, int n, uint64_t term) {
  const Timeout timeout = 5s;
  HELIUM_ASSIGN(walclient::PgSocket socket,
                walclient::connect_wal_service(cluster.pg(n), cluster.id(), timeout, "test"));
  HELIUM_TRY(walclient::start_copy(socket, "START_WAL_PUSH", timeout));
  const auto proposer = random_id<ProposerId>();
  const wire::ProposerMessage messages[] = {
      wire::Greeting{
          .proposer = proposer, .timeline = cluster.id(), .pg_version = test::kPgVersion, .system_id = test::kSystemId},
      wire::VoteRequest{.generation = 1, .term = term, .proposer = proposer}};
  for (const wire::ProposerMessage& message : messages) {
    HELIUM_TRY(socket.send_copy_data({wire::encode(message)}));
    HELIUM_ASSIGN(const auto response, socket.receive(timeout));
    HELIUM_ASSIGN(const wire::AcceptorMessage decoded, wire::decode_acceptor_message(response->payload));
    if (const auto* vote = std::get_if<wire::VoteReply>(&decoded); vote != nullptr && vote->granted) return {};
  }
  return fail(ErrorCode::kInternal, "no vote");
}

TEST(Cluster, VoteForAComputeThatDiesFencesNoProposer) {
  Cluster cluster(3);
  cluster.create_timeline();
  std::atomic<uint64_t> fenced_by = 0;
  auto options = cluster.proposer_options();
  options.on_fenced = [&](uint64_t term) { fenced_by = term; };
  WalProposer first(options);
  ASSERT_TRUE(first.elect(kElection).has_value());
  WalGenerator maker(kStart);
  const auto commits = [&] {
    const Lsn at = maker.end();
    first.append(at, maker.record(1000));
    return first.wait_commit(maker.end(), 10s).has_value();
  };
  ASSERT_TRUE(commits());
  const Status voted = take_one_vote(cluster, 3, 9);
  ASSERT_TRUE(voted) << voted.error().message;
  const auto is_left = [&] {
    return first.safekeepers().at(2).error.find("promised term 9, which no compute won") != std::string::npos;
  };
  EXPECT_TRUE(eventually(is_left)) << first.safekeepers().at(2).error;
  EXPECT_TRUE(commits());
  EXPECT_EQ(fenced_by, 0u);
  // The compute's next run connects to all three safekeepers and fences the previous run.
  auto again = cluster.proposer_options();
  again.earlier = first.terms();
  WalProposer second(again);
  const auto elected = second.elect(kElection);
  ASSERT_TRUE(elected.has_value()) << elected.error().message;
  EXPECT_EQ(elected->term, 10u);
  EXPECT_EQ(elected->start_lsn, maker.end());
  EXPECT_TRUE(eventually([&] { return fenced_by == 10; }));
  EXPECT_TRUE(eventually(
      [&] { return std::ranges::all_of(second.safekeepers(), [](const auto& each) { return each.connected; }); }));
}

TEST(Cluster, WalOnAMinorityIsCutOffByTheNextTerm) {
  Cluster cluster(3);
  cluster.create_timeline();
  WalGenerator maker(kStart, 'a');
  {
    WalProposer first(cluster.proposer_options());
    ASSERT_TRUE(first.elect(kElection).has_value());
    Lsn at = maker.end();
    first.append(at, maker.record(100));
    ASSERT_TRUE(first.wait_commit(maker.end(), 5s));
    ASSERT_TRUE(eventually([&] { return cluster.field(1, "flush_lsn") == to_string(maker.end()); }));
    ASSERT_TRUE(eventually([&] { return cluster.field(2, "flush_lsn") == to_string(maker.end()); }));
    ASSERT_TRUE(eventually([&] { return cluster.field(3, "flush_lsn") == to_string(maker.end()); }));
    cluster.kill(2, SIGKILL);
    cluster.kill(3, SIGKILL);
    WalGenerator alone = maker;
    first.append(maker.end(), alone.records(100'000, 700));
    ASSERT_TRUE(eventually([&] { return cluster.field(1, "flush_lsn") == to_string(alone.end()); }));
    EXPECT_EQ(first.commit_lsn(), maker.end());
  }
  cluster.kill(1, SIGKILL);
  cluster.start(2);
  cluster.start(3);
  WalProposer second(cluster.proposer_options());
  const auto elected = second.elect(kElection);
  ASSERT_TRUE(elected.has_value()) << elected.error().message;
  EXPECT_EQ(elected->start_lsn, maker.end());
  WalGenerator next = maker.fork('b');
  const Bytes fresh = next.records(5000, 700);
  second.append(maker.end(), fresh);
  ASSERT_TRUE(second.wait_commit(next.end(), 5s));
  cluster.start(1);
  ASSERT_TRUE(eventually([&] { return cluster.field(1, "commit_lsn") == to_string(next.end()); })) << cluster.status(1);
  const auto read = read_feed(cluster, 1, maker.end(), next.end());
  ASSERT_TRUE(read.has_value()) << read.error().message;
  EXPECT_TRUE(*read == fresh);
}

TEST(Cluster, StockPgReceivewalFollowsAndItsFilesAreTheSafekeepersBytes) {
  const std::string tool = pg::system_postgres().bin_dir + "/pg_receivewal";
  if (!std::filesystem::exists(tool)) GTEST_SKIP() << "no pg_receivewal";
  Cluster cluster(3);
  cluster.create_timeline();
  WalProposer proposer(cluster.proposer_options());
  ASSERT_TRUE(proposer.elect(kElection).has_value());
  const std::filesystem::path target = cluster.dir() / "received";
  std::filesystem::create_directory(target);
  const std::string connection =
      fmt::format("host=127.0.0.1 port={} user=x options='-c tenant_id={} -c timeline_id={}'", cluster.pg(2).port,
                  to_string(cluster.id().tenant), to_string(cluster.id().timeline));
  const std::string log = (cluster.dir() / "pg_receivewal.log").string();
  WalGenerator maker(kStart);
  const auto run = [&](const std::string& connect) {
    // pg_receivewal exits once it has received WAL past --endpos.
    return std::system(fmt::format("timeout 20 {} -D {} -d \"{}\" --no-loop --endpos={} -v >{} 2>&1", tool,
                                   target.string(), connect, to_string(Lsn(maker.end().bytes() - 8)), log)
                           .c_str());
  };
  // pg_receivewal starts at the current segment, so it is run once for each segment.
  for (const size_t bytes : {size_t{500'000}, size_t{17 * 1024 * 1024}}) {
    const Lsn at = maker.end();
    proposer.append(at, maker.records(bytes, 100'000));
    ASSERT_TRUE(proposer.wait_commit(maker.end(), 20s));
    ASSERT_TRUE(eventually([&] { return cluster.field(2, "commit_lsn") == to_string(maker.end()); }));
    ASSERT_EQ(run(connection), 0) << *read_text_file(log);
  }
  for (const std::string name : {"000000010000000000000001", "000000010000000000000002"}) {
    const bool whole = std::filesystem::exists(target / name);
    const auto received = read_file(target / (whole ? name : name + ".partial"));
    const auto stored_segment = read_file(cluster.timeline_dir(2) / name);
    ASSERT_TRUE(received.has_value()) << *read_text_file(log);
    EXPECT_TRUE(*received == *stored_segment) << name;
  }

  // Without a timeline in the connection string, the error names the missing option.
  EXPECT_NE(run(fmt::format("host=127.0.0.1 port={} user=x", cluster.pg(2).port)), 0);
  EXPECT_NE(read_text_file(log)->find("timeline_id"), std::string::npos) << *read_text_file(log);
}

TEST(Cluster, DamagedSyncedWalFailsItsTimelineAndReportsTheLocation) {
  Cluster cluster(1);
  cluster.create_timeline();
  WalGenerator maker(kStart);
  {
    WalProposer proposer(cluster.proposer_options());
    ASSERT_TRUE(proposer.elect(kElection).has_value());
    proposer.append(kStart, maker.records(300'000, 500));
    ASSERT_TRUE(proposer.wait_commit(maker.end(), 5s));
  }
  ASSERT_EQ(cluster.kill(1, SIGTERM), 0);
  {
    std::fstream file(cluster.timeline_dir(1) / "000000010000000000000001", std::ios::in | std::ios::out);
    file.seekp(100'000);
    file.write("damage", 6);
  }
  cluster.start(1);
  // A timeline that was closed cleanly is not verified at startup, so the safekeeper finds the damage only when this
  // proposer uses the timeline. From then on it lists the timeline as broken.
  WalProposer proposer(cluster.proposer_options());
  const auto elected = proposer.elect(3s);
  ASSERT_FALSE(elected.has_value());
  EXPECT_EQ(elected.error().code, ErrorCode::kCorrupt) << elected.error().message;
  EXPECT_EQ(cluster.status(1), "");
  const auto list = http::expect_ok(http::request(cluster.http(1), "GET", "/v1/timeline"));
  ASSERT_TRUE(list.has_value());
  EXPECT_NE(list->find("\"broken\""), std::string::npos);
  EXPECT_NE(list->find("segment 000000010000000000000001 offset 99"), std::string::npos) << *list;
  // Other timelines still work.
  const std::string other = fmt::format(
      R"({{"tenant_id":"{}","timeline_id":"{}","pg_version":15,"system_id":"5","start_lsn":"0/2000028","members":[{}]}})",
      to_string(random_id<TenantId>()), to_string(random_id<TimelineId>()), cluster.members());
  EXPECT_TRUE(http::expect_ok(http::request(cluster.http(1), "POST", "/v1/tenant/timeline", other)).has_value());
}

TEST(Cluster, BriefListingHasOnlyTheFieldsOfTheHealthCheck) {
  Cluster cluster(1);
  cluster.create_timeline();
  const auto list = http::expect_ok(http::request(cluster.http(1), "GET", "/v1/timeline?brief=true"));
  ASSERT_TRUE(list.has_value());
  const nlohmann::json full = parse_json(cluster.status(1));
  nlohmann::json expected;
  for (const char* name :
       {"tenant_id", "timeline_id", "state", "filling", "log_term", "flush_lsn", "commit_lsn", "remote_consistent_lsn"})
    expected[name] = full.at(name);
  expected.update({{"generation", 1}, {"is_joint", false}});  // The placement controller needs these.
  EXPECT_EQ(parse_json(*list).at(0).dump(), expected.dump());
}

TEST(Cluster, TimelinesAreCreatedOnlyOnRequestAndDeletedPermanently) {
  Cluster cluster(1);
  WalProposer early(cluster.proposer_options());
  const auto refused = early.elect(3s);
  ASSERT_FALSE(refused.has_value());
  EXPECT_EQ(refused.error().code, ErrorCode::kNotFound) << refused.error().message;

  cluster.create_timeline();
  cluster.create_timeline();  // Creation is idempotent.
  const auto other = http::request(cluster.http(1), "POST", "/v1/tenant/timeline", cluster.create_body(Lsn(0x2000000)));
  EXPECT_EQ(other->status, 409);
  const auto leave = [&](const char* generation) {
    return http::request(cluster.http(1), "DELETE", cluster.timeline_path() + "?generation=" + generation)->status;
  };
  EXPECT_EQ(leave("x"), 400);
  EXPECT_EQ(leave("0"), 409) << "the safekeeper must reject a deletion from an outdated generation";
  EXPECT_EQ(leave("1"), 200);
  EXPECT_EQ(leave("1"), 404);
  EXPECT_EQ(http::request(cluster.http(1), "DELETE", cluster.timeline_path())->status, 200);
  EXPECT_EQ(http::request(cluster.http(1), "GET", cluster.timeline_path())->status, 404);
  EXPECT_EQ(http::request(cluster.http(1), "POST", "/v1/tenant/timeline", cluster.create_body(kStart))->status, 409);
  cluster.kill(1, SIGKILL);
  cluster.start(1);
  EXPECT_EQ(http::request(cluster.http(1), "POST", "/v1/tenant/timeline", cluster.create_body(kStart))->status, 409);
}

TEST(Cluster, WithoutAComputeMembersCatchUpFromPeersAndFindTheCommitThemselves) {
  const auto broker = broker::BrokerServer::start({"127.0.0.1", 0});
  ASSERT_TRUE(broker.has_value());
  Cluster cluster(3, fmt::format("127.0.0.1:{}", (*broker)->port()));
  cluster.create_timeline();
  WalGenerator maker(kStart);
  {
    WalProposer proposer(cluster.proposer_options());
    ASSERT_TRUE(proposer.elect(kElection).has_value());
    proposer.append(kStart, maker.record(100));
    ASSERT_TRUE(proposer.wait_commit(maker.end(), 5s));
    ASSERT_TRUE(eventually([&] { return cluster.field(3, "commit_lsn") == to_string(maker.end()); }));
    cluster.kill(3, SIGKILL);
    const Lsn at = maker.end();
    proposer.append(at, maker.records(200'000, 900));
    ASSERT_TRUE(proposer.wait_commit(maker.end(), 5s));
    ASSERT_TRUE(eventually([&] { return cluster.field(1, "flush_lsn") == to_string(maker.end()); }));
  }
  cluster.start(3);
  const std::string body =
      fmt::format(R"({{"peer":"{}","log_term":1,"term_history":[{{"term":1,"lsn":"{}"}}],"upto_lsn":"{}"}})",
                  to_string(cluster.pg(1)), to_string(kStart), to_string(maker.end()));
  const auto response =
      http::expect_ok(http::request(cluster.http(3), "POST", cluster.timeline_path() + "/catch_up", body));
  ASSERT_TRUE(response.has_value()) << response.error().message;
  EXPECT_EQ(cluster.field(3, "flush_lsn"), to_string(maker.end()));
  // No proposer sends commit_lsn to safekeeper 3, so it must derive that from the LSNs that the other safekeepers
  // publish through the broker.
  EXPECT_TRUE(eventually([&] { return cluster.field(3, "commit_lsn") == to_string(maker.end()); }))
      << cluster.status(3);
}

// Returns true if all threads of the process are stopped. The signal takes a moment to reach the last one.
bool is_stopped(pid_t pid) {
  for (const auto& thread : std::filesystem::directory_iterator(fmt::format("/proc/{}/task", pid))) {
    std::ifstream file(thread.path() / "stat");
    const std::string stat{std::istreambuf_iterator<char>(file), {}};
    const size_t name_end = stat.rfind(')');
    if (name_end == std::string::npos || stat.compare(name_end, 3, ") T") != 0) return false;
  }
  return true;
}

// Returns the number of unread bytes in the kernel's receive queues of connections to the local `port`.
uint64_t bytes_waiting(uint16_t port) {
  std::ifstream table("/proc/net/tcp");
  const std::string local = fmt::format(":{:04X}", port);
  uint64_t waiting = 0;
  std::string number, from, to, state, queues;
  for (std::string line; std::getline(table, line);) {
    std::istringstream(line) >> number >> from >> to >> state >> queues;  // queues: TX:RX, hexadecimal
    constexpr const char* kEstablished = "01";
    if (!from.ends_with(local) || state != kEstablished) continue;
    waiting += std::stoull(queues.substr(queues.find(':') + 1), nullptr, 16);
  }
  return waiting;
}

// Goal: WAL that a compute sent to a majority just before it died becomes committed without a proposer.
// Method: safekeepers 1 and 2 are stopped while the last records are in their sockets. The proposer exits, and then the
// safekeepers resume.
TEST(Cluster, LastWalOfADeadComputeBecomesCommitted) {
  const auto broker = broker::BrokerServer::start({"127.0.0.1", 0});
  ASSERT_TRUE(broker.has_value());
  Cluster cluster(3, fmt::format("127.0.0.1:{}", (*broker)->port()));
  cluster.create_timeline();
  WalGenerator maker(kStart);
  {
    WalProposer proposer(cluster.proposer_options());
    ASSERT_TRUE(proposer.elect(kElection).has_value());
    proposer.append(kStart, maker.record(100));
    ASSERT_TRUE(proposer.wait_commit(maker.end(), 5s));
    for (int n : {1, 2, 3}) {
      ASSERT_TRUE(eventually([&] { return cluster.field(n, "flush_lsn") == to_string(maker.end()); }));
    }
    cluster.kill(3, SIGKILL);
    cluster.kill(1, SIGSTOP);
    cluster.kill(2, SIGSTOP);
    for (int n : {1, 2}) ASSERT_TRUE(eventually([&] { return is_stopped(cluster.pid(n)); }));
    const Lsn at = maker.end();
    proposer.append(at, maker.record(1000));
    for (int n : {1, 2}) ASSERT_TRUE(eventually([&] { return bytes_waiting(cluster.pg(n).port) >= 1000; }));
    EXPECT_EQ(proposer.commit_lsn(), at);
  }
  cluster.kill(1, SIGCONT);
  cluster.kill(2, SIGCONT);
  for (int n : {1, 2}) {
    EXPECT_TRUE(eventually([&] { return cluster.field(n, "commit_lsn") == to_string(maker.end()); }))
        << cluster.status(n);
  }
}

// Goal: a full disk only suspends a safekeeper's acknowledgements, and the proposer receives an error.
// Method: at two of three safekeepers, the temporary name of the next segment is a symlink to /dev/full for a while.
TEST(Cluster, FullDisksDelayCommitsUntilThereIsFreeSpace) {
  Cluster cluster(3);
  cluster.create_timeline();
  WalProposer proposer(cluster.proposer_options());
  ASSERT_TRUE(proposer.elect(kElection).has_value());
  WalGenerator maker(kStart);
  proposer.append(kStart, maker.records(7 << 20, 100'000));
  ASSERT_TRUE(proposer.wait_commit(maker.end(), 10s));
  const auto block = [&] {
    for (int n : {1, 2}) {
      std::error_code exists;
      std::filesystem::create_symlink("/dev/full", cluster.timeline_dir(n) / "000000010000000000000002.tmp", exists);
    }
  };
  block();
  const Lsn at = maker.end();
  proposer.append(at, maker.records(10 << 20, 100'000));
  const auto has_refused = [&] {
    return (*read_text_file(cluster.log(1)) + *read_text_file(cluster.log(2))).contains("No space left on device");
  };
  const auto began = std::chrono::steady_clock::now();
  while (std::chrono::steady_clock::now() - began < (has_refused() ? 700ms : 60'000ms)) {
    // Recreate the symlinks to /dev/full, because a safekeeper removes its symlink each time it fails to create the
    // segment.
    block();
    std::this_thread::sleep_for(1ms);
  }
  EXPECT_TRUE(has_refused());
  ASSERT_TRUE(proposer.wait_commit(maker.end(), 20s));
  const auto read = read_feed(cluster, 1, at, maker.end());
  EXPECT_TRUE(read.has_value()) << read.error().message;
}

}  // namespace
}  // namespace helium::safekeeper

#endif
