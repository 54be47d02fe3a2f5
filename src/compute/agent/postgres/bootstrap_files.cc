#include "compute/agent/postgres/bootstrap_files.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "common/base/log.h"
#include "compute/agent/saved_state/auxiliary_files.h"
#include "compute/agent/postgres/data_directory.h"
#include "common/io/durable_file.h"
#include "common/pg/cache_state_files.h"
#include "common/pg/files/slot_file.h"

namespace helium::agent {

Status BootstrapFiles::register_slot(const wire::BootstrapPiece& piece, bool& keep) {
  const Result<pg::SlotFile> slot = pg::decode_slot_file(piece.content);
  if (!slot) return fail(Error(slot.error()).context(fmt::format("read the timeline's file '{}'", piece.path)));
  keep = slot->persistent;  // A temporary slot ended with its session, so it is not restored.
  if (!keep) return {};
  ++requirements_.slots;
  requirements_.logical = requirements_.logical || slot->logical();
  return {};
}

Status BootstrapFiles::write(const wire::BootstrapPiece& piece) {
  const std::filesystem::path path = pgdata_ / piece.path;
  std::error_code error;
  std::filesystem::create_directories(path.parent_path(), error);
  if (error)
    return fail(ErrorCode::kIo,
                fmt::format("could not create directory '{}': {}", path.parent_path().string(), error.message()));
  HELIUM_ASSIGN(const Fd file, open_file(path, O_CREAT | O_WRONLY, static_cast<int>(piece.mode & 0700)));
  if (Status written = pwrite_all(file, piece.content, piece.offset); !written)
    return fail(std::move(written).error().context(fmt::format("write '{}'", path.string())));
  return {};
}

// Gives a restored file the special modification time which means that its content is already in WAL, so that it is not
// written to WAL again.
Status BootstrapFiles::mark_restored(const std::string& path, uint64_t size) {
  if (pg::auxiliary_kind(path) == pg::AuxiliaryKind::kNone) return {};
  const timespec times[2] = {{0, UTIME_OMIT}, pg::auxiliary_mark(static_cast<int64_t>(size))};
  if (::utimensat(AT_FDCWD, (pgdata_ / path).c_str(), times, 0) != 0)
    return fail_errno(fmt::format("set the modification time of '{}'", path), errno);
  return {};
}

Status BootstrapFiles::add(const wire::BootstrapPiece& piece) {
  if (!is_safe_relative_path(piece.path) || S_ISLNK(piece.mode))
    return fail(ErrorCode::kInvalid, fmt::format("the pageserver sent an invalid file path '{}'", piece.path));
  const pg::AuxiliaryKind kind = pg::auxiliary_kind(piece.path);
  if (kind == pg::AuxiliaryKind::kNone && !piece.path.starts_with("pg_twophase/"))
    return fail(ErrorCode::kInvalid, fmt::format("the pageserver sent an invalid file path '{}'", piece.path));
  HELIUM_TRY(check_auxiliary_path(piece.path, piece.file_size));
  if (piece.path == pg::kArchivePositionFile) requirements_.archive_lsn = ByteReader(piece.content).lsn();
  if (piece.path == pg::kOwnSubscriptionsFile) requirements_.owns_subscriptions = true;
  if (piece.path == pg::kAdminPasswordFile) requirements_.admin_has_password = true;
  if (piece.path == pg::kCacheTokenFile) requirements_.cache_token = ByteReader(piece.content).u64();
  if (piece.path == pg::kHotBlocksFile) requirements_.hot_blocks = piece.content;
  bool keep = kind != pg::AuxiliaryKind::kAgentState;
  if (kind == pg::AuxiliaryKind::kSlot) HELIUM_TRY(register_slot(piece, keep));
  if (!keep) return {};
  HELIUM_TRY(write(piece));
  if (kind == pg::AuxiliaryKind::kNone) ++requirements_.prepared_transactions;
  if (piece.content.size() == piece.file_size) return mark_restored(piece.path, piece.file_size);
  Progress& progress = partial_files_[piece.path];
  if (progress.file_size != 0 && progress.file_size != piece.file_size) progress.sizes_disagree = true;
  progress.file_size = piece.file_size;
  progress.bytes += piece.content.size();
  return {};
}

Result<FileRequirements> BootstrapFiles::finish() {
  for (const auto& [path, progress] : partial_files_) {
    if (!progress.sizes_disagree && progress.bytes == progress.file_size) {
      HELIUM_TRY(mark_restored(path, progress.file_size));
      continue;
    }
    log::info("skipping a file that was not saved completely", {{"file", path}});
    if (::unlink((pgdata_ / path).c_str()) != 0) return fail_errno(fmt::format("remove '{}'", path), errno);
  }
  return requirements_;
}

}  // namespace helium::agent
