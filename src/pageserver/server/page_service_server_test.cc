// Goal: the page service responds over real sockets, waits for WAL without blocking threads, fences superseded
// computes, and rejects other protocols. Tenants load again after a crash, and damage is confined to one timeline and
// its branches.
// Method: a server on a free port, with handmade timelines in a temporary directory.

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <list>

#include "common/base/testing/eventually.h"
#include "common/base/threads/thread.h"
#include "common/io/accept_backoff.h"
#include "common/io/durable_file.h"
#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/testing/fake_safekeeper.h"
#include "pageserver/metrics.h"
#include "pageserver/server/page_service_server.h"
#include "pageserver/testing/test_timeline.h"
#include "common/object_store/memory_store.h"

namespace helium::pageserver {
namespace {

namespace fs = std::filesystem;
using wire::ServerMessage;

// Ends a test that would hang. It is long, because a large response takes many seconds on a busy or emulated machine.
constexpr Timeout kSocketTimeout = std::chrono::minutes(2);

class Client {
 public:
  Client(uint16_t port, const TenantTimelineId& id, uint64_t term, const ClusterIdentity& cluster = {})
      : socket_(*tcp_connect({"127.0.0.1", port}, kSocketTimeout)) {
    set_recv_timeout(socket_, kSocketTimeout);
    if (cluster.is_known()) send(wire::encode(wire::ClusterName{cluster}));
    send(wire::encode(wire::Hello{id, term, term > 0}));
  }
  Client(uint16_t port, const wire::Hello& hello) : socket_(*tcp_connect({"127.0.0.1", port}, kSocketTimeout)) {
    set_recv_timeout(socket_, kSocketTimeout);
    send(wire::encode(hello));
  }
  void send(const Bytes& frame) { EXPECT_TRUE(send_all(socket_, frame).has_value()); }
  bool gets_a_response() {  // Waits for a response without consuming it.
    char first;
    return ::recv(socket_.get(), &first, 1, MSG_PEEK) == 1;
  }
  Result<ServerMessage> receive() {
    std::array<std::byte, wire::kFrameHeaderSize> header_bytes;
    HELIUM_TRY(recv_exact(socket_, header_bytes));
    HELIUM_ASSIGN(const auto header, wire::decode_frame_header(header_bytes));
    payload_.resize(header.payload_size);
    HELIUM_TRY(recv_exact(socket_, payload_));
    return wire::decode_server_message(header.type, payload_);
  }
  bool is_disconnected() {  // Waits until the server closes the connection or sends a message.
    const auto message = receive();
    return !message && message.error().code != ErrorCode::kTimeout;
  }
  template <typename T>
  T expect() {
    auto message = receive();
    if (!message) {
      ADD_FAILURE() << message.error().message;
      return {};
    }
    if (const auto* error = std::get_if<wire::ErrorReply>(&*message); error && !std::is_same_v<T, wire::ErrorReply>) {
      ADD_FAILURE() << error->error.message;
      return {};
    }
    return std::get<T>(*message);
  }

 private:
  Fd socket_;
  Bytes payload_;
};

class PageService : public TestTimeline {
 protected:
  // Moves the handmade timeline to the directory from which Tenants loads it.
  void SetUp() override {
    TestTimeline::SetUp();
    ASSERT_TRUE(timeline_->announce_history({{1, kStart}}).has_value());
    ingest(full_page(kRel, 0, 1));
    ingest(full_page(kRel, 1, 2));
    at_ = ingest(commit(1001));
    ASSERT_TRUE(timeline_->checkpoint().has_value());
    timeline_.reset();
    const fs::path tenant = dir_ / "ps" / "tenants" / to_string(id_.tenant);
    fs::create_directories(tenant / "timelines");
    std::ofstream(tenant / "tenant") << "helium tenant 1\n";
    fs::rename(dir_ / "root", tenant / "timelines" / to_string(id_.timeline));
    // Left by a simulated crash.
    fs::create_directories(tenant / "timelines" / (to_string(random_id<TimelineId>()) + ".partial"));
    open();
  }
  void open() {
    TenantsOptions options;
    options.data_dir = dir_ / "ps";
    options.timeline = TestTimeline::options();
    options.store = store_options_;
    options.object_store = objects_;
    auto tenants = Tenants::open(options);
    ASSERT_TRUE(tenants.has_value()) << tenants.error().message;
    tenants_ = std::move(*tenants);
    server_ = std::make_unique<PageServiceServer>(*tenants_, metrics_, std::chrono::minutes(10));
    ASSERT_TRUE(server_->start({"127.0.0.1", 0}).has_value());
    if (auto found = tenants_->find(id_)) {
      timeline_ = *found;
      ASSERT_TRUE(timeline_->start_ingest().has_value());
    }
  }
  void close() {
    timeline_.reset();
    server_.reset();
    tenants_.reset();
  }
  void TearDown() override {
    close();
    TestTimeline::TearDown();
  }
  wire::GetPagesRequest pages(uint64_t request, Lsn read, Lsn since, std::vector<uint32_t> blknos) {
    return {request, kRel, {read, since}, std::move(blknos)};
  }

