#include "follower/physical/base_copy.h"

#include <thread>
#include <fmt/format.h>
#include "common/http/client.h"
#include "common/pg/rel.h"
#include "common/pg/wal/wal_position.h"
#include "compute/agent/postgres/data_directory.h"
#include "common/base/log.h"

namespace helium::follower {

using enum wire::ImportEntryKind;

Result<Lsn> BaseCopy::start() {
  // The checkpoint of a busy server can take minutes.
  transfer::BaseBackup::Start begun;
  std::future<Status> starting = std::async(std::launch::async, [&]() -> Status {
    HELIUM_ASSIGN(begun, backup_.start({.bytes_per_second = exchange_.order()->options.copy_bytes_per_second}));
    return {};
  });
  while (starting.wait_for(std::chrono::seconds(1)) != std::future_status::ready) exchange_.note_progress();
  HELIUM_TRY(starting.get());
  const Lsn start_lsn = pg::as_record_end(begun.redo_lsn);
  exchange_.update([&](wire::SourceReport& report) {
    report.start_lsn = start_lsn;
    report.copy_bytes = begun.bytes;
  });
  for (; !exchange_.order()->start_lsn.is_valid(); exchange_.note_progress())
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  if (exchange_.order()->start_lsn != start_lsn) return fail(ErrorCode::kInvalid, "the follower was restarted");
  outcome_ = std::async(std::launch::async, [this, begun] { return send_files(begun.locations); });
  return start_lsn;
}

Result<std::optional<Lsn>> BaseCopy::end_lsn() const {
  if (outcome_.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return std::nullopt;
  HELIUM_ASSIGN(const Lsn end, outcome_.get());
  return end;
}

Result<Lsn> BaseCopy::send_files(const transfer::Locations& locations) {
  HELIUM_TRY(add({kDirectory, "pg_tblspc", {}}));
  for (const auto& [oid, location] : locations) {
    HELIUM_TRY(add({kDirectory, fmt::format("pg_tblspc/{}", oid), {}}));
    if (agent::is_tablespace_location(location))
      HELIUM_TRY(add({kFile, fmt::format("pg_tblspc/{}.location", oid), as_bytes(location)}));
  }
  const auto unpack = [&](const transfer::ChunkReader& next, const std::string& destination) {
    return transfer::read_tar(next, destination,
                              [&](const transfer::TarMember& member) { return send_member(member); });
  };
  const Result<Lsn> end = backup_.receive(unpack, [&](uint64_t bytes) {
    exchange_.update([&](wire::SourceReport& report) { report.copied_bytes += bytes; });
  });
  const SourceConnection closed = std::move(server_);
  return end;
}

Status BaseCopy::send_member(const transfer::TarMember& member) {
  constexpr uint64_t kLargeFileBytes = 4 << 20;
  const std::optional<pg::RelFile> relation = pg::parse_rel_path(member.path);
  if (!transfer::is_needed(member.path) || member.path.starts_with("pg_wal") ||
      (relation && relation->rel.forknum == pg::Fork::kFsm))
    return {};
  if (member.type == transfer::TarMember::Type::kDirectory) return add({kDirectory, member.path, {}});
  if (member.type != transfer::TarMember::Type::kFile)
    return fail(ErrorCode::kInvalid, "the source's base backup has a link or a special file");
  // A relation that is being extended can end inside a page.
  uint64_t remaining = relation ? member.bytes / pg::kBlockSize * pg::kBlockSize : member.bytes;
  HELIUM_TRY(add({relation && remaining >= kLargeFileBytes ? kLargeFile : kFile, member.path, {}}));
  while (remaining > 0) {
    HELIUM_ASSIGN(ByteView chunk, member.content());
    if (chunk.empty()) return fail(ErrorCode::kInvalid, "the source's base backup is truncated");
    chunk = chunk.first(std::min<uint64_t>(chunk.size(), remaining));
    remaining -= chunk.size();
    HELIUM_TRY(add({kContinuation, member.path, chunk}));
  }
  return {};
}

Status BaseCopy::add(const wire::ImportEntry& entry) {
  if (batch_.size() >= wire::kImportBatchBytes) HELIUM_TRY(flush());
  batch_.reserve(wire::kImportBatchBytes + 2 * transfer::kChunkBytes);
  wire::append_import_entry(batch_, entry);
  return {};
}

// The next batch is read while the pageserver stores this one.
Status BaseCopy::flush() {
  if (last_request_.valid()) HELIUM_TRY(last_request_.get());
  const std::string path =
      fmt::format("/v1/tenant/{}/timeline/{}/import/backup?batch={}", to_string(spec_.timeline.tenant),
                  to_string(spec_.timeline.timeline), batches_++);
  last_request_ = std::async(std::launch::async, [this, path, batch = std::exchange(batch_, {})]() -> Status {
    for (int attempt = 0; attempt < 15; ++attempt) {
      const Result<std::string> sent =
          http::expect_ok(http::request(spec_.pageserver_apis.at(0), "POST", path, batch, std::chrono::seconds(60)));
      if (sent) return {};
      log::info("could not send a batch of the copy", {{"error", sent.error()}});
      if (sent.error().code != ErrorCode::kUnavailable && sent.error().code != ErrorCode::kTimeout) break;
      std::this_thread::sleep_for(std::chrono::seconds(2));
    }
    return fail(ErrorCode::kUnavailable, "the pageserver did not accept the files");
  });
  return {};
}

Status BaseCopy::finish(const wire::BackupEnd& end) {
  HELIUM_TRY(add({kBackupEnd, "end", as_bytes(nlohmann::json(end).dump())}));
  HELIUM_TRY(flush());
  return last_request_.get();
}

}  // namespace helium::follower
