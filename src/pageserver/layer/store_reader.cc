#include "pageserver/layer/store_reader.h"

#include <algorithm>

#include "pageserver/layer/ancestor_group.h"
#include "pageserver/layer/interpreter.h"
#include "pageserver/layer/files/vectored_read.h"

namespace helium::layer {
namespace {

// Completes a read by appending the key's version from the version cache to the newer versions that were found in the
// layers. Returns true if the layers had no newer version, so that the cached one is the whole result. In that case it
// also extends the LSN range for which the cache entry is known to be valid.
bool finish_from_cache(VersionCache& cache, const CacheTicket& ticket, KeyRead& read) {
  if (!read.cached) return false;
  CachedVersion& cached = *read.cached;
  if (cached.version && cached.version->lsn <= read.after) return false;
  const bool is_whole_result = read.found.empty();
  if (is_whole_result && ticket.checked_lsn > cached.checked_lsn) {
    cached.checked_lsn = ticket.checked_lsn;
    cache.insert(ticket.store_id, read.key, cached);
  }
  if (cached.version) read.found.push_back(std::move(*cached.version));
  return is_whole_result;
}

}  // namespace

StoreReader::StoreReader(const StoreState& state, const StoreOptions& options, const StoreReader* ancestor,
                         std::function<void()> on_deep_reads)
    : state_(state),
      options_(options),
      start_lsn_(state.map()->index.start_lsn),
      has_ancestor_(ancestor != nullptr),
      source_(find_source(ancestor)),
      depth_(source_ != nullptr ? source_->depth_ + 1 : 0),
      group_(make_group()),
      on_deep_reads_(std::move(on_deep_reads)) {}

StoreReader::~StoreReader() = default;

std::unique_ptr<const AncestorGroup> StoreReader::make_group() const {
  if (depth_ == 0 || depth_ % options_.ancestors_per_group != 0) return nullptr;
  std::vector<VisibleAncestor> members;
  for (const StoreReader* child = this; members.size() < options_.ancestors_per_group; child = child->source_)
    members.push_back({child->source_, &child->source_->state_, child->start_lsn_});
  return std::make_unique<AncestorGroup>(std::move(members), *options_.block_cache);
}

// Returns the nearest ancestor that has data of its own at or before this timeline's branch point. An ancestor that is
// itself a branch and starts at or after that point normally has none, and is skipped. The exception is one that has
// image layers at its start LSN, because they save reads from going to older ancestors.
const StoreReader* StoreReader::find_source(const StoreReader* ancestor) const {
  const auto has_data = [&](const StoreReader& store) {
    if (!store.has_ancestor_ || store.start_lsn_ < start_lsn_) return true;
    return std::ranges::any_of(store.state_.map()->index.layout.partitions, [&](const KeyPartition& partition) {
      return !entries_for(partition.stack, start_lsn_).empty();
    });
  };
  const StoreReader* source = ancestor;
  while (source != nullptr && !has_data(*source)) source = source->source_;
  return source;
}

// Searches this timeline and then its ancestors for the versions of `keys` at LSN `at`. Version cache entries are per
// timeline. The read uses those of the nearest timeline whose own history includes `at`, because that timeline decides
// whether `at` is still retained.
Result<CacheTicket> StoreReader::read(std::span<KeyRead> keys, Lsn at, Until until, bool use_version_cache,
                                      Caching caching) const {
  VectoredRead read(keys, until, caching);
  CacheTicket ticket;
  size_t steps = 0;
  const auto search = [&](const StoreState& state, Lsn upto_lsn) {
    const uint64_t cache_id = state.cache_id();
    // Load the settled LSN before taking the snapshot, so that the snapshot has all versions up to that LSN.
    const Lsn settled_before = state.settled_lsn();
    const std::shared_ptr<const StoreSnapshot> snapshot = state.snapshot();
    const Lsn settled_lsn = std::max(settled_before, snapshot->map->index.disk_consistent_lsn);
    if (std::exchange(use_version_cache, false)) {
      ticket = {cache_id, std::min(upto_lsn, settled_lsn)};
      for (KeyRead& key : keys) {
        key.cached = options_.version_cache->find(cache_id, key.key);
        if (key.cached && upto_lsn < key.cached->from_lsn) key.cached.reset();
      }
    } else if (settled_lsn < upto_lsn) {
      // This ancestor has not ingested WAL up to the branch point yet, so the result may change and must not be cached.
      ticket = {};
    }
    return read.search(*snapshot, upto_lsn);
  };
  const StoreReader* store = this;
  for (; store->has_ancestor_ && at < store->start_lsn_; store = store->source_) ++steps;
  HELIUM_TRY(search(store->state_, at));
  // Only a root can be a source that starts after its branch, so each ancestor is read exactly at the branch point.
  for (; store->has_ancestor_ && read.needs_versions_at(store->start_lsn_); ++steps) {
    if (store->group_) {
      HELIUM_TRY(store->group_->search(read, [&](const VisibleAncestor& member) {
        ++steps;
        return search(*member.state, member.upto_lsn);
      }));
      store = store->group_->oldest().reader;
    } else {
      HELIUM_TRY(search(store->source_->state_, store->start_lsn_));
      store = store->source_;
    }
  }
  count_reads(keys, steps);
  return ticket;
}

void StoreReader::count_reads(std::span<const KeyRead> keys, size_t ancestors) const {
  auto& by_files = options_.counters->reads_by_files;
  for (const KeyRead& key : keys) {
    by_files[std::min<size_t>(key.files_visited + key.files_skipped, by_files.size() - 1)].fetch_add(
        1, std::memory_order_relaxed);
    if (key.files_visited > 0) layers_visited_.fetch_add(key.files_visited, std::memory_order_relaxed);
    if (key.files_skipped > 0) filter_skips_.fetch_add(key.files_skipped, std::memory_order_relaxed);
  }
  const uint64_t new_deep_reads = keys.size() * (ancestors / options_.limits.deep_ancestors);
  if (new_deep_reads > 0 && (deep_reads_ += new_deep_reads) % options_.limits.deep_reads < new_deep_reads)
    on_deep_reads_();
}

Result<std::vector<BlockHistory>> StoreReader::get_blocks(std::span<const BlockQuery> blocks, Lsn at) const {
  std::vector<KeyRead> keys;
  keys.reserve(blocks.size());
  for (const BlockQuery& block : blocks) {
    CHECK(block.key.is_block());
    keys.emplace_back(block.key, block.after).found.reserve(4);
    keys.back().bytes_left = kVersionBytesMin * (blocks.size() > 1 ? kBatchedVersionsMax : kLoadedVersionsMax);
  }
  const Caching caching =
      std::ranges::all_of(blocks, &BlockQuery::is_sequential_scan) ? Caching::kBypass : Caching::kInsert;
  const bool use_version_cache = std::ranges::all_of(blocks, &BlockQuery::use_version_cache);
  HELIUM_ASSIGN(const CacheTicket ticket, read(keys, at, Until::kWillInit, use_version_cache, caching));
  std::vector<BlockHistory> histories;
  histories.reserve(keys.size());
  for (KeyRead& key : keys) {
    if (key.is_deferred) key.status = fail(ErrorCode::kInternal, "the block has too many versions for one read");
    const bool is_cached = finish_from_cache(*options_.version_cache, ticket, key);
    const bool is_settled = !key.found.empty() && key.found.front().lsn <= ticket.checked_lsn;
    if (key.status)
      histories.push_back({key.key, std::move(key.found), !is_cached && is_settled ? ticket : CacheTicket()});
    else
      histories.push_back({key.key, fail(std::move(key.status).error()), {}, key.is_deferred});
  }
  return histories;
}

void StoreReader::cache_page(const BlockHistory& history, SharedBytes page) const {
  if (!history.ticket) return;
  const Lsn lsn = history.versions->front().lsn;
  options_.version_cache->insert(
      history.ticket.store_id, history.key,
      {lsn, history.ticket.checked_lsn, Version{lsn, ValueKind::kImage, true, std::move(page)}});
}

Result<std::optional<Version>> StoreReader::get_latest(const Key& key, Lsn at) const {
  KeyRead key_read(key, Lsn());
  HELIUM_ASSIGN(const CacheTicket ticket,
                read({&key_read, 1}, at, Until::kFirst, !key.is_block() && !is_writable_after_settle(key)));
  HELIUM_TRY(key_read.status);
  const bool may_cache = !finish_from_cache(*options_.version_cache, ticket, key_read) && ticket;
  if (key_read.found.empty()) {
    // Cache that the key is absent, but for this one LSN only. The key may have existed at an earlier LSN even though
    // no tombstone was found, because image layers omit deleted keys.
    if (may_cache)
      options_.version_cache->insert(ticket.store_id, key, {ticket.checked_lsn, ticket.checked_lsn, std::nullopt});
    return std::nullopt;
  }
  Version& newest = key_read.found.front();
  if (may_cache && newest.lsn <= ticket.checked_lsn && newest.bytes.size() <= kPageBytes) {
    newest.bytes = SharedBytes::copy_of(newest.bytes);
    options_.version_cache->insert(ticket.store_id, key, {newest.lsn, ticket.checked_lsn, newest});
  }
  return std::move(newest);
}

Result<std::vector<Version>> StoreReader::read_uncached(const VersionQuery& query) const {
  KeyRead key_read(query.key, query.after);
  key_read.bytes_left = 64 << 20;
  HELIUM_TRY(read({&key_read, 1}, query.at, query.until, false));
  if (key_read.bytes_left < 0)
    return fail(ErrorCode::kInvalid, to_string(query.key) + " has too many versions to load them together");
  HELIUM_TRY(key_read.status);
  return std::move(key_read.found);
}

Result<std::vector<Version>> StoreReader::get_versions(const Key& key, Lsn at) const {
  return read_uncached({key, at, Lsn(), Until::kWillInit});
}

Result<std::vector<Version>> StoreReader::list_versions(const Key& key, Lsn after, Lsn at) const {
  return read_uncached({key, at, after, Until::kAll});
}

// The first pass finds the pieces, newest first, and the second one reads them again in the other order. A flush or job
// removes a version only in favour of a later image. That changes the same or a later piece, so the second pass notices
// it. Both bypass the block cache, which the versions of one key could otherwise fill.
Status StoreReader::for_each_version(const Key& key, Lsn after, Lsn at,
                                     const std::function<Status(const Version&)>& visit) const {
  struct Piece {
    Lsn upto, oldest_lsn;
    size_t count;
    bool has_older;
    bool operator==(const Piece&) const = default;
  };
  std::vector<Version> versions;
  const auto load_piece = [&](Lsn upto) -> Result<Piece> {
    KeyRead piece(key, after);
    piece.upto = upto;
    piece.bytes_left = kVersionBytesMin * kLoadedVersionsMax;
    HELIUM_TRY(read({&piece, 1}, at, Until::kWillInit, false, Caching::kBypass));
    HELIUM_TRY(piece.status);
    versions = std::move(piece.found);
    return Piece{upto, versions.empty() ? Lsn() : versions.back().lsn, versions.size(), piece.is_deferred};
  };
  std::vector<Piece> pieces;
  while (pieces.empty() || pieces.back().has_older) {
    HELIUM_ASSIGN(const Piece piece, load_piece(pieces.empty() ? at : Lsn(pieces.back().oldest_lsn.bytes() - 1)));
    pieces.push_back(piece);
  }
  Status visited;  // An error counts only if the remaining pieces are unchanged too.
  while (true) {
    for (auto version = versions.rbegin(); visited && version != versions.rend(); ++version) visited = visit(*version);
    pieces.pop_back();
    if (pieces.empty()) return visited;
    HELIUM_ASSIGN(const Piece again, load_piece(pieces.back().upto));
    if (again != pieces.back())
      return fail(ErrorCode::kUnavailable, "the versions of " + to_string(key) + " were compacted during the read");
  }
}

}  // namespace helium::layer
