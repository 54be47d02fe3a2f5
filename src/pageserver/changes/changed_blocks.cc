#include "pageserver/changes/changed_blocks.h"

#include <algorithm>
#include <set>
#include <utility>

#include "pageserver/changes/transactions.h"

namespace helium::pageserver {
namespace {

using layer::Key;
using layer::KeyKind;
using layer::KeyRange;

class ChangedBlocksSearch {
 public:
  ChangedBlocksSearch(const TimelineState& a, const TimelineState& b, const ChangedBlocksOptions& options,
                      const ShardRequests& shards)
      : a_(a), b_(b), options_(options), shards_(shards) {}

  Result<ChangedBlocks> run() && {
    uint64_t next_full_xid = 0;
    for (const TimelineState& state : {a_, b_}) {
      HELIUM_TRY(check_readable(state));
      HELIUM_ASSIGN(const PositionVersion position, last_position(state));
      next_full_xid = std::max(next_full_xid, position.value.next_full_xid);
    }
    const std::optional<TimelineState> fork = find_fork(a_, b_);
    if (!fork) return all_blocks("the states have no common ancestor");
    // The next xid is known only where a position is stored. That may be a little before the fork, so the search treats
    // that position as the fork. This is safe, because both states share it too.
    HELIUM_ASSIGN(const PositionVersion position, last_position(*fork));
    HELIUM_ASSIGN(const uint32_t next_oid, next_oid_at(*fork));
    result_.fork = {*fork, position.value.next_full_xid, next_oid, fork->lsn == std::min(a_.lsn, b_.lsn)};
    if (next_full_xid >= position.value.next_full_xid + kMaxXidsAfterFork) {
      return all_blocks("more than a billion transactions have run since the fork");
    }

    if (const Status found = search(position); !found) {
      if (found.error().code != ErrorCode::kTimeout) return fail(found.error());
      return all_blocks(found.error().message);
    }
    HELIUM_TRY(shards_.check_still_owned(a_));
    return std::move(result_);
  }

  Result<nlohmann::json> run_for_first_shard(Lsn floor_lsn) && {
    result_.floor_lsn = floor_lsn;
    for (const TimelineState& state : {a_, b_}) {
      HELIUM_TRY(check_readable(state));
      const Status scanned = scan_path(state);
      if (!scanned && scanned.error().code == ErrorCode::kTimeout)
        return nlohmann::json{{"limit", scanned.error().message}};
      HELIUM_TRY(scanned);
    }
    HELIUM_TRY(shards_.check_still_owned(a_));
    nlohmann::json files = nlohmann::json::array();
    for (auto& [rel, file] : result_.files) {
      file.blocks.normalize(max_gap_);
      if (!file.blocks.ranges().empty()) files.push_back({rel.spcnode, rel.dbnode, rel.relnode, file.blocks.ranges()});
    }
    return nlohmann::json{{"files", std::move(files)}};
  }

 private:
  bool has_bug(ChangedBlocksBug bug) const { return options_.planted_bug == bug; }

  ChangedBlocks all_blocks(std::string reason) const {
    return {.fork = result_.fork, .all_blocks_reason = std::move(reason)};
  }

  static Result<uint32_t> next_oid_at(const TimelineState& state) {
    HELIUM_ASSIGN(const auto stored, state.timeline->store()->reader().get_latest(Key::checkpoint(), state.lsn));
    HELIUM_ASSIGN(const pg::Checkpoint checkpoint,
                  pg::decode_checkpoint(stored ? stored->bytes.view() : ByteView(), state.timeline->pg_version()));
    return checkpoint.next_oid;
  }

  Status search(const PositionVersion& fork) {
    HELIUM_ASSIGN(const LateTransactions late, find_late_transactions(a_, b_, fork, options_.deadline));
    result_.late_transactions = late.count;
    result_.floor_xid = late.count > 0 ? late.oldest_full_xid : fork.value.next_full_xid;
    result_.floor_lsn = fork.lsn;
    if (late.count > 0 && !has_bug(ChangedBlocksBug::kIgnoresLateTransactions)) {
      HELIUM_ASSIGN(const std::optional<Lsn> floor_lsn, last_lsn_before(result_.fork->state, late.oldest_full_xid));
      if (floor_lsn) {
        result_.floor_lsn = *floor_lsn;
      } else if (!has_bug(ChangedBlocksBug::kIgnoresExpiredFloor)) {
        result_ = all_blocks("a transaction that was open at the fork began before the retained history");
        return {};
      }
    }
    const TimelineState& a = has_bug(ChangedBlocksBug::kScansOnlyB) ? b_ : a_;
    std::vector<std::future<Result<nlohmann::json>>> responses;
    for (uint32_t number = 1; number < shards_.striping.count; ++number)
      responses.push_back(shards_.send(number, a, b_, {{"floor_lsn", result_.floor_lsn.bytes()}}));
    for (const TimelineState& state : {a, b_}) HELIUM_TRY(scan_path(state));
    for (auto& response : responses) HELIUM_TRY(add_blocks_of_shard(response.get()));
    for (const pg::RelTag& rel : resized_) HELIUM_TRY(compare_sizes(rel));
    for (auto& [rel, file] : result_.files) file.blocks.normalize(max_gap_);
    return {};
  }

  Status add_blocks_of_shard(const Result<nlohmann::json>& response) try {
    if (!response) return fail(response.error());
    if (response->contains("limit")) return fail(ErrorCode::kTimeout, response->at("limit").get<std::string>());
    for (const nlohmann::json& file : response->at("files")) {
      const pg::RelTag rel{file.at(0), file.at(1), file.at(2), pg::Fork::kMain};
      for (const nlohmann::json& range : file.at(3)) HELIUM_TRY(add_blocks(rel, range.at(0), range.at(1)));
    }
    return {};
  } catch (const nlohmann::json::exception& error) {
    return fail(ErrorCode::kCorrupt, std::string("read the changed blocks of a shard: ") + error.what());
  }

