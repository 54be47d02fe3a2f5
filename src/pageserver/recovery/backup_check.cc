#include "pageserver/recovery/backup_check.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/object_store/stored_wal_reader.h"
#include "common/pg/wal/wal_record.h"
#include "common/pg/wal/wal_stream.h"
#include "common/redo/xact_record.h"
#include "pageserver/format.h"
#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/read/step_limits.h"
#include "pageserver/read/values.h"
#include "pageserver/layer/remote/fsck.h"
#include "common/object_store/segment_verifier.h"
#include "pageserver/tenant/tenant_config.h"
#include "common/object_store/shard_map.h"

namespace helium::pageserver {
namespace {

// A running pageserver replaces indexes and layers, so a timeline with missing objects is checked this often.
constexpr int kIndexCheckAttempts = 5;

// Adds a damage to the check, and passes any other error on.
template <typename T>
Status note_damage(const Result<T>& result, const std::string& key, BackupCheck& check, bool blocks_restore = true) {
  if (result) return {};
  if (!layer::is_data_error(result.error())) return fail(result.error());
  check.damage.push_back({key, result.error().full_text(), blocks_restore});
  return {};
}

Status check_layer(const layer::RemoteTenant& remote, const TimelineId& id, const layer::RemoteObjects& objects,
                   const layer::LayerDesc& desc, CheckDepth depth) {
  if (depth != CheckDepth::kSizes) return layer::verify_layer_object(remote, id, desc);
  const auto object = objects.layers.find(layer_name(desc));
  if (object != objects.layers.end() && object->second == desc.file_size) return {};
  return fail(ErrorCode::kCorrupt, fmt::format("object '{}{}' {}", remote.layer_prefix(id), layer_name(desc),
                                               object == objects.layers.end() ? "is missing" : "has the wrong size"));
}

// Returns the timeline's current index, and lists its missing and damaged layers in `check`. A layer counts only if the
// newest index still references it after the failed read.
Result<layer::TimelineIndex> check_index_and_layers(const layer::RemoteTenant& remote, const TimelineId& id,
                                                    layer::RemoteObjects objects, CheckDepth depth,
                                                    BackupCheck& check) {
  std::map<std::string, Status> results;  // By key.
  for (int attempt = 1;; ++attempt) {
    Result<layer::TimelineIndex> index = remote.get_index(id, objects.newest());
    bool has_new_failure = !index;
    check.damage.clear();
    for (const layer::LayerDesc& desc : index ? index->layout.layers() : std::vector<layer::LayerDesc>()) {
      const auto [result, is_new] = results.try_emplace(remote.layer_prefix(id) + layer_name(desc));
      if (!is_new) {
        HELIUM_TRY(note_damage(result->second, result->first, check));
      } else if (result->second = check_layer(remote, id, objects, desc, depth); !result->second) {
        if (!layer::is_data_error(result->second.error())) return fail(result->second.error());
        has_new_failure = true;
      }
    }
    if (!has_new_failure) return index;
    if (attempt == kIndexCheckAttempts) {
      // A scrub may be slower than compaction. It leaves the newest layers to its next run.
      if (!index || !check.damage.empty() || depth == CheckDepth::kHistory) return index;
      return fail(ErrorCode::kUnavailable,
                  fmt::format("the layers of timeline {} are replaced faster than they can be read", id), "Try again.");
    }
    HELIUM_ASSIGN(auto listing, remote.list(id));
    objects = std::move(listing[id]);
  }
}

// Returns kNotFound or kCorrupt for a damaged segment. If the damaged record begins in an earlier segment, any of its
// segments may be the cause, and `first_suspect` becomes the first of them.
Status check_stored_segment(const WalDir& dir, uint64_t segno, SegmentVerifier& verifier, uint64_t& first_suspect) {
  HELIUM_ASSIGN(const Bytes segment, dir.segment(segno).read_all());
  const Status verified = verifier.check(segno, segment);
  if (!verified) first_suspect = pg::wal_segment_number(verifier.verified_lsn());
  return verified;
}

// Checks each retained segment and chunk, and continues after a damaged one.
Status check_retained_wal(ObjectStore& store, const TenantTimelineId& id, const layer::TimelineIndex& index,
                          BackupCheck& check) {
  const WalDir dir(store, id);
  HELIUM_ASSIGN(const WalDir::Content content, dir.list());
  HELIUM_ASSIGN(const Lsn proven_lsn, dir.proven_lsn(content));
  uint64_t end_segno = content.segments.empty() ? 0 : *content.segments.rbegin() + 1;
  for (const WalRange range : content.chunks) {
    end_segno = std::max(end_segno, pg::wal_segment_number(range.start));
    if (content.segments.contains(pg::wal_segment_number(range.start))) continue;
    const Result<Bytes> object = store.get(dir.chunk_key(range));
    if (!object && object.error().code == ErrorCode::kNotFound) continue;  // A larger object has replaced it.
    Result<WalChunk> chunk = object ? decode_chunk(*object) : fail(object.error());
    if (chunk && (chunk->id != id || chunk->range() != range))
      chunk = fail(ErrorCode::kCorrupt, "the WAL chunk does not match its name");
    HELIUM_TRY(note_damage(chunk, dir.chunk_key(range), check, range.end > index.disk_consistent_lsn));
  }
  const auto note_segments = [&](const Status& verified, uint64_t first, uint64_t end) -> Status {
    for (uint64_t each = first; each < end; ++each)
      HELIUM_TRY(note_damage(verified, dir.segment_key(each), check,
                             pg::wal_segment_start(each + 1) > index.disk_consistent_lsn));
    return {};
  };
  SegmentVerifier verifier(index.start_lsn);
  for (uint64_t segno = pg::wal_segment_number(index.start_lsn); segno < end_segno; ++segno) {
    // The upload of this segment may still be running.
    if (!content.segments.contains(segno) && segno >= pg::wal_segment_number(proven_lsn)) continue;
    uint64_t first_suspect = segno;
    const Status verified = check_stored_segment(dir, segno, verifier, first_suspect);
    if (verified) continue;
    HELIUM_ASSIGN(const WalHorizon horizon, dir.horizon());
    if (const uint64_t first_retained = pg::wal_segment_number(horizon.lsn); segno < first_retained) {
      segno = first_retained - 1;
      continue;
    }
    HELIUM_TRY(note_segments(verified, first_suspect, segno + 1));
  }
  // The last segment's last record may end in a chunk. Damage of that chunk itself is reported above.
  const std::optional<WalRange> next = find_chunk(content.chunks, pg::wal_segment_start(end_segno));
  if (!next || !verifier.is_positioned_at(end_segno)) return {};
  const Result<WalChunk> chunk = decode_chunk(store.get(dir.chunk_key(*next)).value_or(Bytes()));
  if (!chunk || chunk->id != id || chunk->range() != *next) return {};
  const Status verified = verifier.check(end_segno, chunk->wal);
  return note_segments(verified, pg::wal_segment_number(verifier.verified_lsn()), end_segno);
}

// Checks the objects that belong to a whole shard.
Status check_claim_and_config(const layer::RemoteTenant& remote, BackupCheck& check) {
  Result<layer::Claim> claim = remote.newest_claim();
  if (claim && claim->generation == 0)
    claim = fail(ErrorCode::kNotFound, fmt::format("the store has no object '{}…'", remote.claim_prefix()));
  HELIUM_TRY(note_damage(claim, remote.claim_prefix(), check));
  Result<Bytes> config = remote.get_config();
  if (config && !apply_config_changes({}, as_text(*config)))
    config = fail(ErrorCode::kCorrupt, "the settings of history retention cannot be decoded");
  return note_damage(config, remote.config_prefix(), check, /*blocks_restore=*/false);
}

// Reads the stored WAL after check.end.lsn, and advances check.end record by record.
Status check_wal_after_layers(ObjectStore& store, const TenantTimelineId& id, const layer::TimelineIndex& index,
                              BackupCheck& check) {
  RecoveryEnd& end = check.end;
  HELIUM_ASSIGN(const TimelineMetadata metadata, decode_timeline_metadata(index.metadata));
  if (metadata.state) end.lsn = metadata.state->last_record_lsn;
  HELIUM_ASSIGN(StoredWalReader reader, StoredWalReader::open(store, id, end.lsn));
  HELIUM_ASSIGN(const std::optional<WalChunk> chunk, reader.last_chunk_after(end.lsn));
  if (chunk && metadata.state && !chunk->history.empty() &&
      compare_histories(metadata.state->history, end.lsn, chunk->history, Lsn::max()) != HistoryMatch::kAgrees) {
    return fail(ErrorCode::kCorrupt, fmt::format("the stored WAL has the term history {}, but the layers have {}",
                                                 to_string(chunk->history), to_string(metadata.state->history)));
  }
  pg::WalStreamDecoder decoder(end.lsn, metadata.pg_version, pg::LongRecords::kShortened);
  pg::DecodedRecord record;
  bool is_in_excess_record = false;  // Only the checksum of such a record is verified, so that it needs no memory.
  const auto restart_decoder = [&](bool at_excess_record) {
    is_in_excess_record = at_excess_record;
    decoder = pg::WalStreamDecoder(end.lsn, metadata.pg_version,
                                   at_excess_record ? pg::LongRecords::kHeaderOnly : pg::LongRecords::kShortened);
  };
  const auto check_fed_records = [&]() -> Status {
    while (true) {
      HELIUM_ASSIGN(const auto view, decoder.next());
      if (!view) return {};
      if (is_in_excess_record) {
        end.lsn = view->end_lsn;
        restart_decoder(false);
        return {};
      }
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
    if (!piece) {
      end.gap_lsn = reader.unfinished_upload_from(decoder.fed_lsn());
      return {};
    }
    decoder.feed(piece->wal);
    if (Status checked = check_fed_records(); !checked)
      return fail(std::move(checked).error().context(fmt::format("check object '{}'", piece->key)));
    if (decoder.long_record_length() > StepLimits().record_bytes()) {
      check.excess_record_bytes = std::max(check.excess_record_bytes, decoder.long_record_length());
      restart_decoder(true);
    }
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
        check.damage.push_back({"", fmt::format("ancestor timeline {} is missing", link->second.id)});
      else if (ancestor->second.end.lsn < needed)
        check.end = ancestor->second.end;
    }
  }
}

// One timeline on all shards.
struct StoredTimeline {
  uint32_t shard_count = 1;  // The count in shard 0's index.
  bool has_wal = false;
  std::vector<uint32_t> lacking_shards;
};

class TenantBackupCheck {
 public:
  TenantBackupCheck(std::shared_ptr<ObjectStore> store, const TenantId& tenant, const ShardMap& map, CheckDepth depth)
      : store_(std::move(store)), tenant_(tenant), map_(map), depth_(depth) {}

