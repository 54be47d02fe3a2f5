#include "pageserver/changes/tuple_history.h"

#include <algorithm>

#include "common/auth/base64.h"

namespace helium::pageserver {
namespace {

// Each round follows the unfinished rows from their start again.
constexpr int kDeferredRoundsMax = 64;
// A shard leaves out the remaining reads of a request when its response has this many creations.
constexpr size_t kCreationsPerResponse = 50'000;
constexpr size_t kCachedEntryBytes = 256;

nlohmann::json history_to_json(const BlockHistory& block) {
  nlohmann::json creations = nlohmann::json::array(), expired = nlohmann::json::array();
  for (const auto& [tuple, lsn, has_expired] : block.creations) {
    creations.push_back({tuple.offset, tuple.xmin, tuple.has_key_lock, lsn.bytes(), has_expired});
    if (tuple.predecessor) creations.back().push_back({tuple.predecessor->block, tuple.predecessor->offset});
  }
  for (const auto& [after, before] : block.expired) expired.push_back({after.bytes(), before.bytes()});
  return {block.last_lsn.bytes(), block.hidden_lsn.bytes(), std::move(creations), std::move(expired)};
}

Lsn lsn_from_number(const nlohmann::json& in) { return Lsn(in.get<uint64_t>()); }

BlockHistory history_from_json(const nlohmann::json& in) {
  BlockHistory block{lsn_from_number(in.at(0)), lsn_from_number(in.at(1))};
  for (const nlohmann::json& each : in.at(2)) {
    NewTuple tuple{.offset = each.at(0), .xmin = each.at(1), .has_key_lock = each.at(2)};
    if (each.size() > 5) tuple.predecessor = Tid{each[5].at(0), each[5].at(1)};
    block.creations.push_back({tuple, lsn_from_number(each.at(3)), each.at(4)});
  }
  for (const nlohmann::json& each : in.at(3))
    block.expired.emplace_back(lsn_from_number(each.at(0)), lsn_from_number(each.at(1)));
  return block;
}

Result<nlohmann::json> perform_requested_reads(BlockHistoryReader& reader, const nlohmann::json& reads) {
  nlohmann::json results = nlohmann::json::array();
  size_t creations = 0;
  for (const nlohmann::json& read : reads) {
    const pg::RelTag rel{read.at(0), read.at(1), read.at(2), pg::Fork::kMain};
    const Tid tid{read.at(3), read.at(4)};
    if (const Lsn at = lsn_from_number(read.at(5)); tid.offset == 0) {
      HELIUM_ASSIGN(const BlockHistory block, reader.read_block(rel, tid.block, at));
      results.push_back(history_to_json(block));
      if ((creations += block.creations.size()) >= kCreationsPerResponse) break;
    } else {
      HELIUM_ASSIGN(const TupleValues tuple, reader.read_tuple(rel, tid, at));
      nlohmann::json& result = results.emplace_back(nlohmann::json::object());
      if (tuple.xmin) result["xmin"] = *tuple.xmin;
      if (tuple.key) result["key"] = auth::to_base64(*tuple.key);
    }
  }
  return results;
}

}  // namespace

Result<std::optional<RowOrigin>> TupleHistory::follow(const StoredTuple& tuple,
                                                      const std::function<void(Tid, const TupleCreation&)>& visit) {
  Tid tid = tuple.tid;
  for (Lsn before = Lsn::max();;) {
    if (Clock::now() > shards_.deadline) return fail(ErrorCode::kTimeout, "following the rows took too long");
    const Lsn at = std::min(just_before(before), state_.lsn);
    HELIUM_ASSIGN(const BlockHistory* const block, load_block(tuple.rel, tid.block, at));
    // The successor's block may have more history than this one, because the shards do not collect garbage at once.
    if (std::ranges::any_of(block->expired, [at](const auto& each) { return each.first < at && at < each.second; })) {
      visit(tid, {{tid.offset}, at, true});
      return RowOrigin{tuple.rel, tid, at};
    }
    const auto of_tid = std::ranges::equal_range(block->creations, tid.offset, {},
                                                 [](const TupleCreation& each) { return each.tuple.offset; });
    // The caller may have read the tuple a little before the state, and another one may have taken its place since.
    const bool is_first = before == Lsn::max();
    const auto created =
        is_first ? std::ranges::find_if(of_tid, [&](const auto& each) { return each.tuple.xmin == tuple.xmin; })
                 : std::ranges::partition_point(of_tid, [&](const auto& each) { return each.lsn >= before; });
    if (created == of_tid.end()) {
      if (is_first) {
        HELIUM_ASSIGN(const TupleValues stored, read_tuple(tuple.rel, tid, state_.lsn));
        if (stored.xmin != tuple.xmin) return std::nullopt;
      }
      return RowOrigin{tuple.rel, tid, Lsn()};
    }
    visit(tid, *created);
    if (!created->tuple.predecessor) return RowOrigin{tuple.rel, tid, created->lsn};
    tid = *created->tuple.predecessor;
    before = created->lsn;
  }
}

Result<TupleValues> TupleHistory::read_tuple(const pg::RelTag& rel, Tid tid, Lsn at) {
  if (tid.offset == 0) return TupleValues();
  if (shards_.striping.owner_of(rel, tid.block) == 0) return own_blocks_.read_tuple(rel, tid, at);
  const Read read{rel, tid, at};
  if (!fetched_tuples_.contains(read)) HELIUM_TRY(fetch_or_defer(read));
  return fetched_tuples_.at(read);
}

// The result is valid until the next call.
Result<const BlockHistory*> TupleHistory::load_block(const pg::RelTag& rel, uint32_t blkno, Lsn at) {
  const layer::Key key = layer::Key::rel_block(rel, blkno);
  if (const auto found = blocks_.find(key); found != blocks_.end() && found->second.covers(at)) return &found->second;
  if (forget_if_above(kTupleHistoryBytesMax)) rounds_left_ = 0;
  if (shards_.striping.owner_of(rel, blkno) == 0) {
    HELIUM_ASSIGN(BlockHistory block, own_blocks_.read_block(rel, blkno, at));
    remember(key, std::move(block));
  } else {
    HELIUM_TRY(fetch_or_defer({rel, {blkno, 0}, at}));
  }
  return &blocks_.at(key);
}

void TupleHistory::remember(const layer::Key& key, BlockHistory block) {
  cached_bytes_ += kCachedEntryBytes + block.creations.capacity() * sizeof(TupleCreation);
  blocks_[key] = std::move(block);
}

bool TupleHistory::forget_if_above(size_t bytes) {
  if (cached_bytes_ <= bytes) return false;
  blocks_.clear();
  fetched_tuples_.clear();
  cached_bytes_ = 0;
  return true;
}

// --- Other shards ---

void TupleHistory::begin_deferring() {
  forget_if_above(kTupleHistoryBytesMax / 4 * 3);
  rounds_left_ = kDeferredRoundsMax;
}

Status TupleHistory::fetch_or_defer(const Read& read) {
  if (rounds_left_ <= 0) return fetch({read});
  // One history nearly always serves all LSNs of its block.
  const auto other = deferred_.lower_bound({read.rel, read.tid, Lsn()});
  if (read.tid.offset != 0 || other == deferred_.end() || other->rel != read.rel || other->tid != read.tid)
    deferred_.insert(read);
  ++deferred_calls_;
  return fail(ErrorCode::kUnavailable, "the read was deferred");
}

Status TupleHistory::fetch_deferred() {
  if (deferred_.empty()) return {};
  --rounds_left_;
  return fetch(std::exchange(deferred_, {}));
}

// Caches the result of at least the first read of each shard.
Status TupleHistory::fetch(const std::set<Read>& reads) try {
  std::map<uint32_t, std::vector<Read>> by_shard;
  for (const Read& read : reads) by_shard[shards_.striping.owner_of(read.rel, read.tid.block)].push_back(read);
  std::map<uint32_t, std::future<Result<nlohmann::json>>> responses;
  for (const auto& [number, own] : by_shard) {
    nlohmann::json request{{"floor_lsn", floor_lsn_.bytes()}};
    ColumnsByFile columns;
    for (const auto& [rel, tid, at] : own) {
      request["reads"].push_back({rel.spcnode, rel.dbnode, rel.relnode, tid.block, tid.offset, at.bytes()});
      if (const auto found = columns_.find(rel.relnode); found != columns_.end()) columns.insert(*found);
    }
    request["columns"] = columns;
    responses[number] = shards_.send(number, state_, state_, std::move(request));
  }
  for (const auto& [number, own] : by_shard) {
    HELIUM_ASSIGN(const nlohmann::json response, responses[number].get());
    if (response.contains("limit")) return fail(ErrorCode::kTimeout, response["limit"].get<std::string>());
    const nlohmann::json& results = response.at("results");
    for (size_t i = 0; i < std::clamp<size_t>(results.size(), 1, own.size()); ++i) {
      const nlohmann::json& result = results.at(i);
      if (own[i].tid.offset == 0) {
        remember(layer::Key::rel_block(own[i].rel, own[i].tid.block), history_from_json(result));
        continue;
      }
      TupleValues& tuple = fetched_tuples_[own[i]];
      if (result.contains("xmin")) tuple.xmin = result["xmin"].get<uint32_t>();
      if (result.contains("key")) tuple.key = auth::from_base64(result["key"].get<std::string>());
      cached_bytes_ += kCachedEntryBytes + (tuple.key ? tuple.key->size() : 0);
    }
  }
  return {};
} catch (const nlohmann::json::exception& error) {
  return fail(ErrorCode::kCorrupt, std::string("read the tuples of a shard: ") + error.what());
}

Result<nlohmann::json> read_tuples_of_shard(const TimelineState& state, const nlohmann::json& request) {
  HELIUM_TRY(check_readable(state));
  const ShardRequests shards = ShardRequests::of_received(request);
  const auto columns = request.at("columns").get<ColumnsByFile>();
  BlockHistoryReader reader(state, lsn_from_number(request.at("floor_lsn")), columns, shards.deadline);
  Result<nlohmann::json> results = perform_requested_reads(reader, request.at("reads"));
  HELIUM_TRY(shards.check_still_owned(state));
  if (results) return nlohmann::json{{"results", std::move(*results)}};
  if (results.error().code != ErrorCode::kTimeout && results.error().code != ErrorCode::kLsnTooOld) return results;
  return nlohmann::json{{"limit", results.error().message}};
}

}  // namespace helium::pageserver