  // Collects what changed between the floor and one state.
  Status scan_path(const TimelineState& state) {
    const layer::StoreReader& reader = state.timeline->store()->reader();
    // The keys of directories, relation maps, sizes and zero ranges are adjacent, so one pass reads them.
    const KeyRange metadata{KeyRange::all_of(KeyKind::kDbDir).start, KeyRange::all_of(KeyKind::kRelZeroRange).end};
    const auto visit = [&](const Key& key) -> Status {
      if (key.kind() == KeyKind::kDbDir) recreated_directories_.emplace(key.spcnode(), key.dbnode());
      if (key.kind() == KeyKind::kDbDir || key.kind() == KeyKind::kRelmap) return {};
      if (key.rel().forknum != pg::Fork::kMain) return {};
      if (key.kind() == KeyKind::kRelBlock) return add_blocks(key.rel(), key.blkno(), key.blkno() + 1);
      if (key.kind() == KeyKind::kRelSize) {
        resized_.insert(key.rel());
        return add_blocks(key.rel(), 0, 0);
      }
      HELIUM_ASSIGN(const auto stored, reader.get_latest(key, state.lsn));
      if (!stored || stored->kind != layer::ValueKind::kData || has_bug(ChangedBlocksBug::kIgnoresZeroRanges))
        return {};
      HELIUM_ASSIGN(const ZeroRangeValue range, decode_zero_range(stored->bytes));
      return add_blocks(key.rel(), key.blkno(), range.end);
    };
    for (const KeyRange& keys : {metadata, KeyRange::all_of(KeyKind::kRelBlock)}) {
      HELIUM_TRY(reader.scan_changed(
          {.keys = keys, .after = result_.floor_lsn, .at = state.lsn, .deadline = options_.deadline}, visit));
    }
    return {};
  }

  // A truncation removes blocks without a version of their own, and an image layer then drops their earlier versions.
  Status compare_sizes(const pg::RelTag& rel) {
    const TimelineState& fork = result_.fork->state;
    HELIUM_ASSIGN(const auto in_a, a_.timeline->reader().rel_size(rel, a_.lsn));
    HELIUM_ASSIGN(const auto in_b, b_.timeline->reader().rel_size(rel, b_.lsn));
    HELIUM_ASSIGN(const auto at_fork, fork.timeline->reader().rel_size(rel, fork.lsn));
    // A database that is created by a file copy gets its blocks without any version.
    const bool is_from_fork = at_fork && !recreated_directories_.contains({rel.spcnode, rel.dbnode});
    if (!in_a && !in_b) {
      result_.files.erase(rel);
    } else if (!in_a || !in_b || (!is_from_fork && !has_bug(ChangedBlocksBug::kTrustsFileNumbers))) {
      result_.files[rel] = {.is_whole = true};
    } else {
      const auto [smaller, larger] = std::minmax(in_a->nblocks, in_b->nblocks);
      if (!has_bug(ChangedBlocksBug::kIgnoresSizes)) HELIUM_TRY(add_blocks(rel, smaller, larger));
      result_.files[rel].blocks.truncate(larger);
    }
    return {};
  }

  Status add_blocks(const pg::RelTag& rel, uint32_t first, uint32_t end) {
    BlockSet& blocks = result_.files[rel].blocks;
    // This error has the code of the deadline, because the caller treats both alike.
    if (result_.files.size() > options_.max_files) return fail(ErrorCode::kTimeout, "too many files have changed");
    range_count_ -= blocks.ranges().size();
    blocks.add(first, end);
    range_count_ += blocks.ranges().size();
    if (range_count_ > options_.max_ranges) join_ranges();
    return {};
  }

  // Joins ranges across wider and wider gaps, until at most half of the allowed number is left.
  void join_ranges() {
    for (;; max_gap_ = max_gap_ * 2 + 1) {
      range_count_ = 0;
      for (auto& [rel, file] : result_.files) {
        file.blocks.normalize(max_gap_);
        range_count_ += file.blocks.ranges().size();
      }
      if (range_count_ <= options_.max_ranges / 2 || max_gap_ == UINT32_MAX) return;
    }
  }

  const TimelineState a_, b_;
  const ChangedBlocksOptions& options_;
  const ShardRequests& shards_;
  ChangedBlocks result_;
  std::set<pg::RelTag> resized_;                                   // also those that were created or dropped
  std::set<std::pair<uint32_t, uint32_t>> recreated_directories_;  // tablespace and database
  size_t range_count_ = 0;
  uint32_t max_gap_ = 0;
};

}  // namespace

Result<ChangedBlocks> find_changed_blocks(const TimelineState& a, const TimelineState& b,
                                          const ChangedBlocksOptions& options) {
  const ShardRequests shards{a.timeline->store()->ownership().striping, options.deadline, options.call_shard};
  return ChangedBlocksSearch(a, b, options, shards).run();
}

Result<nlohmann::json> scan_blocks_of_shard(const TimelineState& a, const TimelineState& b,
                                            const nlohmann::json& request) {
  const ShardRequests shards = ShardRequests::of_received(request);
  // All responses together should not be much larger than the result.
  ChangedBlocksOptions options{.deadline = shards.deadline};
  options.max_ranges = std::max(options.max_ranges / std::max(shards.striping.count / 2, 1u), 2 * options.max_files);
  return ChangedBlocksSearch(a, b, options, shards).run_for_first_shard(Lsn(request.at("floor_lsn").get<uint64_t>()));
}

}  // namespace helium::pageserver