  // `shared` has the damage that concerns all timelines.
  Result<BackupChecks> run(BackupCheck shared) {
    HELIUM_ASSIGN(const auto listing, shard(0).list());
    for (const auto& [id, objects] : listing) {
      if (!objects.indexes.empty() && !objects.is_deleted()) HELIUM_TRY(check_timeline(id, objects));
    }
    if (checks_.empty())
      return fail(ErrorCode::kNotFound, fmt::format("{} has no timeline of tenant {}", store_->describe(), tenant_));
    for (const auto& [id, timeline] : timelines_) {
      note_lacking_shards(id, timeline);
      if (timeline.shard_count > map_.serving_count() && shared.damage.empty())
        shared.damage.push_back({shard_map_prefix(tenant_),
                                 fmt::format("the newest shard map '{}…' is missing, and the data is on {} shards",
                                             shard_map_prefix(tenant_), timeline.shard_count)});
    }
    apply_ancestors(ancestors_, checks_);
    for (uint32_t number = 0; number < map_.serving_count(); ++number) {
      // An attach would take a shard other than 0 for a new one if it had no claim.
      if (depth_ != CheckDepth::kSizes || number > 0) HELIUM_TRY(check_claim_and_config(shard(number), shared));
    }
    for (auto& [id, check] : checks_) std::ranges::copy(shared.damage, std::back_inserter(check.damage));
    return std::move(checks_);
  }

