// Goal: old WAL is fetched on request, within limits on disk space and time. The archiver gets only committed segments.
// Method: a temporary directory, and a function that replaces the safekeepers. Unresponsive safekeepers are plain
// listening sockets.

#include "compute/agent/wal/old_wal.h"

#include <gtest/gtest.h>

#include <atomic>
#include <cstdlib>
#include <fstream>
#include <future>

#include "compute/agent/wal/wal_fetch.h"
#include "common/io/durable_file.h"
#include "common/pg/constants.h"
#include "common/walclient/pg_socket.h"

namespace helium::agent {
namespace {

class OldWalTest : public testing::Test {
 protected:
  OldWalTest() {
    char name[] = "/tmp/helium-oldwal-XXXXXX";
    dir_ = ::mkdtemp(name);
    std::filesystem::create_directory(dir_ / "archive_status");
    std::ofstream(segment(10)) << std::string(9000, '\0') << "new";
  }
  ~OldWalTest() override { std::filesystem::remove_all(dir_); }

  std::filesystem::path segment(uint64_t segno) const { return dir_ / pg::wal_segment_name(1, segno); }
  OldWal::Options options(uint64_t min_free_bytes = 0) {
    const auto fetch = [](Lsn from, Lsn upto) -> Result<Bytes> {
      if (from < pg::wal_segment_start(2)) return fail(ErrorCode::kLsnTooOld, "expired");
      return Bytes(std::min<uint64_t>(upto - from, 10000), std::byte{'o'});
    };
    return {dir_, pg::wal_segment_start(10) + 9000, fetch, [this] { return committed_.load(); }, min_free_bytes};
  }
  static int request_segment(OldWal& wal, uint64_t segno, bool to_archive = false) {
    const auto response = std::make_shared<std::promise<int>>();
    std::future<int> responded = response->get_future();
    wal.handle_request({segno, to_archive, [response](int error) { response->set_value(error); }});
    return responded.get();
  }

  std::filesystem::path dir_;
  std::atomic<Lsn> committed_{pg::wal_segment_start(10) + 9000};
};

TEST_F(OldWalTest, RetainsTheLatestSegmentsAndTheOneBeingArchived) {
  OldWal wal(options());
  ASSERT_TRUE(wal.resume_archive(2, 10));
  EXPECT_EQ(request_segment(wal, 1), ENOENT);
  for (uint64_t segno = 2; segno < 10; ++segno) EXPECT_EQ(request_segment(wal, segno, segno == 2), 0);
  for (uint64_t segno = 1; segno < 10; ++segno) EXPECT_EQ(exists(segment(segno)), segno == 2 || segno >= 7) << segno;
  EXPECT_EQ(wal.archive_segno(), 2u);
  std::filesystem::remove(dir_ / "archive_status" / (pg::wal_segment_name(1, 2) + ".ready"));
  EXPECT_EQ(wal.archive_segno(), 3u);
}

TEST_F(OldWalTest, AMissingFirstPageIsFilledAfterPostgresMovesPastIt) {
  OldWal wal(options());
  EXPECT_EQ(request_segment(wal, 10), EIO);
  committed_ = committed_.load() + 8192;
  EXPECT_EQ(request_segment(wal, 10), 0);
  EXPECT_EQ(*read_text_file(segment(10)), std::string(9000, 'o') + "new");
}

TEST_F(OldWalTest, ASegmentIsArchivedWhenItsLastRecordIsCommitted) {
  OldWal wal(options());
  committed_ = Lsn(pg::wal_segment_start(12).bytes() - 8);
  EXPECT_EQ(request_segment(wal, 11, true), EAGAIN);
  EXPECT_EQ(request_segment(wal, 11), 0);
  committed_ = pg::wal_segment_start(12);
  EXPECT_EQ(request_segment(wal, 11, true), 0);
}

TEST_F(OldWalTest, NothingIsFetchedOntoAFullDisk) {
  OldWal wal(options(uint64_t{1} << 60));
  EXPECT_EQ(request_segment(wal, 5), ENOSPC);
  EXPECT_FALSE(exists(segment(5)));
}

TEST_F(OldWalTest, ALongFetchSendsStatusMessagesToTheSafekeeper) {
  const Fd listener = tcp_listen({"127.0.0.1", 0}).value();
  const std::jthread safekeeper([&] {
    walclient::PgSocket reader(tcp_accept(listener).value());
    ASSERT_TRUE(reader.receive_startup(std::chrono::seconds(60)) &&
                reader.send(wire::MessageWriter().ready_for_query().view()));
    // The fake safekeeper sends two pieces of WAL: one after the reader's query, and one after its status message.
    for (const Lsn at : {Lsn(8), Lsn(12)}) {
      ASSERT_TRUE(reader.receive(std::chrono::seconds(20)).value_or(std::nullopt));
      ASSERT_TRUE(reader.send_copy_data({wire::encode_wal_data_header(at, Lsn(16), 0), as_bytes("some")}));
    }
  });
  const Result<Bytes> fetched =
      fetch_wal({{"127.0.0.1", local_port(listener)}}, {{}, Lsn(8), Lsn(16), std::chrono::seconds(60), {}});
  EXPECT_EQ(as_text(fetched.value_or(Bytes())), "somesome");
}

TEST_F(OldWalTest, AFetchFromASilentSafekeeperCanBeCanceled) {
  Result<Fd> silent = tcp_listen({"127.0.0.1", 0});
  ASSERT_TRUE(silent);
  const HostPort address{"127.0.0.1", local_port(*silent)};
  int requested = 0;
  const Result<Bytes> fetched =
      fetch_wal({address, address}, {{}, Lsn(8), Lsn(16), std::chrono::seconds(60), [&] { return ++requested > 3; }});
  ASSERT_FALSE(fetched);
  EXPECT_EQ(fetched.error().code, ErrorCode::kCanceled) << fetched.error().message;
  EXPECT_EQ(requested, 4) << "a canceled fetch must not try the second safekeeper";
}

}  // namespace
}  // namespace helium::agent
