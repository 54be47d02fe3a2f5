#include "compute/agent/wal/wal_summaries.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/pg/constants.h"

namespace helium::agent {
namespace {

constexpr const char* kSummaryDir = "pg_wal/summaries";

Status restore_modification_time(const std::filesystem::path& path) {
  HELIUM_ASSIGN(const Fd file, open_file(path, O_RDWR));
  std::byte seconds[sizeof(int64_t)];
  const off_t size = ::lseek(file.get(), -off_t{sizeof seconds}, SEEK_END);
  if (size < 0) return fail(ErrorCode::kCorrupt, fmt::format("WAL summary file '{}' is too short", path.string()));
  HELIUM_TRY(pread_exact(file, seconds, static_cast<uint64_t>(size)));
  const timespec times[2] = {{0, UTIME_OMIT}, {load<int64_t>(seconds), 0}};
  if (::ftruncate(file.get(), size) != 0 || ::futimens(file.get(), times) != 0)
    return fail_errno("restore " + path.string(), errno);
  return {};
}

// The file name consists of the timeline, the start LSN and the end LSN, in hexadecimal.
Lsn end_of_summary(const std::string& path) {
  return Lsn(std::strtoull(path.c_str() + path.rfind('.') - 16, nullptr, 16));
}

Bytes empty_summary() {
  ByteWriter out;
  out.u32(0x652b137b);  // BLOCKREFTABLE_MAGIC
  out.raw(Bytes(24));   // An all-zero entry, which ends the list of relations.
  out.u32(Crc32c().add(out.view()).value());
  return out.take();
}

}  // namespace

std::vector<std::string> WalSummaries::list_files() const { return auxiliary_paths_in(pgdata_, kSummaryDir); }

Status WalSummaries::resume(bool is_on, Lsn checkpoint_lsn, OldWal& old_wal) {
  for (const std::string& path : list_files()) {
    saved_.insert(path);
    if (is_on)
      HELIUM_TRY(restore_modification_time(pgdata_ / path));
    else
      ::unlink((pgdata_ / path).c_str());  // With the summarizer off, the file would never expire.
  }
  if (is_on && !saved_.empty()) {
    // Fetch the segment to continue from, because the summarizer never starts before the oldest segment in pg_wal.
    const Status fetched = old_wal.ensure_segment(pg::wal_segment_number(end_of_summary(*saved_.rbegin())));
    if (fetched) return {};
    log::warn("WAL summaries have a gap: the next backup must be a full one", {{"error", fetched.error()}});
  }
  // Write an empty summary. Without one, the summarizer would start at a segment boundary, which may precede the
  // timeline's first record.
  const std::string path = fmt::format("{0}/00000001{1:016X}{1:016X}.summary", kSummaryDir, checkpoint_lsn.bytes());
  // With the summarizer off, mark the empty summary as already saved, so that it is never written to WAL. It is needed
  // only if a configuration reload enables the summarizer in this run.
  if (!is_on) saved_.insert(path);
  HELIUM_ASSIGN(const Fd file, open_file(pgdata_ / path, O_CREAT | O_WRONLY, 0600));
  return pwrite_all(file, empty_summary(), 0);
}

void WalSummaries::add_changes(FileChanges& changes) const {
  const std::vector<std::string> paths = list_files();
  for (const std::string& path : saved_)
    if (!std::ranges::binary_search(paths, path)) changes[path] = std::nullopt;
  for (const std::string& path : paths) {
    if (saved_.contains(path)) continue;
    struct stat file{};
    Result<Bytes> content = read_file(pgdata_ / path);
    if (!content || ::stat((pgdata_ / path).c_str(), &file) != 0) return;  // Saving the later files would leave a gap.
    content->resize(content->size() + sizeof(int64_t));
    store<int64_t>(content->data() + content->size() - sizeof(int64_t), file.st_mtime);
    changes[path] = std::move(*content);
  }
}

void WalSummaries::mark_saved(const FileChanges& changes) {
  for (const auto& [path, content] : changes) {
    if (!content)
      saved_.erase(path);
    else if (path.starts_with(kSummaryDir))
      saved_.insert(path);
  }
}

}  // namespace helium::agent
