#include "pageserver/recovery/backup_check.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/object_store/stored_wal_reader.h"
#include "common/pg/wal/wal_record.h"
#include "common/pg/wal/wal_stream.h"
#include "common/redo/xact_record.h"
#include "pageserver/format.h"
#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/read/values.h"

namespace helium::pageserver {
namespace {

// A running pageserver replaces indexes and layers, so a timeline with missing objects is checked this often.
constexpr int kIndexCheckAttempts = 5;

bool is_backup_damage(const Error& error) {
  return error.code == ErrorCode::kCorrupt || error.code == ErrorCode::kTruncated ||
         error.code == ErrorCode::kUnsupportedVersion || error.code == ErrorCode::kNotFound;
}

// Adds a damage to the check's problems, and passes any other error on.
Status note_damage(const Status& status, BackupCheck& check) {
  if (status || !is_backup_damage(status.error())) return status;
  check.problems.push_back(status.error().full_text());
  return {};
}

// Returns the timeline's current index, and lists the layers that it lacks in `check`.
Result<layer::TimelineIndex> check_index_and_layers(const layer::RemoteTenant& remote, const TimelineId& id,
                                                    layer::RemoteObjects objects, BackupCheck& check) {
  for (int attempt = 1;; ++attempt) {
    check.problems.clear();
    Result<layer::TimelineIndex> index = remote.get_index(id, objects.newest());
    for (const layer::LayerDesc& desc : index ? index->layout.layers() : std::vector<layer::LayerDesc>()) {
      const auto object = objects.layers.find(layer_name(desc));
      if (object != objects.layers.end() && object->second == desc.file_size) continue;
      check.problems.push_back(fmt::format("object '{}{}' {}", remote.layer_prefix(id), layer_name(desc),
                                           object == objects.layers.end() ? "is missing" : "has the wrong size"));
    }
    if ((index && check.problems.empty()) || attempt == kIndexCheckAttempts) return index;
    HELIUM_ASSIGN(auto listing, remote.list(id));
    if (listing[id].newest() == objects.newest()) return index;
    objects = std::move(listing[id]);
  }
}

// Reads the stored WAL after end.lsn, and advances `end` record by record.
Status check_wal_after_layers(ObjectStore& store, const TenantTimelineId& id, const layer::TimelineIndex& index,
                              RecoveryEnd& end) {
  HELIUM_ASSIGN(const TimelineMetadata metadata, decode_timeline_metadata(index.metadata));
  if (metadata.state) end.lsn = metadata.state->last_record_lsn;
  HELIUM_ASSIGN(StoredWalReader reader, StoredWalReader::open(store, id));
  HELIUM_ASSIGN(const std::optional<WalChunk> chunk, reader.last_chunk_after(end.lsn));
  if (chunk && metadata.state && !chunk->history.empty() &&
      compare_histories(metadata.state->history, end.lsn, chunk->history, Lsn::max()) != HistoryMatch::kAgrees) {
    return fail(ErrorCode::kCorrupt, fmt::format("the stored WAL has the term history {}, but the layers have {}",
                                                 to_string(chunk->history), to_string(metadata.state->history)));
  }
  pg::WalStreamDecoder decoder(end.lsn, metadata.pg_version);
  pg::DecodedRecord record;
  const auto check_fed_records = [&]() -> Status {
    while (true) {
      HELIUM_ASSIGN(const auto view, decoder.next());
      if (!view) return {};
      HELIUM_TRY(pg::decode_record(view->bytes, metadata.pg_version, record));
      end.lsn = view->end_lsn;
      const std::optional<int64_t> time = redo::xact_end_time(record);
      const uint8_t operation = redo::xact_op(record.info);
      if (time && (operation == redo::kXactCommit || operation == redo::kXactCommitPrepared))
        end.last_commit_time = from_pg_time(*time);
    }
  };
  while (true) {
    HELIUM_ASSIGN(const std::optional<StoredWalReader::Piece> piece, reader.read(decoder.fed_lsn()));
    if (!piece) return {};
    decoder.feed(piece->wal);
    if (Status checked = check_fed_records(); !checked)
      return fail(std::move(checked).error().context(fmt::format("check object '{}'", piece->key)));
  }
}

// Moves the end of each branch to an ancestor if the stored data of that ancestor ends before the branch point.
void apply_ancestors(const std::map<TimelineId, layer::TimelineIndex::Ancestor>& ancestors, BackupChecks& checks) {
  const BackupChecks own = checks;
  for (auto& [id, check] : checks) {
    Lsn needed = Lsn::max();
    size_t depth = 0;  // Damaged indexes could form a cycle.
    for (auto link = ancestors.find(id); link != ancestors.end() && ++depth <= own.size();
         link = ancestors.find(link->second.id)) {
      needed = std::min(needed, link->second.lsn);
      const auto ancestor = own.find(link->second.id);
      if (ancestor == own.end())
        check.problems.push_back(fmt::format("ancestor timeline {} is missing", link->second.id));
      else if (ancestor->second.end.lsn < needed)
        check.end = ancestor->second.end;
    }
  }
}

}  // namespace

Result<BackupChecks> check_backup(const std::shared_ptr<ObjectStore>& store, const TenantId& tenant) {
  const layer::RemoteTenant remote(store, tenant);
  HELIUM_ASSIGN(const auto listing, remote.list());
  BackupChecks checks;
  std::map<TimelineId, layer::TimelineIndex::Ancestor> ancestors;
  for (const auto& [id, objects] : listing) {
    if (objects.indexes.empty() || objects.is_deleted()) continue;
    BackupCheck& check = checks[id];
    check.end.timeline_id = id;
    const Result<layer::TimelineIndex> index = check_index_and_layers(remote, id, objects, check);
    if (!index) {
      HELIUM_TRY(note_damage(fail(index.error()), check));
      continue;
    }
    check.has_intact_layers = check.problems.empty();
    if (index->ancestor) ancestors[id] = *index->ancestor;
    check.end.lsn = index->disk_consistent_lsn;
    if (!index->samples.empty())
      check.end.last_commit_time = Timestamp(std::chrono::seconds(index->samples.back().time));
    HELIUM_TRY(note_damage(check_wal_after_layers(*store, {tenant, id}, *index, check.end), check));
  }
  if (checks.empty())
    return fail(ErrorCode::kNotFound, fmt::format("{} has no timeline of tenant {}", store->describe(), tenant));
  apply_ancestors(ancestors, checks);
  return checks;
}

std::string format_backup_checks(const BackupChecks& checks) {
  nlohmann::json timelines = nlohmann::json::array();
  for (const auto& [id, check] : checks) {
    timelines.push_back(to_json(id, check.end));
    timelines.back()["problems"] = check.problems;
    timelines.back()["has_intact_layers"] = check.has_intact_layers;
  }
  return nlohmann::json{{"timelines", timelines}}.dump(2, ' ', false, nlohmann::json::error_handler_t::replace);
}

}  // namespace helium::pageserver
