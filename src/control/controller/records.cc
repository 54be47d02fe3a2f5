#include "control/controller/records.h"

#include <algorithm>

#include "common/base/text/fields.h"
#include "control/clients/placement/choice.h"
#include "control/clients/placement/member_changes.h"
#include "control/store/documents.h"

namespace helium::controller {

HELIUM_FIELDS(Settings, replace_after_seconds, return_delay_seconds, failover_window_seconds, is_paused)

namespace {

using clients::kPlacementKind;
using control::load_document;
using placement::Move;
using IdSet = std::set<uint64_t>;

// A tenant owns the documents of these kinds. Their id is that of the timeline, or else that of the shard.
constexpr const char* kMoveKind = clients::kPlacementMoveKind;
constexpr const char* kFormerMembersKind = "former_members";
constexpr const char* kSecondaryKind = "secondary";
constexpr const char* kSettingsId = "settings";
constexpr const char* kFilledId = "filled_pageservers";

// These names are stored. They are in the order of their enums.
constexpr const char* kKindNames[] = {"change_member",  "replace_safekeeper", "fail_over",         "migrate",
                                      "set_secondary",  "add_safekeeper",     "retire_safekeeper", "remove_pageserver",
                                      "finish_filling", "create_copy",        "remove_copy",       "drop_tenant"};
constexpr const char* kReasonNames[] = {"",           "lost",    "removed",       "down",     "too_few",
                                        "called_off", "stuck",   "target_failed", "draining", "zones",
                                        "surplus",    "balance", "spread"};

struct StoredMove {
  std::string kind, reason;
  uint64_t from = 0, to = 0;
  bool is_abort = false;
};
HELIUM_REQUIRED_FIELDS(StoredMove, kind, reason, from, to, is_abort)

state::Document owned_document(const char* kind, const MoveKey& key, std::string body) {
  if (!key.shard.tenant.is_valid()) return {kind, "cluster", "", std::move(body)};
  return {kind, key.timeline.is_valid() ? to_string(key.timeline) : to_string(key.shard), to_string(key.shard.tenant),
          std::move(body)};
}

template <typename Body>
Result<std::map<MoveKey, Body>> load_owned(const state::Cluster& cluster, const char* kind) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(kind));
  std::map<MoveKey, Body> bodies;
  for (const state::Document& document : documents) {
    MoveKey key;
    if (!document.owner.empty()) {
      HELIUM_ASSIGN(key.shard.tenant, parse_tenant_id(document.owner));
    }
    if (key.shard.tenant.is_valid() && document.id.starts_with(document.owner)) {
      HELIUM_ASSIGN(key.shard, parse_shard_id(document.id));
    } else if (key.shard.tenant.is_valid()) {
      HELIUM_ASSIGN(key.timeline, parse_timeline_id(document.id));
    }
    HELIUM_ASSIGN(bodies[key], decode_document<Body>(kind, document.body));
  }
  return bodies;
}

Result<Move> decode_move(const MoveKey& key, const StoredMove& stored) {
  const auto* kind = std::ranges::find(kKindNames, stored.kind);
  const auto* reason = std::ranges::find(kReasonNames, stored.reason);
  if (kind == std::end(kKindNames))
    return fail(ErrorCode::kCorrupt, fmt::format("a stored move has the unknown kind '{}'", stored.kind));
  return Move{static_cast<Move::Kind>(kind - kKindNames),
              reason == std::end(kReasonNames) ? Move::Reason::kNone : static_cast<Move::Reason>(reason - kReasonNames),
              key.shard,
              key.timeline,
              stored.from,
              stored.to,
              stored.is_abort};
}

}  // namespace

const char* kind_name(Move::Kind kind) { return kKindNames[static_cast<size_t>(kind)]; }

const char* reason_name(Move::Reason reason) { return kReasonNames[static_cast<size_t>(reason)]; }

