#include "compute/old_wal.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <libpq-fe.h>
#include <poll.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <string>

#include "io/durable_file.h"
#include "pg/constants.h"

namespace helium::compute {
namespace {

using Clock = std::chrono::steady_clock;
constexpr std::chrono::milliseconds kTick{100};  // how soon a cancel is seen
constexpr std::chrono::seconds kPatience{10};  // a safekeeper that gives no WAL for so long is given up

struct Finish {
  void operator()(PGconn* connection) const { PQfinish(connection); }
};
struct Clear {
  void operator()(PGresult* result) const { PQclear(result); }
};
using Connection = std::unique_ptr<PGconn, Finish>;

std::unexpected<Error> failed(const Connection& connection) {
  std::string text = PQerrorMessage(connection.get());
  while (!text.empty() && (text.back() == '\n' || text.back() == ' ')) text.pop_back();
  return fail(ErrorCode::kUnavailable, text);
}

using Canceled = std::function<bool()>;

// Until the socket is ready, in short pieces.
Status wait_ready(const Connection& connection, short events, Clock::time_point deadline, const Canceled& canceled) {
  while (true) {
    if (canceled && canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    const auto left = std::chrono::duration_cast<std::chrono::milliseconds>(deadline - Clock::now());
    if (left.count() <= 0) return fail(ErrorCode::kUnavailable, "the safekeeper gives no more");
    pollfd ready{PQsocket(connection.get()), events, 0};
    if (::poll(&ready, 1, static_cast<int>(std::min(left, kTick).count())) > 0) return {};
  }
}

Status wait_connected(const Connection& connection, Clock::time_point deadline, const Canceled& canceled) {
  if (PQstatus(connection.get()) == CONNECTION_BAD) return failed(connection);
  PostgresPollingStatusType next = PGRES_POLLING_WRITING;
  while (next != PGRES_POLLING_OK) {
    if (next == PGRES_POLLING_FAILED) return failed(connection);
    HELIUM_TRY(wait_ready(connection, next == PGRES_POLLING_READING ? POLLIN : POLLOUT, deadline, canceled));
    next = PQconnectPoll(connection.get());
  }
  return {};
}

Result<Connection> start_replication(const HostPort& safekeeper, const TenantTimelineId& timeline, Lsn start,
                                     const Canceled& canceled) {
  const Clock::time_point deadline = Clock::now() + kPatience;
  const std::string port = std::to_string(safekeeper.port);
  const std::string options = fmt::format("-c tenant_id={} -c timeline_id={} -c wal_sender_timeout=0",
                                          to_string(timeline.tenant), to_string(timeline.timeline));
  const char* const names[] = {"host",    "port",             "user",    "replication",
                               "options", "application_name", "sslmode", nullptr};
  const char* const values[] = {safekeeper.host.c_str(), port.c_str(),  "cloud_admin", "true",
                                options.c_str(),         "compute_ctl", "disable",     nullptr};
  Connection connection(PQconnectStartParams(names, values, 0));
  if (!connection) return fail(ErrorCode::kUnavailable, "out of memory");
  HELIUM_TRY(wait_connected(connection, deadline, canceled));
  const std::string command = fmt::format("START_REPLICATION PHYSICAL {}", to_string(start));
  if (PQsendQuery(connection.get(), command.c_str()) != 1) return failed(connection);
  while (PQisBusy(connection.get()) == 1) {
    HELIUM_TRY(wait_ready(connection, POLLIN, deadline, canceled));
    if (PQconsumeInput(connection.get()) != 1) return failed(connection);
  }
  const std::unique_ptr<PGresult, Clear> result(PQgetResult(connection.get()));
  if (PQresultStatus(result.get()) != PGRES_COPY_BOTH) return failed(connection);
  return connection;
}

// kLsnTooOld: it does not have that WAL.
std::unexpected<Error> why_ended(const Connection& connection) {
  const std::unique_ptr<PGresult, Clear> result(PQisBusy(connection.get()) == 1 ? nullptr : PQgetResult(connection.get()));
  const char* const state = PQresultErrorField(result.get(), PG_DIAG_SQLSTATE);
  if (state == nullptr) return fail(ErrorCode::kUnavailable, "the safekeeper ended the stream");
  return fail(std::string_view(state) == "58P01" ? ErrorCode::kLsnTooOld : ErrorCode::kUnavailable, failed(connection).error().message);
}

Result<std::string> next_message(const Connection& connection, Clock::time_point deadline, const Canceled& canceled) {
  while (true) {
    if (canceled && canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    char* data = nullptr;
    const int size = PQgetCopyData(connection.get(), &data, 1);
    if (size > 0) {
      std::string message(data, static_cast<size_t>(size));
      PQfreemem(data);
      return message;
    }
    if (size == -1) return why_ended(connection);
    if (size == -2) return failed(connection);
    HELIUM_TRY(wait_ready(connection, POLLIN, deadline, canceled));
    if (PQconsumeInput(connection.get()) != 1) return failed(connection);
  }
}

Result<uint64_t> free_bytes(const std::filesystem::path& folder) {
  struct statvfs disk;
  if (::statvfs(folder.c_str(), &disk) != 0) return fail_errno("look for room in " + folder.string(), errno);
  return uint64_t{disk.f_bavail} * disk.f_frsize;
}

class SegmentWriter {
 public:
  SegmentWriter(const std::filesystem::path& folder, uint64_t keep_free) : folder_(folder), keep_free_(keep_free) {}

  // What this one made, after a full disk.
  void remove_all() {
    file_.reset();
    for (const std::filesystem::path& path : made_) ::unlink(path.c_str());
  }

  Status write(Lsn at, ByteView bytes) {
    while (!bytes.empty()) {
      if (const uint64_t segno = pg::wal_segment_number(at); segno != segno_ || !file_) {
        const std::filesystem::path path = folder_ / pg::wal_segment_name(1, segno);
        if (::access(path.c_str(), F_OK) != 0) {
          HELIUM_ASSIGN(const uint64_t available, free_bytes(folder_));
          if (available < keep_free_ + pg::kWalSegmentSize)
            return fail(ErrorCode::kNoSpace, fmt::format("{} MB are free, {} MB are kept for the compute", available >> 20, keep_free_ >> 20));
          made_.push_back(path);
        }
        HELIUM_ASSIGN(file_, open_file(path, O_CREAT | O_WRONLY, 0600));
        if (const int error = ::posix_fallocate(file_.get(), 0, pg::kWalSegmentSize); error != 0)
          return fail_errno(fmt::format("reserve space for WAL before {}", to_string(at)), error);
        segno_ = segno;
      }
      const uint32_t offset = pg::wal_segment_offset(at);
      const size_t part = std::min<size_t>(bytes.size(), pg::kWalSegmentSize - offset);
      HELIUM_TRY(pwrite_all(file_, bytes.first(part), offset));
      bytes = bytes.subspan(part);
      at = at + part;
    }
    return {};
  }

 private:
  const std::filesystem::path& folder_;
  const uint64_t keep_free_;
  std::vector<std::filesystem::path> made_;
  Fd file_;
  uint64_t segno_ = 0;
};

struct Progress {
  Lsn start;
  Lsn at;
  Lsn upto;
};

// Moves `at` on as far as it gets. Errors of the disk end the attempt for good: `disk_failed`.
Status fetch_from(const HostPort& safekeeper, const TenantTimelineId& timeline, SegmentWriter& writer, Progress& progress,
                  const OldWalOptions& options, bool& disk_failed) {
  HELIUM_ASSIGN(const Connection connection, start_replication(safekeeper, timeline, progress.at, options.canceled));
  Clock::time_point deadline = Clock::now() + kPatience;
  while (progress.at < progress.upto) {
    HELIUM_ASSIGN(const std::string& message, next_message(connection, deadline, options.canceled));
    constexpr size_t kWalHead = 1 + 8 + 8 + 8;  // 'w', start, end of WAL, time
    if (!message.starts_with('w')) continue;
    if (message.size() < kWalHead) return fail(ErrorCode::kUnavailable, "a malformed message of WAL");
    const Lsn start(__builtin_bswap64(load<uint64_t>(message.data() + 1)));
    if (start != progress.at)
      return fail(ErrorCode::kUnavailable, fmt::format("WAL at {} came, {} was expected", to_string(start), to_string(progress.at)));
    ByteView wal = as_bytes(message).subspan(kWalHead);
    wal = wal.first(std::min<uint64_t>(wal.size(), progress.upto - progress.at));
    if (Status written = writer.write(progress.at, wal); !written) {
      disk_failed = true;
      return written;
    }
    progress.at = progress.at + wal.size();
    deadline = Clock::now() + kPatience;  // keepalives do not count: it may lag behind `upto`
    if (options.on_progress) options.on_progress(progress.at - progress.start, progress.upto - progress.start);
  }
  return {};
}

// Each goes on where the one before failed. A segment that is gone costs only the slots that need it.
Status fetch_from_any(std::vector<walclient::Safekeeper> safekeepers, const TenantTimelineId& timeline, SegmentWriter& writer,
                      Progress& progress, const OldWalOptions& options, bool& disk_failed) {
  Status fetched = fail(ErrorCode::kUnavailable, "no safekeeper is known");
  while (true) {
    Lsn gone;
    for (const walclient::Safekeeper& safekeeper : std::exchange(safekeepers, {})) {
      fetched = fetch_from(safekeeper.address, timeline, writer, progress, options, disk_failed);
      if (fetched || disk_failed || fetched.error().code == ErrorCode::kCanceled) return fetched;
      if (fetched.error().code != ErrorCode::kLsnTooOld) continue;  // a silent one is not waited for at each segment
      gone = progress.at;
      safekeepers.push_back(safekeeper);
    }
    const Lsn next = pg::wal_segment_start(pg::wal_segment_number(progress.at) + 1);
    if (gone != progress.at || next >= progress.upto) return fetched;
    progress.start = progress.at = next;
  }
}

}  // namespace

Lsn old_wal_that_fits(Lsn from, Lsn upto, uint64_t available, uint64_t keep_free) {
  const uint64_t first = pg::wal_segment_number(from), last = pg::wal_segment_number(upto);
  const uint64_t room = available > keep_free ? (available - keep_free) / pg::kWalSegmentSize : 0;
  // The last one holds the compute's start, and is there already.
  if (room == 0 && first < last) return upto;
  return pg::wal_segment_start(last - first > room ? last - room : first);
}

Result<Lsn> fetch_old_wal(const std::vector<walclient::Safekeeper>& safekeepers, const TenantTimelineId& timeline, Lsn from,
                          Lsn upto, const OldWalOptions& options) {
  const auto context = [&](Lsn at) {
    return fmt::format("fetch WAL from {} to {} (it ended at {})", to_string(from), to_string(upto), to_string(at));
  };
  HELIUM_ASSIGN(const uint64_t available, free_bytes(options.pg_wal));
  const Lsn start = old_wal_that_fits(from, upto, available, options.keep_free_bytes);
  if (start == upto) {
    return fail(Error{ErrorCode::kNoSpace, fmt::format("{} MB are free, {} MB are kept for the compute: make room, or drop the slot",
                                                       available >> 20, options.keep_free_bytes >> 20)}.context(context(start)));
  }
  Progress progress{start, start, upto};
  SegmentWriter writer(options.pg_wal, options.keep_free_bytes);
  bool disk_failed = false;
  Status fetched = fetch_from_any(safekeepers, timeline, writer, progress, options, disk_failed);
  if (disk_failed) writer.remove_all();
  if (!fetched) return fail(std::move(fetched).error().context(context(progress.at)));
  return progress.start;
}

}  // namespace helium::compute
