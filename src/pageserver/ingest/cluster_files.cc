#include "pageserver/ingest/cluster_files.h"

#include "pageserver/format.h"
#include "common/pg/constants.h"
#include "common/pg/files/data_dir.h"

namespace helium::pageserver {
namespace {

namespace fs = std::filesystem;
using DirSizes = std::map<std::string, uint64_t>;

// Returns the directory's entries with their sizes. The size is 0 for anything but a regular file.
Result<DirSizes> list_file_sizes(const fs::path& dir) {
  DirSizes sizes;
  std::error_code error;
  for (fs::directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
    sizes[it->path().filename().string()] = it->is_regular_file(error) ? it->file_size(error) : 0;
    if (error) break;
  }
  if (error) return fail(ErrorCode::kIo, "list " + dir.string() + ": " + error.message());
  return sizes;
}

Result<std::vector<uint32_t>> list_oids(const fs::path& dir) {
  HELIUM_ASSIGN(const DirSizes names, list_file_sizes(dir));
  std::vector<uint32_t> oids;
  for (const auto& [name, bytes] : names)
    if (const uint32_t oid = pg::parse_decimal(name).value_or(0); oid != 0) oids.push_back(oid);
  return oids;
}

Status list_relation_files(const fs::path& data_dir, const std::string& dir, ClusterFiles& files) {
  HELIUM_ASSIGN(const DirSizes names, list_file_sizes(data_dir / dir));
  for (const auto& [name, bytes] : names) {
    const auto file = pg::parse_rel_path(dir + "/" + name);
    if (!file || file->rel.forknum == pg::Fork::kFsm) continue;
    if (file->rel.forknum != pg::Fork::kInit && names.contains(fmt::format("{}_init", file->rel.relnode))) continue;
    // Skip the empty segments that a truncation leaves.
    if (bytes > 0 || file->segno == 0) files.rel_bytes[*file] = bytes;
  }
  return {};
}

Status compute_fork_sizes(ClusterFiles& files, bool allows_short_segments) {
  for (const auto& [file, bytes] : files.rel_bytes) {
    uint32_t& blocks = files.fork_blocks[file.rel];
    if (allows_short_segments && file.segno < UINT32_MAX / pg::kRelSegBlocks) blocks = file.segno * pg::kRelSegBlocks;
    if (blocks != uint64_t{file.segno} * pg::kRelSegBlocks || bytes / pg::kBlockSize > pg::kRelSegBlocks) {
      return fail(ErrorCode::kCorrupt,
                  fmt::format("relation {} has an incomplete or oversized segment file: {} "
                              "blocks precede segment {}, which has {} bytes",
                              file.rel, blocks, file.segno, bytes),
                  "Restore the relation's files, or remove them if no relation has that file number.");
    }
    blocks += static_cast<uint32_t>(bytes / pg::kBlockSize);
  }
  return {};
}

Status list_transaction_files(const fs::path& data_dir, ClusterFiles& files) {
  for (int kind = 0; kind < pg::kSlruKindCount; ++kind) {
    const std::string dir = pg::slru_dir(static_cast<pg::SlruKind>(kind));
    HELIUM_ASSIGN(const DirSizes names, list_file_sizes(data_dir / dir));
    for (const auto& [name, bytes] : names) {
      const auto segment = pg::parse_slru_path(dir + "/" + name);
      if (!segment || bytes == 0) continue;
      if (bytes % pg::kBlockSize != 0 || bytes / pg::kBlockSize > pg::kSlruSegPages)
        return fail(ErrorCode::kCorrupt,
                    fmt::format("SLRU segment {} has an invalid size of {} bytes", *segment, bytes),
                    "Restore the file from a backup.");
      files.slru_bytes[*segment] = bytes;
    }
  }
  HELIUM_ASSIGN(const DirSizes names, list_file_sizes(data_dir / "pg_twophase"));
  for (const auto& [name, bytes] : names) {
    if ((name.size() == 8 || name.size() == 16) && name.find_first_not_of("0123456789ABCDEF") == name.npos)
      files.twophase[static_cast<uint32_t>(std::stoull(name, nullptr, 16))] = data_dir / "pg_twophase" / name;
  }
  return {};
}

}  // namespace

Result<ClusterFiles> ClusterFiles::list(const fs::path& data_dir, int pg_version, uint32_t catalog_version,
                                        const std::map<pg::RelFile, uint64_t>* large_files) {
  ClusterFiles files;
  const auto add_database = [&](uint32_t spcnode, uint32_t dbnode) {
    const std::string dir = pg::database_dir(spcnode, dbnode, pg_version, catalog_version);
    files.databases[{spcnode, dbnode}] = data_dir / dir;
    return list_relation_files(data_dir, dir, files);
  };
  const auto add_tablespace = [&](uint32_t spcnode) -> Status {
    HELIUM_ASSIGN(const auto databases,
                  list_oids(data_dir / pg::database_dir(spcnode, 0, pg_version, catalog_version)));
    for (const uint32_t dbnode : databases) HELIUM_TRY(add_database(spcnode, dbnode));
    return {};
  };
  HELIUM_TRY(add_database(pg::kGlobalTablespace, 0));
  HELIUM_TRY(add_tablespace(pg::kDefaultTablespace));
  HELIUM_ASSIGN(files.tablespaces, list_oids(data_dir / "pg_tblspc"));
  for (const uint32_t spcnode : files.tablespaces) HELIUM_TRY(add_tablespace(spcnode));
  if (large_files != nullptr) files.rel_bytes.insert(large_files->begin(), large_files->end());
  HELIUM_TRY(compute_fork_sizes(files, large_files != nullptr));
  HELIUM_TRY(list_transaction_files(data_dir, files));
  return files;
}

uint64_t ClusterFiles::block_bytes() const {
  uint64_t total = 0;
  for (const auto& [file, bytes] : rel_bytes) total += bytes;
  for (const auto& [segment, bytes] : slru_bytes) total += bytes;
  return total;
}

}  // namespace helium::pageserver