Result<Settings> load_settings(const state::Cluster& cluster) {
  return control::load_document<Settings>(cluster, kPlacementKind, kSettingsId);
}

state::Document settings_document(const Settings& settings) {
  return {kPlacementKind, kSettingsId, "", json_text(settings)};
}

Result<Records> load_records(const state::Cluster& cluster) {
  Records records;
  HELIUM_ASSIGN(records.settings, load_settings(cluster));
  HELIUM_ASSIGN(records.filled_pageservers, load_document<IdSet>(cluster, kPlacementKind, kFilledId));
  HELIUM_ASSIGN(records.former_members, load_owned<std::vector<uint64_t>>(cluster, kFormerMembersKind));
  HELIUM_ASSIGN(const auto secondaries, load_owned<uint64_t>(cluster, kSecondaryKind));
  for (const auto& [key, pageserver] : secondaries) records.secondaries[key.shard] = pageserver;
  HELIUM_ASSIGN(const auto moves, load_owned<StoredMove>(cluster, kMoveKind));
  for (const auto& [key, stored] : moves) {
    HELIUM_ASSIGN(records.moves[key], decode_move(key, stored));
  }
  return records;
}

Result<std::shared_ptr<const Records>> RecordsCache::load(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const state::RecordChanges changes,
                cluster.state().records().changes_since(
                    revision_, {kPlacementKind, kFormerMembersKind, kSecondaryKind, kMoveKind}));
  if (changes.is_complete || !changes.written.empty() || !changes.removed.empty()) {
    HELIUM_ASSIGN(Records records, load_records(cluster));
    records_ = std::make_shared<const Records>(std::move(records));
  }
  revision_ = changes.revision;
  return records_;
}

void stage_move(state::Cluster& cluster, const Move& move) {
  const StoredMove stored{kind_name(move.kind), reason_name(move.reason), move.from, move.to, move.is_abort};
  cluster.stage(owned_document(kMoveKind, key_of(move), json_text(stored)));
}

void stage_end_of_move(state::Cluster& cluster, const MoveKey& key) {
  cluster.stage(owned_document(kMoveKind, key, ""));
}

void stage_secondary(state::Cluster& cluster, const ShardId& shard, uint64_t pageserver) {
  cluster.stage(owned_document(kSecondaryKind, shard, pageserver == 0 ? "" : std::to_string(pageserver)));
}

Status stage_filled_pageserver(state::Cluster& cluster, uint64_t pageserver) {
  HELIUM_ASSIGN(IdSet filled, load_document<IdSet>(cluster, kPlacementKind, kFilledId));
  if (filled.insert(pageserver).second) cluster.stage({kPlacementKind, kFilledId, "", json_text(filled)});
  return {};
}

Status stage_former_members(state::Cluster& cluster, const TenantTimelineId& id, const std::set<uint64_t>& added) {
  HELIUM_ASSIGN(IdSet former, load_document<IdSet>(cluster, kFormerMembersKind, to_string(id.timeline)));
  former.insert(added.begin(), added.end());
  if (!added.empty()) cluster.stage(owned_document(kFormerMembersKind, id, json_text(former)));
  return {};
}

Status remove_outdated_records(state::Cluster& cluster, const Records& records) {
  std::vector<state::Document> removals;
  const auto remove_if_gone = [&](const char* kind, const MoveKey& key) {
    if (key.timeline.is_valid() ? !cluster.config.find_timeline(key.timeline_id())
                                : key.shard.number != 0 && !cluster.config.find_shard(key.shard))
      removals.push_back(owned_document(kind, key, ""));
  };
  for (const auto& [key, members] : records.former_members) remove_if_gone(kFormerMembersKind, key);
  for (const auto& [key, move] : records.moves) remove_if_gone(kMoveKind, key);
  for (const auto& [shard, pageserver] : records.secondaries) remove_if_gone(kSecondaryKind, shard);
  return removals.empty() ? Status() : cluster.state().put(removals);
}

}  // namespace helium::controller