  const TenantTimelineId id_ = root_id_;
  Lsn at_;
  std::shared_ptr<MemoryStore> objects_;
  std::shared_ptr<Metrics> metrics_ = std::make_shared<Metrics>();
  std::unique_ptr<Tenants> tenants_;
  std::unique_ptr<PageServiceServer> server_;
};

TEST_F(PageService, ATwoPhaseFileLargerThanAFrameComesInParts) {
  // Two-phase state that exceeds one frame, as for a transaction with about 17 million subtransactions.
  Bytes state(wire::kMaxFrameLength + 8);
  store<uint32_t>(state.data() + 8, 1002);  // The transaction's xid.
  const Lsn lsn = ingest(RecordBuilder(pg::Rmgr::kXact, 0x10, 1002).main(state));
  Client client(server_->port(), id_, 0);
  client.expect<wire::HelloAck>();
  client.send(encode(wire::BootstrapFilesRequest{1, lsn, {}}));
  // All parts are read before they are joined. Joining can take over ten seconds on an emulator, and the server's TCP
  // timeout ends a connection whose client reads nothing for that long.
  std::vector<wire::ReplyPart> parts;
  std::list<std::string> contents;
  while (parts.empty() || !parts.back().last) {
    const auto message = client.receive();
    ASSERT_TRUE(message.has_value()) << message.error().message;
    wire::ReplyPart& part = parts.emplace_back(std::get<wire::ReplyPart>(*message));
    part.bytes = as_bytes(contents.emplace_back(as_text(part.bytes)));
  }
  wire::ReplyAssembler assembler;
  std::optional<ServerMessage> whole;
  for (const wire::ReplyPart& part : parts) whole = assembler.add(part).value();
  const wire::BootstrapPiece& file = std::get<wire::BootstrapFilesReply>(whole.value()).pieces.at(0);
  EXPECT_EQ(file.path, "pg_twophase/000003EA");
  EXPECT_EQ(file.content.size(), state.size() + 4);  // The file adds a CRC.
}

TEST_F(PageService, GivesSizesPagesAndABootstrap) {
  Client client(server_->port(), id_, 0);
  EXPECT_EQ(client.expect<wire::HelloAck>(), (wire::HelloAck{15, at_}));
  client.send(encode(wire::RelInfoRequest{1, 1663, 5, 16384, {Lsn::max(), Lsn()}}));
  const auto info = client.expect<wire::RelInfoReply>();
  EXPECT_EQ(info.nblocks[0], 2u);
  EXPECT_EQ(info.nblocks[2], std::nullopt);
  client.send(encode(pages(2, Lsn::max(), at_, {1, 0, 7})));
  const auto received = client.expect<wire::GetPagesReply>();
  ASSERT_EQ(received.pages.size(), 3u);
  EXPECT_EQ(static_cast<int>(received.pages[0].page.back()), 2);
  EXPECT_EQ(static_cast<int>(received.pages[1].page.back()), 1);
  EXPECT_EQ(received.pages[2].error->code, ErrorCode::kNotFound);
  client.send(encode(wire::BootstrapRequest{3, at_, ""}));
  const auto bootstrap = client.expect<wire::BootstrapReply>();
  EXPECT_EQ(bootstrap.checkpoint.next_full_xid, 1002u);
  EXPECT_EQ(bootstrap.prev_record_start, last_start_);
  client.send(encode(wire::BootstrapFilesRequest{6, at_, {}}));
  const auto files = client.expect<wire::BootstrapFilesReply>();
  EXPECT_EQ(files.request_id, 6u);
  EXPECT_TRUE(files.pieces.empty() && files.next.empty());
  client.send(encode(wire::BootstrapFilesRequest{7, at_, Bytes(5)}));
  EXPECT_EQ(client.expect<wire::ErrorReply>().error.code, ErrorCode::kCorrupt);
  client.send(encode(wire::BootstrapRequest{4, Lsn(at_.bytes() - 8), ""}));
  EXPECT_EQ(client.expect<wire::ErrorReply>().error.code, ErrorCode::kInvalid);
  client.send(encode(wire::ListRelsRequest{5, 1663, 5, {Lsn::max(), Lsn()}}));
  EXPECT_EQ(client.expect<wire::ListRelsReply>().rels.size(), 1u);
}

TEST_F(PageService, RequestsThatWaitDoNotHoldOthersUp) {
  Client client(server_->port(), id_, 0);
  client.expect<wire::HelloAck>();
  const Lsn future = at_ + 8;
  for (uint64_t request = 1; request <= 20; ++request) client.send(encode(pages(request, Lsn::max(), future, {0})));
  client.send(encode(pages(100, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(client.expect<wire::GetPagesReply>().request_id, 100u);
  ingest(full_page(kRel, 0, 9));
  for (int i = 0; i < 20; ++i) {
    const auto reply = client.expect<wire::GetPagesReply>();
    ASSERT_EQ(reply.pages.size(), 1u);
    EXPECT_EQ(static_cast<int>(reply.pages[0].page.back()), 9);
  }
}

TEST_F(PageService, AClientThatReadsNothingHoldsNobodyUp) {
  Client deaf(server_->port(), id_, 3);
  deaf.expect<wire::HelloAck>();
  const std::vector<uint32_t> blocks(32, 0);  // The responses total 64 MB, more than the socket buffers hold.
  for (uint64_t request = 1; request <= 256; ++request) deaf.send(encode(pages(request, Lsn::max(), Lsn(), blocks)));
  ASSERT_TRUE(deaf.gets_a_response());
  Client other(server_->port(), id_, 0);
  other.expect<wire::HelloAck>();
  for (uint64_t request = 1; request <= 20; ++request) {
    other.send(encode(pages(request, Lsn::max(), Lsn(), {0})));
    EXPECT_EQ(other.expect<wire::GetPagesReply>().request_id, request);
  }
  // The stalled client also does not block a new primary with a higher term.
  Client next(server_->port(), id_, 4);
  next.expect<wire::HelloAck>();
  next.send(encode(pages(1, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(next.expect<wire::GetPagesReply>().request_id, 1u);
  // When the client finally reads, it gets the responses to the accepted requests and then the fencing error.
  size_t responses = 0;
  std::optional<ErrorCode> last;
  while (auto message = deaf.receive()) {
    if (std::holds_alternative<wire::GetPagesReply>(*message)) ++responses;
    if (const auto* error = std::get_if<wire::ErrorReply>(&*message)) last = error->error.code;
  }
  EXPECT_GT(responses, 0u);
  EXPECT_EQ(last, ErrorCode::kFenced);
}

TEST_F(PageService, WithoutAThreadAConnectionIsRefusedAndOthersGoOn) {
  Client client(server_->port(), id_, 0);
  client.expect<wire::HelloAck>();
  simulate_thread_limit = true;
  Client refused(server_->port(), id_, 0);
  EXPECT_TRUE(refused.is_disconnected());
  simulate_thread_limit = false;
  client.send(encode(pages(1, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(client.expect<wire::GetPagesReply>().request_id, 1u);
  Client later(server_->port(), id_, 0);
  later.expect<wire::HelloAck>();
}

TEST_F(PageService, WithoutADescriptorConnectionsWait) {
  Client client(server_->port(), id_, 0);
  client.expect<wire::HelloAck>();
  // Read the page once, so that the server has its files open and needs no new descriptor to read it again.
  client.send(encode(pages(1, Lsn::max(), Lsn(), {0})));
  ASSERT_EQ(client.expect<wire::GetPagesReply>().request_id, 1u);
  const Fd waiting(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  rlimit before{};
  ASSERT_EQ(getrlimit(RLIMIT_NOFILE, &before), 0);
  rlimit none = before;
  none.rlim_cur = 3;  // This prevents new file descriptors. Those that are already open keep working.
  ASSERT_EQ(setrlimit(RLIMIT_NOFILE, &none), 0);
  sockaddr_in where{};
  where.sin_family = AF_INET;
  where.sin_port = htons(server_->port());
  where.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  const int connected = connect(waiting.get(), reinterpret_cast<const sockaddr*>(&where), sizeof(where));
  std::this_thread::sleep_for(3 * AcceptBackoff::kRetryDelay);
  client.send(encode(pages(2, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(client.expect<wire::GetPagesReply>().request_id, 2u)
      << "an existing connection must be served while no file descriptor is free";
  setrlimit(RLIMIT_NOFILE, &before);
  ASSERT_EQ(connected, 0);
  const Bytes hello = wire::encode(wire::Hello{id_, 0, false});
  ASSERT_TRUE(send_all(waiting, hello).has_value());
  set_recv_timeout(waiting, kSocketTimeout);
  std::array<std::byte, 8> response;
  EXPECT_TRUE(recv_exact(waiting, response).has_value())
      << "the waiting connection must be served once a file descriptor is free";
}

size_t threads_of_this_process() {
  return static_cast<size_t>(std::distance(fs::directory_iterator("/proc/self/task"), fs::directory_iterator()));
}

TEST_F(PageService, AnIdleTimelineHasNoThreadsAndGetsThemBack) {
  std::this_thread::sleep_for(std::chrono::seconds(3));  // Let the threads of SetUp's flush exit.
  const size_t idle = threads_of_this_process();
  for (int round = 0; round < 2; ++round) {
    ingest(full_page(kRel, 0, static_cast<uint8_t>(round)));
    ASSERT_TRUE(timeline_->checkpoint().has_value())
        << "the checkpoint must succeed, by starting a flush thread on demand";
    tenants_->hint_source(id_.tenant, id_.timeline, {"127.0.0.1", 1}, Lsn::max());  // Nothing listens on that port.
    EXPECT_TRUE(eventually([&] { return threads_of_this_process() > idle; }));
    EXPECT_TRUE(eventually([&] { return threads_of_this_process() == idle; }));
  }
}

TEST_F(PageService, ReadsAtItsOwnPositionNeverSeeALaterPage) {
  Client client(server_->port(), id_, 0);
  client.expect<wire::HelloAck>();
  ingest(full_page(kRel, 0, 9));
  client.send(encode(pages(1, at_, Lsn(), {0})));
  EXPECT_EQ(static_cast<int>(client.expect<wire::GetPagesReply>().pages[0].page.back()), 1);
}

TEST_F(PageService, ACutoffThatOvertakesARequestFailsNoPrimary) {
  const Lsn later = ingest(commit(1500));
  ASSERT_TRUE(timeline_->checkpoint().has_value());
  ASSERT_TRUE(timeline_->store()->history().advance_gc_cutoff(later, 0).has_value());
  Client primary(server_->port(), id_, 3), tool(server_->port(), id_, 0);
  for (Client* client : {&primary, &tool}) {
    client->expect<wire::HelloAck>();
    client->send(encode(pages(1, at_, Lsn(), {0})));
  }
  EXPECT_EQ(static_cast<int>(primary.expect<wire::GetPagesReply>().pages[0].page.back()), 1);
  EXPECT_EQ(tool.expect<wire::ErrorReply>().error.code, ErrorCode::kLsnTooOld);
}

TEST_F(PageService, ASupersededComputeIsNotifiedImmediatelyAndDisconnected) {
  Client old_compute(server_->port(), id_, 3);
  old_compute.expect<wire::HelloAck>();
  Client tool(server_->port(), id_, 0);
  tool.expect<wire::HelloAck>();
  Client new_compute(server_->port(), id_, 4);
  new_compute.expect<wire::HelloAck>();
  const auto error_reply = old_compute.expect<wire::ErrorReply>();
  EXPECT_EQ(error_reply.request_id, 0u);
  EXPECT_EQ(error_reply.error.code, ErrorCode::kFenced);
  EXPECT_TRUE(old_compute.is_disconnected());
  Client again(server_->port(), id_, 3);
  EXPECT_EQ(again.expect<wire::ErrorReply>().error.code, ErrorCode::kFenced);
  tool.send(encode(pages(1, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(tool.expect<wire::GetPagesReply>().pages.size(), 1u);
  // A later term in the WAL stream also fences the compute.
  ASSERT_TRUE(timeline_->announce_history({{1, kStart}, {5, at_}}).has_value());
  EXPECT_EQ(new_compute.expect<wire::ErrorReply>().error.code, ErrorCode::kFenced);
}

TEST_F(PageService, APrimaryGetsNoBootstrapBeforeTheEndOfCommittedWal) {
  const Lsn end = ingest(commit(1002));
  // The primary connects with term 1, the same term that wrote the WAL after `at_`. `tool` is not a primary.
  Client primary(server_->port(), id_, 1), tool(server_->port(), id_, 0);
  for (Client* each : {&primary, &tool}) {
    each->expect<wire::HelloAck>();
    each->send(encode(wire::BootstrapRequest{1, at_, ""}));
  }
  const Error refusal = primary.expect<wire::ErrorReply>().error;
  EXPECT_EQ(refusal.code, ErrorCode::kExists);
  EXPECT_TRUE(refusal.message.contains("helium timeline restore BRANCH --lsn " + to_string(end))) << refusal.message;
  EXPECT_EQ(tool.expect<wire::BootstrapReply>().lsn, at_);

  primary.send(encode(wire::BootstrapRequest{2, end, ""}));
  EXPECT_EQ(primary.expect<wire::BootstrapReply>().lsn, end);
  timeline_->note_committed(end + 8);
  primary.send(encode(wire::BootstrapRequest{3, end, ""}));
  EXPECT_EQ(primary.expect<wire::ErrorReply>().error.code, ErrorCode::kExists);
}

TEST_F(PageService, APrimaryGetsNoPagesOnceWalOfAnotherHistoryIsIngested) {
  const wire::Hello hello{id_, 2, true, {{1, kStart}, {2, at_}}};
  Client primary(server_->port(), hello);
  primary.expect<wire::HelloAck>();
  primary.send(encode(pages(1, Lsn::max(), at_, {0})));
  EXPECT_EQ(primary.expect<wire::GetPagesReply>().pages.size(), 1u);

  ingest(full_page(kRel, 0, 9));  // This record belongs to term 1.
  primary.send(encode(pages(2, Lsn::max(), at_, {0})));
  EXPECT_EQ(primary.expect<wire::ErrorReply>().error.code, ErrorCode::kExists);
  EXPECT_EQ(Client(server_->port(), hello).expect<wire::ErrorReply>().error.code, ErrorCode::kExists);
}

TEST_F(PageService, AnImplausibleTermIsRefusedAndFencesNobody) {
  Client compute(server_->port(), id_, 3);
  compute.expect<wire::HelloAck>();
  for (const uint64_t term : {UINT64_MAX, uint64_t{1} << 62, uint64_t{1} << 50}) {
    Client absurd(server_->port(), id_, term);
    EXPECT_EQ(absurd.expect<wire::ErrorReply>().error.code, ErrorCode::kInvalid) << term;
  }
  compute.send(encode(pages(1, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(compute.expect<wire::GetPagesReply>().pages.size(), 1u);
  Client next(server_->port(), id_, 4);
  next.expect<wire::HelloAck>();
}

TEST_F(PageService, AClaimedTermEndsWithItsConnection) {
  {
    Client claims(server_->port(), id_, uint64_t{1} << 39);
    claims.expect<wire::HelloAck>();
  }
  for (int i = 0;; ++i) {  // Retry until the server notices the closed connection.
    Client next(server_->port(), id_, 2);
    const auto response = next.receive();
    ASSERT_TRUE(response.has_value()) << response.error().message;
    if (std::holds_alternative<wire::HelloAck>(*response)) break;
    ASSERT_LT(i, 600)
        << "a compute with term 2 must be accepted after the connection that claimed a higher term closes";
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  }
}

class ColdPageService : public PageService {
 protected:
  void SetUp() override {
    store_options_.disk = disk_;
    store_options_.block_cache = std::make_shared<layer::BlockCache>(0);
    PageService::SetUp();
  }
  const std::shared_ptr<layer::FaultDisk> disk_ = std::make_shared<layer::FaultDisk>(0);
};

TEST_F(ColdPageService, AComputeSupersededDuringAReadDoesNotGetThePage) {
  Client compute(server_->port(), id_, 3);
  compute.expect<wire::HelloAck>();
  const auto announced = std::make_shared<std::atomic<bool>>(false);
  disk_->before_read([this, announced]() -> Status {
    if (announced->exchange(true)) return {};
    EXPECT_TRUE(timeline_->announce_history({{1, kStart}, {5, at_}}).has_value());
    return {};
  });
  compute.send(encode(pages(1, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(compute.expect<wire::ErrorReply>().error.code, ErrorCode::kFenced);
  EXPECT_TRUE(*announced);
}

TEST_F(PageService, RequestsMayComeTogetherAndInPieces) {
  Client client(server_->port(), id_, 0);
  client.expect<wire::HelloAck>();
  ByteWriter all;
  for (uint32_t id = 1; id <= 200; ++id) all.raw(encode(pages(id, Lsn::max(), Lsn(), {id % 2})));
  std::set<uint64_t> result;
  const auto take_upto = [&](size_t count) {
    while (result.size() < count) {
      const auto reply = client.expect<wire::GetPagesReply>();
      ASSERT_TRUE(result.insert(reply.request_id).second);
      ASSERT_EQ(reply.pages.at(0).page.back(), std::byte(1 + reply.request_id % 2));
    }
  };
  const Bytes bytes = all.take();
  size_t sent = 0;
  for (const size_t upto : {bytes.size() / 4 + 2, bytes.size() - 3, bytes.size()}) {
    client.send(Bytes(bytes.data() + std::exchange(sent, upto), bytes.data() + upto));
    take_upto(upto * 200 / bytes.size());
  }
}

// A fixture in which reads from the disk or the object store hang until the test releases them. It has a second tenant.
class SlowPageService : public ColdPageService {
 protected:
  void SetUp() override {
    objects_ = std::make_shared<MemoryStore>();
    objects_->before = [this](MemoryStore::Operation operation, std::string_view key) {
      return hang_if(store_hangs_ && operation == MemoryStore::Operation::kGet &&
                     key.contains(to_string(id_.timeline)));
    };
    disk_->before_read([this] { return hang_if(disk_hangs_); });
    ColdPageService::SetUp();
    const TenantsOptions options = tenants_->options();
    close();
    ASSERT_TRUE(Tenant::make_dir(options, other_.tenant).has_value());
    create_test_root(Tenant::dir(options, other_.tenant) / "timelines" / to_string(other_.timeline), other_.timeline,
                     store_options_);
    open();
  }
  void TearDown() override {
    is_released_ = true;
    ColdPageService::TearDown();
  }
  Status hang_if(bool hangs) {
    hanging_ += hangs;
    while (hangs && !is_released_) std::this_thread::sleep_for(std::chrono::milliseconds(10));
    return {};
  }
  Client connect(const TenantTimelineId& id) {
    Client client(server_->port(), id, 0);
    client.expect<wire::HelloAck>();
    return client;
  }
  void expect_the_other_is_served() {
    Client client = connect(other_);
    client.send(encode(wire::ListRelsRequest{1, 1663, 5, {Lsn::max(), Lsn()}}));
    client.expect<wire::ListRelsReply>();
    client.send(encode(wire::RelInfoRequest{2, 1663, 5, 16384, {Lsn::max(), Lsn()}}));
    client.expect<wire::RelInfoReply>();
  }

  const TenantTimelineId other_{random_id<TenantId>(), random_id<TimelineId>()};
  std::atomic<bool> disk_hangs_{false}, store_hangs_{false}, is_released_{false};
  std::atomic<int> hanging_{0};
};

TEST_F(SlowPageService, ACachedPageNeedsNoWorker) {
  Client client = connect(id_);
  client.send(encode(pages(1, Lsn::max(), Lsn(), {0})));
  client.expect<wire::GetPagesReply>();
  disk_hangs_ = true;
  for (uint64_t id = 2; id < 200; ++id) client.send(encode(pages(id, Lsn::max(), Lsn(), {1})));
  client.send(encode(pages(200, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(client.expect<wire::GetPagesReply>().request_id, 200u);
}

TEST_F(SlowPageService, ListsHoldUpNeitherPagesNorTheListsOfOthers) {
  disk_hangs_ = true;
  std::vector<Client> listers;
  for (int i = 0; i < 10; ++i)
    listers.emplace_back(connect(id_)).send(encode(wire::ListRelsRequest{1, 1663, 5, {Lsn::max(), Lsn()}}));
  ASSERT_TRUE(eventually([&] { return hanging_ >= 2; }));
  Client client = connect(id_);
  disk_hangs_ = false;  // This affects only new reads.
  client.send(encode(pages(1, Lsn::max(), Lsn(), {0})));
  client.expect<wire::GetPagesReply>();
  expect_the_other_is_served();
}

TEST_F(SlowPageService, AHangingObjectStoreDelaysOnlyRequestsThatNeedIt) {
  const auto evict = [&](const TenantTimelineId& id) {
    const auto store = (*tenants_->find(id))->store();
    ASSERT_TRUE(eventually([&] { return store->remote().upload().has_value(); }));
    store->remote().evict();
    ASSERT_EQ(store->stats().resident_bytes, 0u);
  };
  ASSERT_TRUE(timeline_->data_checksums().has_value());
  ingest(full_page(kRel, 2, 3));
  evict(id_);
  evict(other_);
  ASSERT_TRUE(timeline_->checkpoint().has_value());  // The new page is now on the local disk.
  store_hangs_ = true;
  Client client = connect(id_);
  for (uint64_t id = 1; id <= 200; ++id) client.send(encode(pages(id, Lsn::max(), Lsn(), {1})));
  ASSERT_TRUE(eventually([&] { return hanging_ > 0; }));
  client.send(encode(pages(201, Lsn::max(), Lsn(), {2})));
  EXPECT_EQ(client.expect<wire::GetPagesReply>().request_id, 201u);
  expect_the_other_is_served();
  is_released_ = true;
  for (int i = 0; i < 200; ++i) ASSERT_EQ(client.expect<wire::GetPagesReply>().pages.at(0).page.back(), std::byte{2});
}

TEST_F(PageService, AConnectionWhoseTimelineWasClosedIsEnded) {
  Client client(server_->port(), id_, 1);
  client.expect<wire::HelloAck>();
  timeline_->close();  // Close the timeline, as a rebuild does.
  const auto error_reply = client.expect<wire::ErrorReply>();
  EXPECT_EQ(error_reply.request_id, 0u);
  EXPECT_EQ(error_reply.error.code, ErrorCode::kUnavailable)
      << "the error must be retryable, so that the client reconnects";
  EXPECT_TRUE(client.is_disconnected());
}

TEST_F(PageService, ProtocolViolationsAreRefused) {
  const Fd http = std::move(*tcp_connect({"127.0.0.1", server_->port()}, kSocketTimeout));
  ASSERT_TRUE(send_all(http, as_bytes("GET / HTTP/1.1\r\n\r\n")).has_value());
  set_recv_timeout(http, kSocketTimeout);
  std::array<std::byte, 4096> response;
  EXPECT_TRUE(recv_some(http, response).has_value())
      << "the server must reply with an error before it closes the connection";
  Client unknown(server_->port(), {id_.tenant, random_id<TimelineId>()}, 0);
  EXPECT_EQ(unknown.expect<wire::ErrorReply>().error.code, ErrorCode::kNotFound);
  Client client(server_->port(), id_, 0);
  client.expect<wire::HelloAck>();
  client.send(encode(pages(0, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(client.expect<wire::ErrorReply>().error.code, ErrorCode::kInvalid);
}

TEST_F(PageService, AComputeOfAnotherClusterIsRefusedAndFencesNobody) {
  set_own_cluster({"1111", "/one"});
  Client ours(server_->port(), id_, 3, {"1111", "/one"});
  ours.expect<wire::HelloAck>();
  Client other(server_->port(), id_, 4, {"2222", "/two"});
  const auto refusal = other.expect<wire::ErrorReply>();
  set_own_cluster({});
  EXPECT_EQ(refusal.error.code, ErrorCode::kInvalid);
  EXPECT_NE(refusal.error.message.find("cluster 1111 in '/one', not to cluster 2222 in '/two'"), std::string::npos)
      << refusal.error.message;
  EXPECT_TRUE(other.is_disconnected());
  ours.send(encode(pages(1, Lsn::max(), Lsn(), {0})));
  EXPECT_EQ(ours.expect<wire::GetPagesReply>().pages.size(), 1u);
}

TEST_F(PageService, ADamagedTimelineIsBrokenAndSoAreItsBranchesAndNoOther) {
  const TimelineId branch = random_id<TimelineId>();
  ASSERT_TRUE(tenants_->create_timeline(id_.tenant, {.id = branch, .ancestor_id = id_.timeline}).has_value());
  EXPECT_EQ(tenants_->create_timeline(id_.tenant, {.id = branch, .ancestor_id = id_.timeline}).error().code,
            ErrorCode::kExists);
  close();
  open();
  ASSERT_TRUE(tenants_->find({id_.tenant, branch}).has_value());
  EXPECT_EQ(tenants_->list_timelines(id_.tenant)->size(), 2u)
      << "the timeline whose creation crashed must not be listed";
  close();
  const fs::path index =
      dir_ / "ps" / "tenants" / to_string(id_.tenant) / "timelines" / to_string(id_.timeline) / "index";
  Bytes bytes = *read_file(index);
  bytes[bytes.size() / 2] ^= std::byte{1};
  ASSERT_TRUE(write_durable(index, bytes).has_value());
  open();
  EXPECT_EQ(tenants_->find(id_).error().code, ErrorCode::kCorrupt);
  EXPECT_EQ(tenants_->find({id_.tenant, branch}).error().code, ErrorCode::kCorrupt);
  EXPECT_TRUE(tenants_->create_tenant(random_id<TenantId>()).has_value());
}

TEST_F(PageService, CreatingABranchCopiesNoPages) {
  const TimelineId branch = random_id<TimelineId>();
  ASSERT_TRUE(tenants_->create_timeline(id_.tenant, {.id = branch, .ancestor_id = id_.timeline}).has_value());
  const auto stored_bytes = [&](const TimelineId& timeline) {
    const layer::StoreStats stats = (*tenants_->find({id_.tenant, timeline}))->store()->stats();
    return stats.layer_file_bytes + stats.open_bytes;
  };
  EXPECT_LT(stored_bytes(branch), stored_bytes(id_.timeline));
  EXPECT_LT(stored_bytes(branch), 1024u) << "a new branch stores only a few bytes of metadata";
}

TEST_F(PageService, OneTenantGetsThreeQuartersOfTheConnections) {
  PageServiceServer small(*tenants_, metrics_, std::chrono::minutes(10), 8);
  ASSERT_TRUE(small.start({"127.0.0.1", 0}));
  std::list<Client> clients;
  for (int i = 0; i < 6; ++i) clients.emplace_back(small.port(), id_, 0).expect<wire::HelloAck>();
  EXPECT_TRUE(Client(small.port(), id_, 0).expect<wire::ErrorReply>().error.message.contains("full share"));
}

}  // namespace
}  // namespace helium::pageserver
