#include "compute/agent/saved_state/auxiliary_files.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>

#include "common/base/log.h"
#include "compute/agent/saved_state/statement_texts.h"
#include "compute/agent/wal/local_wal.h"
#include "compute/agent/wal/wal_shipper.h"
#include "common/io/durable_file.h"
#include "common/pg/constants.h"
#include "common/pg/files/origin_file.h"
#include "common/pg/wal/wal_build.h"
#include "common/pg/wal/wal_position.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

constexpr const char* kDirs[] = {"pg_logical/snapshots", "pg_logical/mappings", "pg_replslot", "pg_stat"};

std::vector<std::string> auxiliary_paths(const fs::path& pgdata) {
  std::vector<std::string> paths;
  for (const char* dir : kDirs) std::ranges::move(auxiliary_paths_in(pgdata, dir), std::back_inserter(paths));
  return paths;
}

// Returns the file's content, or nullopt if the file is already in WAL, does not exist, or cannot be saved.
Result<std::optional<Bytes>> read_if_unsaved(const fs::path& pgdata, const std::string& path) {
  struct stat file{};
  if (::stat((pgdata / path).c_str(), &file) != 0 || !S_ISREG(file.st_mode)) return std::nullopt;
  if (pg::is_auxiliary_mark(file.st_mtim, file.st_size)) return std::nullopt;
  const uint64_t max_bytes = pg::auxiliary_size_max(pg::auxiliary_kind(path));
  if (static_cast<uint64_t>(file.st_size) > max_bytes) {
    log::warn("a file is too large to be saved", {{"file", path}, {"bytes", file.st_size}, {"limit", max_bytes}});
    return std::nullopt;
  }
  HELIUM_ASSIGN(Bytes content, read_file(pgdata / path));
  return content_to_save(path, std::move(content));
}

}  // namespace

std::optional<Bytes> content_to_save(const std::string& path, Bytes content) {
  if (path != kStatementsFile) return content;
  std::optional<Bytes> cut = cut_statement_texts(content);
  if (!cut) log::info("the statistics of pg_stat_statements are not saved, because their file has an unknown layout");
  return cut;
}

pg::AuxiliaryKey auxiliary_key(const pg::ControlFile& control, const TimelineId& timeline) {
  return pg::auxiliary_key(control.mock_authentication_nonce(), std::as_bytes(std::span(timeline.bytes)));
}

std::vector<std::string> auxiliary_paths_in(const fs::path& pgdata, const char* dir) {
  std::vector<std::string> found;
  std::error_code error;
  for (const fs::directory_entry& entry : fs::directory_iterator(pgdata / dir, error)) {
    std::string path = fmt::format("{}/{}", dir, entry.path().filename().string());
    if (entry.is_directory(error)) path += "/state";
    if (pg::auxiliary_kind(path) != pg::AuxiliaryKind::kNone) found.push_back(std::move(path));
  }
  std::ranges::sort(found);
  return found;
}

std::vector<Bytes> encode_file_changes(const FileChanges& changes, const pg::AuxiliaryKey& key) {
  std::vector<Bytes> messages;
  const auto add = [&](const pg::AuxiliaryMessage& message) {
    messages.push_back(pg::encode_auxiliary_message(message, key));
  };
  for (const auto& [path, content] : changes) {
    // If a file needs several messages, first log a message that deletes storage's old version. Otherwise a crash
    // between two messages could leave new pieces mixed with the pieces of an old version of the same size.
    if (!content || content->size() > pg::kAuxiliaryPieceMax) add({path, true, {}});
    if (content) pg::visit_auxiliary_messages(path, *content, add);
  }
  return messages;
}

Status check_auxiliary_path(const std::string& path, uint64_t size) {
  const auto is_under = [&](std::string_view dir) { return path.starts_with(dir); };
  if ((!is_under("pg_replslot/") && !is_under("pg_logical/") && !is_under("pg_stat/")) || path == pg::kOriginFile)
    return {};
  const pg::AuxiliaryKind kind = pg::auxiliary_kind(path);
  if (kind == pg::AuxiliaryKind::kNone)
    return fail(ErrorCode::kInvalid, fmt::format("the pageserver sent an invalid file path '{}'", path));
  if (size > pg::auxiliary_size_max(kind))
    return fail(ErrorCode::kInvalid, fmt::format("file '{}' from the pageserver is too large ({} bytes)", path, size));
  return {};
}

Result<ShutdownWal> build_shutdown_wal(const fs::path& pgdata, Lsn end_of_wal, int pg_version,
                                       const TimelineId& timeline, const std::vector<SequenceState>& sequences,
                                       const std::vector<Bytes>& messages) {
  HELIUM_ASSIGN(const Bytes control_bytes, read_file(pgdata / "global" / "pg_control"));
  HELIUM_ASSIGN(const pg::ControlFile control, pg::ControlFile::parse(control_bytes, pg_version));
  ShutdownWal last{{}, end_of_wal};
  if (!control.is_shut_down()) return last;

  // The first appended record needs the start LSN of the last existing record for its xl_prev. That should be the
  // shutdown checkpoint, so check that the checkpoint record ends exactly at the end of WAL.
  Lsn prev = control.checkpoint_lsn();
  std::byte length[sizeof(uint32_t)];
  LocalWal wal(pgdata / "pg_wal");
  HELIUM_TRY(wal.read(prev, length));
  if (pg::record_end_of(prev, load<uint32_t>(length)) != end_of_wal)
    return fail(ErrorCode::kCorrupt, fmt::format("WAL ends at {}, which is not the end of the shutdown checkpoint at "
                                                 "{}",
                                                 to_string(end_of_wal), to_string(prev)));

  const auto append = [&](const Bytes& record) {
    prev = pg::wal_record_start_after(last.end);
    const Bytes laid_out = pg::lay_out_record(last.end, record, control.system_identifier(), pg_version, &last.end);
    last.wal.insert(last.wal.end(), laid_out.begin(), laid_out.end());
  };
  for (const SequenceState& sequence : sequences) {
    append(pg::build_sequence_record(sequence.rel, sequence.tuple, prev));
    ++last.sequences;
  }
  const auto append_message = [&](ByteView main_data) {
    append(pg::build_record(static_cast<uint8_t>(pg::Rmgr::kLogicalMsg), 0, 0, prev, main_data));
  };
  for (const Bytes& message : messages) append_message(message);
  const pg::AuxiliaryKey key = auxiliary_key(control, timeline);
  for (const std::string& path : auxiliary_paths(pgdata)) {
    HELIUM_ASSIGN(const std::optional<Bytes> content, read_if_unsaved(pgdata, path));
    if (!content) continue;
    for (const Bytes& message : encode_file_changes({{path, content}}, key)) append_message(message);
    ++last.files;
  }
  return last;
}

}  // namespace helium::agent