 private:
  layer::RemoteTenant shard(uint32_t number) const { return {store_, map_.shard(tenant_, number)}; }

  // The shard whose layers end first decides where a restore ends, so the WAL is checked only from there. It is read
  // after all layers, so that a copy of the read objects has no gap.
  Status check_timeline(const TimelineId& id, layer::RemoteObjects objects) {
    BackupCheck& check = checks_[id];
    StoredTimeline& timeline = timelines_[id];
    check.end.timeline_id = id;
    std::optional<layer::TimelineIndex> shortest;
    for (uint32_t number = 0; number < map_.serving_count(); ++number) {
      const layer::RemoteTenant remote = shard(number);
      if (number > 0) {
        HELIUM_ASSIGN(auto listing, remote.list(id));
        objects = std::move(listing[id]);
      }
      if (objects.indexes.empty() || objects.is_deleted()) {
        timeline.lacking_shards.push_back(number);
        continue;
      }
      BackupCheck layers;
      Result<layer::TimelineIndex> index = check_index_and_layers(remote, id, objects, depth_, layers);
      std::ranges::move(layers.damage, std::back_inserter(check.damage));
      HELIUM_TRY(note_damage(index, remote.index_key(id, objects.newest()), check));
      if (!index) continue;
      if (index->ancestor && number == 0) ancestors_[id] = *index->ancestor;
      if (number == 0) timeline.shard_count = index->ownership.striping.count;
      if (!shortest || index->disk_consistent_lsn < shortest->disk_consistent_lsn) shortest = std::move(*index);
    }
    if (!shortest) return {};
    check.has_intact_layers = check.damage.empty();
    HELIUM_TRY(check_wal({tenant_, id}, *shortest, check));
    timeline.has_wal = check.end.lsn > shortest->start_lsn;
    return {};
  }

