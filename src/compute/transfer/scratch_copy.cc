#include "compute/transfer/scratch_copy.h"

#include <fcntl.h>

#include <fstream>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/io/durable_file.h"
#include "compute/transfer/progress.h"

namespace helium::transfer {
namespace {

namespace fs = std::filesystem;

bool is_all_zero(ByteView bytes) {
  return bytes[0] == std::byte{0} && std::memcmp(bytes.data(), bytes.data() + 1, bytes.size() - 1) == 0;
}

Result<bool> matches_manifest(const fs::path& pgdata, const ManifestFile& file, Progress& progress) {
  std::error_code error;
  if (fs::file_size(pgdata / file.path, error) != file.bytes || error) return false;
  if (!file.crc32c) return true;
  HELIUM_ASSIGN(const ChunkReader next, read_file_chunks(pgdata / file.path));
  for (Crc32c sum;;) {
    HELIUM_ASSIGN(const ByteView piece, next());
    if (piece.empty()) return sum.value() == *file.crc32c;
    sum.add(piece);
    progress.add(piece.size());
  }
}

}  // namespace

bool path_exists(const fs::path& path) { return ::access(path.c_str(), F_OK) == 0; }

Error missing_tablespace(uint32_t oid) {
  return {.code = ErrorCode::kInvalid,
          .message = fmt::format("the files of tablespace {} are missing", oid),
          .hint = fmt::format("Put {0}.tar next to base.tar, or make pg_tblspc/{0} point to the files.", oid)};
}

Result<ChunkReader> read_file_chunks(const fs::path& path, int more_flags) {
  HELIUM_ASSIGN(Fd opened, open_file(path, O_RDONLY | more_flags));
  return read_chunks(std::move(opened), path);
}

ChunkReader read_chunks(Fd opened, const fs::path& path) {
  return ChunkReader([path, file = std::make_shared<Fd>(std::move(opened)),
                      buffer = Bytes(kChunkBytes)]() mutable -> Result<ByteView> {
    const ssize_t bytes_read = ::read(file->get(), buffer.data(), buffer.size());
    if (bytes_read < 0) return fail_errno(fmt::format("read '{}'", path.string()), errno);
    return ByteView(buffer).first(static_cast<size_t>(bytes_read));
  });
}

Status ScratchCopy::add_dir(const std::string& path) {
  CHECK(agent::is_safe_relative_path(path));
  std::error_code error;
  fs::create_directories(pgdata_ / path, error);
  if (error) return fail_errno(fmt::format("create directory '{}'", (pgdata_ / path).string()), error.value());
  return {};
}

Status ScratchCopy::add_file(const std::string& path, const ChunkReader& next) {
  CHECK(agent::is_safe_relative_path(path));
  if (path.contains('/')) HELIUM_TRY(add_dir(path.substr(0, path.rfind('/'))));
  HELIUM_ASSIGN(const Fd file, open_file(pgdata_ / path, O_CREAT | O_TRUNC | O_WRONLY, 0600));
  uint64_t size = 0;
  while (true) {
    HELIUM_ASSIGN(const ByteView piece, next());
    if (piece.empty()) break;
    if (!is_all_zero(piece)) {
      HELIUM_TRY(check_free_space_for(pgdata_, piece.size()));
      HELIUM_TRY(pwrite_all(file, piece, size));
    }
    size += piece.size();
  }
  if (::ftruncate(file.get(), static_cast<off_t>(size)) != 0)
    return fail_errno(fmt::format("set the size of '{}'", path), errno);
  return {};
}

Status ScratchCopy::add_config_file(const std::string& name, const ChunkReader& next) {
  std::string text;
  while (text.size() < kConfigFileBytes) {
    HELIUM_ASSIGN(const ByteView piece, next());
    if (piece.empty()) break;
    text += as_text(piece);
  }
  config_.files[name] = std::move(text);
  return {};
}

Status ScratchCopy::check_manifest() const {
  std::vector<ManifestFile> files;
  uint64_t bytes = 0;
  std::ifstream manifest(pgdata_ / "backup_manifest");
  bool is_complete = false;
  for (std::string line; std::getline(manifest, line);) {
    is_complete |= line.starts_with("\"Manifest-Checksum\"");  // PostgreSQL writes this line last.
    if (auto file = parse_manifest_line(line); file && is_needed(file->path))
      bytes += files.emplace_back(std::move(*file)).bytes;
  }
  if (!is_complete) return fail(ErrorCode::kCorrupt, "backup_manifest is incomplete", "Take the backup again.");
  Progress progress("Comparing with backup_manifest", bytes);
  for (const ManifestFile& file : files) {
    HELIUM_ASSIGN(const bool matches, matches_manifest(pgdata_, file, progress));
    if (matches) continue;
    return fail(ErrorCode::kCorrupt, fmt::format("'{}' is missing or does not match backup_manifest", file.path),
                "Take the backup again.");
  }
  return {};
}

Result<Locations> ScratchCopy::finish() {
  if (!path_exists(pgdata_ / "PG_VERSION") || !path_exists(pgdata_ / "global/pg_control")) {
    return fail(ErrorCode::kInvalid, "the source has no PG_VERSION or global/pg_control in its top directory",
                "Specify a complete data directory, the base.tar of a finished backup, or a tar file created with "
                "'tar -C DATADIR -cf FILE .'.");
  }
  const fs::path map = pgdata_ / "tablespace_map";
  // Without a backup_label file, the source is not a backup, and any tablespace map or manifest is left over from an
  // earlier restore.
  const bool is_backup = path_exists(pgdata_ / "backup_label");
  if (is_backup && path_exists(map)) {
    HELIUM_ASSIGN(const std::string text, read_text_file(map));
    HELIUM_ASSIGN(Locations mapped, parse_tablespace_map(text));
    locations_.merge(mapped);
  }
  for (const auto& [oid, location] : locations_)
    if (!path_exists(pgdata_ / "pg_tblspc" / std::to_string(oid))) return fail(missing_tablespace(oid));
  if (is_backup && path_exists(pgdata_ / "backup_manifest")) HELIUM_TRY(check_manifest());
  if (::unlink(map.c_str()) != 0 && errno != ENOENT) return fail_errno("remove the copy of tablespace_map", errno);
  return locations_;
}

}  // namespace helium::transfer
