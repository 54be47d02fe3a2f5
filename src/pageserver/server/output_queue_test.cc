// Goal: a sender never waits for a peer that does not read, no data is lost or reordered, and a peer that stops reading
// is disconnected.
// Method: a socket pair with small buffers, and a peer that reads late or never.

#include "pageserver/server/output_queue.h"

#include <gtest/gtest.h>
#include <sys/socket.h>

#include <atomic>

#include "common/io/net.h"

namespace helium::pageserver {
namespace {

class Output : public testing::Test {
 protected:
  void SetUp() override {
    make(std::chrono::minutes(10));
    ASSERT_TRUE(sender_.start().has_value());
  }
  void make(Clock::duration timeout) {
    int pair[2];
    ASSERT_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair), 0);
    const int small = 16384;
    setsockopt(pair[0], SOL_SOCKET, SO_SNDBUF, &small, sizeof(small));
    queue_ = std::make_shared<OutputQueue>(Fd(pair[0]), timeout);
    peer_ = Fd(pair[1]);
    set_recv_timeout(peer_, std::chrono::seconds(60));
  }
  void push(size_t size, int fill) {
    if (queue_->push(Bytes(size, static_cast<std::byte>(fill)))) sender_.watch(queue_);
  }
  // Returns true if the next `size` received bytes all equal `fill`.
  bool gets(size_t size, int fill) {
    Bytes bytes(size);
    if (!recv_exact(peer_, bytes)) return false;
    return bytes == Bytes(size, static_cast<std::byte>(fill));
  }

  std::shared_ptr<OutputQueue> queue_;
  OutputSender sender_;
  Fd peer_;
};

TEST_F(Output, APushNeverWaitsAndAllArrivesInOrder) {
  constexpr size_t kFrame = 300'000;
  for (int i = 0; i < 50; ++i) push(kFrame, i);  // The peer is not reading yet.
  for (int i = 0; i < 50; ++i) ASSERT_TRUE(gets(kFrame, i)) << i;
  push(10, 77);
  EXPECT_TRUE(gets(10, 77));
}

TEST_F(Output, SpaceIsReservedBeforeARequestIsAccepted) {
  ASSERT_TRUE(queue_->reserve(OutputQueue::kMaxBytes))
      << "an empty queue must allow a reservation of its whole capacity";
  std::atomic<bool> reserved = false;
  std::thread second([&] { reserved = queue_->reserve(1'000'000); });
  push(OutputQueue::kMaxBytes, 1);
  queue_->release(OutputQueue::kMaxBytes);
  std::this_thread::sleep_for(std::chrono::milliseconds(50));
  EXPECT_FALSE(reserved) << "the reservation must wait while the unsent response fills the queue";
  EXPECT_TRUE(gets(OutputQueue::kMaxBytes, 1));
  second.join();
  EXPECT_TRUE(reserved);
}

TEST_F(Output, APeerThatReadsNothingIsDisconnectedAndWaitersResume) {
  make(std::chrono::milliseconds(100));
  push(OutputQueue::kMaxBytes, 1);
  EXPECT_FALSE(queue_->reserve(OutputQueue::kMaxBytes))
      << "the waiting reservation must fail when the connection is closed";
  EXPECT_TRUE(queue_->closed());
  Bytes bytes(OutputQueue::kMaxBytes);
  EXPECT_FALSE(recv_exact(peer_, bytes)) << "the peer must be disconnected before it receives the whole response";
}

TEST_F(Output, QueuedDataIsStillSentAfterFinish) {
  push(1'000'000, 5);
  queue_->finish();
  push(10, 6);
  EXPECT_FALSE(queue_->reserve(1));
  std::thread drainer([&] { queue_->drain(); });
  EXPECT_TRUE(gets(1'000'000, 5));
  Bytes byte(1);
  EXPECT_FALSE(recv_exact(peer_, byte));
  drainer.join();
}

TEST_F(Output, TheQueuesOfATenantHaveACommonLimit) {
  const auto account = TenantAccount::of({{9}});
  queue_->set_account(account);
  const auto other_queues = account->reserve(Resource::kResponseMemoryBytes, OutputQueue::kTenantMaxBytes, UINT64_MAX);
  push(1 << 20, 1);
  EXPECT_FALSE(queue_->closed());
  push(1 << 20, 2);
  EXPECT_TRUE(queue_->closed());
  EXPECT_EQ(account->used(Resource::kResponseMemoryBytes), OutputQueue::kTenantMaxBytes);
}

}  // namespace
}  // namespace helium::pageserver