  Status check_wal(const TenantTimelineId& id, const layer::TimelineIndex& index, BackupCheck& check) const {
    check.end.lsn = index.disk_consistent_lsn;
    if (!index.samples.empty()) check.end.last_commit_time = Timestamp(std::chrono::seconds(index.samples.back().time));
    const std::string wal_key = WalDir(*store_, id).prefix();
    if (depth_ == CheckDepth::kHistory)
      HELIUM_TRY(note_damage(check_retained_wal(*store_, id, index, check), wal_key, check));
    const auto ends_wal = [&](const BackupDamage& each) {
      return each.blocks_restore && each.key.starts_with(wal_key);
    };
    if (std::ranges::any_of(check.damage, ends_wal)) return {};
    return note_damage(check_wal_after_layers(*store_, id, index, check), wal_key, check);
  }

  // A shard may lack a timeline that it can still get: a branch without WAL, or one whose blocks another shard has.
  void note_lacking_shards(const TimelineId& id, const StoredTimeline& timeline) {
    if (ancestors_.contains(id) && !timeline.has_wal) return;
    for (const uint32_t number : timeline.lacking_shards) {
      if (number >= timeline.shard_count) continue;
      std::string prefix = shard(number).index_key(id, {});
      prefix.erase(prefix.rfind('/') + 1);
      checks_[id].damage.push_back(
          {prefix, fmt::format("shard {} is lost: the store has no object '{}…'", number, prefix)});
      checks_[id].has_intact_layers = false;
    }
  }

  const std::shared_ptr<ObjectStore> store_;
  const TenantId tenant_;
  const ShardMap map_;
  const CheckDepth depth_;
  BackupChecks checks_;
  std::map<TimelineId, StoredTimeline> timelines_;
  std::map<TimelineId, layer::TimelineIndex::Ancestor> ancestors_;
};

}  // namespace

Result<BackupChecks> check_backup(const std::shared_ptr<ObjectStore>& store, const TenantId& tenant, CheckDepth depth) {
  // The check begins again if a split has committed meanwhile. That can happen only a few times in a tenant's life.
  Result<ShardMap> map = read_shard_map(*store, tenant);
  while (true) {
    BackupCheck shared;
    HELIUM_TRY(note_damage(map, shard_map_prefix(tenant), shared));
    const ShardMap checked = map.value_or(ShardMap());
    HELIUM_ASSIGN(BackupChecks checks, TenantBackupCheck(store, tenant, checked, depth).run(std::move(shared)));
    map = read_shard_map(*store, tenant);
    if (!map && !layer::is_data_error(map.error())) return fail(map.error());
    if (!map || map->serving_count() <= checked.serving_count()) return checks;
  }
}

std::string format_backup_checks(const BackupChecks& checks) {
  nlohmann::json timelines = nlohmann::json::array();
  for (const auto& [id, check] : checks) {
    timelines.push_back(to_json(id, check.end));
    timelines.back()["problems"] = timelines.back()["damage"] = nlohmann::json::array();
    for (const BackupDamage& each : check.damage) {
      if (each.blocks_restore) timelines.back()["problems"].push_back(each.problem);
      if (!each.key.empty())
        timelines.back()["damage"].push_back(
            {{"key", each.key}, {"problem", each.problem}, {"blocks_restore", each.blocks_restore}});
    }
    timelines.back()["has_intact_layers"] = check.has_intact_layers;
    if (check.excess_record_bytes > 0)
      timelines.back()["needed_memory_budget"] = StepLimits::budget_for_record(check.excess_record_bytes);
  }
  return nlohmann::json{{"timelines", timelines}}.dump(2, ' ', false, nlohmann::json::error_handler_t::replace);
}

}  // namespace helium::pageserver
