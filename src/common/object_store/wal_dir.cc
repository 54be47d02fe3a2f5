#include "common/object_store/wal_dir.h"

#include <fmt/format.h>

#include <charconv>

#include "common/pg/constants.h"

namespace helium {
namespace {

constexpr uint32_t kStoredPgTimeline = 1;

// Parses as much of `text` as forms a number. Callers validate a name by formatting it again and comparing.
uint64_t number_in_name(std::string_view text, int base) {
  uint64_t value = 0;
  std::from_chars(text.data(), text.data() + text.size(), value, base);
  return value;
}

}  // namespace

Lsn WalHorizon::retained_from_lsn() const { return pg::wal_segment_start(pg::wal_segment_number(lsn)); }

std::string horizon_name(const WalHorizon& horizon) {
  return fmt::format("{:016X}_{}", horizon.lsn.bytes(), horizon.term);
}

std::optional<WalHorizon> parse_horizon_name(std::string_view name) {
  if (name.size() < 18) return std::nullopt;
  const WalHorizon horizon{Lsn(number_in_name(name.substr(0, 16), 16)), number_in_name(name.substr(17), 10)};
  if (horizon_name(horizon) != name || !horizon.lsn.is_valid() || horizon.lsn.bytes() % 8 != 0 || horizon.term == 0)
    return std::nullopt;
  return horizon;
}

std::optional<uint64_t> parse_segment_name(std::string_view name) {
  if (name.size() != 24) return std::nullopt;
  const uint64_t segno = number_in_name(name.substr(8, 8), 16) * (0x100000000ull / pg::kWalSegmentSize) +
                         number_in_name(name.substr(16), 16);
  if (pg::wal_segment_name(kStoredPgTimeline, segno) != name) return std::nullopt;
  return segno;
}

std::string WalDir::segment_key(uint64_t segno) const {
  return prefix_ + pg::wal_segment_name(kStoredPgTimeline, segno);
}

void WalDir::add_to(Content& content, const std::vector<ObjectInfo>& objects) const {
  for (const ObjectInfo& object : objects) {
    if (!object.key.starts_with(chunk_prefix())) content.bytes += object.size;
    const auto segno = parse_segment_name(std::string_view(object.key).substr(prefix_.size()));
    if (segno) content.segments.insert(*segno);
    if (!object.key.starts_with(chunk_prefix())) continue;
    if (const auto range = parse_chunk_name(object.key.substr(chunk_prefix().size()))) content.chunks.push_back(*range);
  }
}

// The keys of horizons and chunks sort after those of all segments.
Result<WalDir::Content> WalDir::list(Lsn from) const {
  const uint64_t segno = pg::wal_segment_number(from);
  HELIUM_ASSIGN(const auto objects, store_.list_after(prefix_, segno > 0 ? segment_key(segno - 1) : "", SIZE_MAX));
  Content content;
  add_to(content, objects);
  return content;
}

Result<WalDir::Content> WalDir::list_through(uint64_t segno) const {
  Content content;
  std::string after;
  for (size_t limit = kWalListPage; after < segment_key(segno); limit *= 2) {
    HELIUM_ASSIGN(const auto objects, store_.list_after(prefix_, after, limit));
    add_to(content, objects);
    if (objects.size() < limit) return content;
    after = objects.back().key;
  }
  HELIUM_ASSIGN(content.chunks, list_chunks());
  return content;
}

Result<std::vector<WalRange>> WalDir::list_chunks() const {
  HELIUM_ASSIGN(const auto objects, store_.list(chunk_prefix()));
  std::vector<WalRange> chunks;
  for (const ObjectInfo& object : objects) {
    if (const auto range = parse_chunk_name(object.key.substr(chunk_prefix().size()))) chunks.push_back(*range);
  }
  return chunks;
}

Result<Lsn> WalDir::proven_lsn(const Content& content) const {
  Lsn proven;
  for (const WalRange chunk : content.chunks) proven = std::max(proven, chunk.end);
  for (auto at = content.segments.rbegin(); at != content.segments.rend() && pg::wal_segment_start(*at) > proven;
       ++at) {
    const Result<uint64_t> pending = segment(*at).first_pending_segno();
    if (!pending && pending.error().code != ErrorCode::kCorrupt && pending.error().code != ErrorCode::kNotFound)
      return fail(pending.error());
    // An unreadable segment explains no gap.
    const uint64_t distance = std::min(*at - pending.value_or(*at), kSegmentUploadWindow - 1);
    proven = std::max(proven, pg::wal_segment_start(*at - distance));
  }
  return proven;
}

Result<WalHorizon> WalDir::horizon() const {
  HELIUM_ASSIGN(const auto objects, store_.list(horizon_prefix()));
  if (objects.empty()) return WalHorizon();
  if (const auto highest = parse_horizon_name(objects.back().key.substr(horizon_prefix().size()))) return *highest;
  return fail(ErrorCode::kCorrupt,
              fmt::format("object '{}' in {} is not a WAL horizon that this release understands", objects.back().key,
                          store_.describe()),
              "Upgrade Helium, or move the object out of the object store.");
}

Status WalDir::put_horizon(const WalHorizon& horizon) const {
  return store_.put(horizon_prefix() + horizon_name(horizon), {}, PutMode::kReplace);
}

Status WalDir::remove_before(const WalHorizon& horizon, const Content& content) const {
  std::vector<std::string> keys;
  for (const uint64_t segno : content.segments) {
    if (segno < pg::wal_segment_number(horizon.lsn)) keys.push_back(segment_key(segno));
  }
  for (const WalRange chunk : content.chunks) {
    if (chunk.end <= horizon.retained_from_lsn()) keys.push_back(chunk_key(chunk));
  }
  HELIUM_ASSIGN(const auto horizons, store_.list(horizon_prefix()));
  for (const ObjectInfo& object : horizons) {
    if (object.key < horizon_prefix() + horizon_name(horizon)) keys.push_back(object.key);
  }
  return store_.remove_many(keys);
}

}  // namespace helium
