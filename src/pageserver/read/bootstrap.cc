#include "pageserver/read/bootstrap.h"

#include <sys/stat.h>

#include "pageserver/format.h"
#include "common/pg/files/auxiliary_file.h"
#include "common/pg/cache_state_files.h"
#include "common/pg/constants.h"
#include "common/pg/files/data_dir.h"
#include "common/pg/files/origin_file.h"
#include "common/redo/xact_record.h"

namespace helium::pageserver {
namespace {

using layer::Key;
using layer::KeyKind;
using layer::KeyRange;
using layer::Version;
using pg::database_dir;

Bytes text_bytes(const std::string& text) {
  const ByteView bytes = as_bytes(text);
  return Bytes(bytes.begin(), bytes.end());
}

struct BootstrapBuilder {
  const Timeline& timeline;
  Lsn lsn;
  uint32_t catalog_version;
  wire::BootstrapReply& reply;
  size_t total_bytes = 0;

  // A forged WAL can create so many databases that their list would exhaust the memory, so the scans stop at this size.
  bool fits_in_a_frame() const { return total_bytes <= wire::kMaxFrameLength; }

  void add_file(std::string path, Bytes content, uint32_t mode = 0600) {
    total_bytes += path.size() + content.size();
    reply.files.push_back({std::move(path), mode, std::move(content)});
  }

  Status add_databases() {
    const std::string version = std::to_string(timeline.pg_version()) + "\n";
    add_file("PG_VERSION", text_bytes(version));
    return timeline.store()->reader().scan_latest(
        KeyRange::all_of(KeyKind::kDbDir), lsn, [&](const Key& key, const Version& value) {
          const std::string dir = database_dir(key.spcnode(), key.dbnode(), timeline.pg_version(), catalog_version);
          reply.dirs.push_back(dir);
          total_bytes += dir.size();
          if (key.dbnode() == 0) {
            // The value is the tablespace's location. It is empty for an in-place tablespace, which has a directory in
            // pg_tblspc instead of a symbolic link.
            if (!value.bytes.view().empty())
              add_file(fmt::format("pg_tblspc/{}", key.spcnode()), value.bytes.to_bytes(), S_IFLNK | 0777);
          } else if (is_whole_database(value.bytes.view())) {
            add_file(dir + "/PG_VERSION", text_bytes(version));
          }
          return fits_in_a_frame();
        });
  }

  Status add_relation_maps() {
    return timeline.store()->reader().scan_latest(
        KeyRange::all_of(KeyKind::kRelmap), lsn, [&](const Key& key, const Version& version) {
          const std::string dir =
              key.dbnode() == 0 ? "global"
                                : database_dir(key.spcnode(), key.dbnode(), timeline.pg_version(), catalog_version);
          add_file(dir + "/pg_filenode.map", version.bytes.to_bytes());
          return fits_in_a_frame();
        });
  }

  // A branch gets only the replication origins that advanced on the branch itself. See ingest_origins.cc.
  Status add_replication_origins() {
    std::vector<pg::OriginProgress> origins;
    Status status;
    HELIUM_TRY(timeline.store()->reader().scan_latest(
        KeyRange::all_of(KeyKind::kReplOrigin), lsn, [&](const Key& key, const Version& version) {
          const auto value = decode_repl_origin(version.bytes.view());
          if (!value)
            status = fail(value.error());
          else if (value->local_lsn > timeline.branch_point_lsn())
            origins.push_back({static_cast<uint16_t>(key.number()), value->remote_lsn});
          return status.has_value();
        }));
    HELIUM_TRY(status);
    if (!origins.empty()) add_file(pg::kOriginFile, pg::encode_origin_file(origins));
    return {};
  }

  Status add_slru_segments() {
    HELIUM_ASSIGN(const auto segments, timeline.reader().list_slru(lsn));
    for (const PageReader::SlruSegmentSize& fork : segments) reply.slru_segments.push_back({fork.segment, fork.npages});
    return {};
  }
};

// Returns the stored file piece, or nothing if this timeline must not see it. A branch inherits only the statistics,
// the list of hot blocks and the admin password file. See ingest_auxiliary.cc.
Result<std::optional<wire::BootstrapPiece>> auxiliary_piece(const Timeline& timeline, ByteView stored) {
  HELIUM_ASSIGN(AuxFileValue value, decode_aux_file(stored));
  const pg::AuxiliaryKind kind = pg::auxiliary_kind(value.path);
  const bool is_inherited = kind == pg::AuxiliaryKind::kStatistics || value.path == pg::kHotBlocksFile ||
                            value.path == pg::kAdminPasswordFile;
  const Lsn valid_from = is_inherited ? Lsn() : timeline.branch_point_lsn();
  if (kind == pg::AuxiliaryKind::kNone || value.local_lsn <= valid_from) return std::nullopt;
  const uint64_t file_size = value.file_size != 0 ? value.file_size : value.content.size();
  return wire::BootstrapPiece{std::move(value.path), 0600, value.offset, file_size, std::move(value.content)};
}

}  // namespace

Result<wire::BootstrapFilesReply> build_bootstrap_files(const Timeline& timeline, Lsn lsn, ByteView cursor,
                                                        size_t target_bytes) {
  HELIUM_TRY(timeline.start_point(lsn));
  KeyRange range{KeyRange::all_of(KeyKind::kTwophase).start, KeyRange::all_of(KeyKind::kAuxFile).end};
  static_assert(static_cast<int>(KeyKind::kTwophase) + 1 == static_cast<int>(KeyKind::kAuxFile));
  if (!cursor.empty()) {
    if (cursor.size() != layer::kKeySize || !range.contains(Key::from_bytes(cursor)))
      return fail(ErrorCode::kCorrupt, "invalid cursor in a request for the timeline's bootstrap files");
    range.start = Key::from_bytes(cursor);
  }
  wire::BootstrapFilesReply reply;
  size_t bytes = 0;
  Status status;
  HELIUM_TRY(timeline.store()->reader().scan_latest(range, lsn, [&](const Key& key, const Version& version) {
    if (bytes >= target_bytes && !reply.pieces.empty()) {
      const ByteView next = key.view();
      reply.next.assign(next.begin(), next.end());
      return false;
    }
    std::optional<wire::BootstrapPiece> piece;
    if (key.kind() == KeyKind::kTwophase) {
      Bytes content = version.bytes.to_bytes();
      piece = {
          "pg_twophase/" + redo::twophase_file_name(key.number(), timeline.pg_version()), 0600, 0, content.size(), {}};
      piece->content = std::move(content);
    } else {
      auto decoded_piece = auxiliary_piece(timeline, version.bytes.view());
      if (!decoded_piece) {
        status = fail(std::move(decoded_piece).error());
        return false;
      }
      piece = std::move(*decoded_piece);
    }
    if (!piece) return true;
    bytes += piece->content.size() + piece->path.size();
    reply.pieces.push_back(std::move(*piece));
    return true;
  }));
  HELIUM_TRY(status);
  return reply;
}

Result<wire::BootstrapReply> build_bootstrap(const Timeline& timeline, Lsn lsn) {
  HELIUM_ASSIGN(const Timeline::StartPoint start, timeline.start_point(lsn));
  HELIUM_ASSIGN(const pg::ControlFile control, timeline.reader().control_file(lsn));
  wire::BootstrapReply reply;
  reply.pg_version = static_cast<uint32_t>(timeline.pg_version());
  reply.system_identifier = timeline.system_identifier();
  reply.lsn = lsn;
  reply.prev_record_start = start.record_start;
  reply.checkpoint = start.checkpoint;
  reply.control_file = control.encode();
  reply.is_branch = timeline.branch_point_lsn().is_valid();
  BootstrapBuilder builder{timeline, lsn, control.catalog_version(), reply};
  HELIUM_TRY(builder.add_databases());
  HELIUM_TRY(builder.add_relation_maps());
  if (!builder.fits_in_a_frame())
    return fail(ErrorCode::kInvalid, "the timeline has too many databases or tablespaces");
  HELIUM_TRY(builder.add_replication_origins());
  HELIUM_TRY(builder.add_slru_segments());
  return reply;
}

}  // namespace helium::pageserver
