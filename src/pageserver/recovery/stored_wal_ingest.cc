#include "pageserver/recovery/stored_wal_ingest.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/object_store/stored_wal_reader.h"
#include "pageserver/format.h"

namespace helium::pageserver {
namespace {

// Ingests the timeline's own stored WAL until it ends or reaches `upto`. Returns false if the deadline came first. The
// timeline's WalReceiver must be paused.
Result<bool> ingest_objects(Timeline& timeline, StoredWalReader& reader, Lsn upto, const StoredWalRequest& request,
                            Lsn& read_end, std::string& record_error) {
  HELIUM_ASSIGN(const Lsn start, timeline.start_ingest());
  // The stored WAL must continue the WAL from which the layers were built (rule 6 in docs/internals/invariants.md).
  const auto unless_skipped = [&](auto object) {
    if (!object && request.stop_at_gap && object.error().code == ErrorCode::kCorrupt) object.emplace();
    return object;
  };
  HELIUM_ASSIGN(const std::optional<WalChunk> last_chunk, unless_skipped(reader.last_chunk_after(start)));
  if (last_chunk && !last_chunk->history.empty()) HELIUM_TRY(timeline.announce_history(last_chunk->history));
  pg::WalStreamDecoder decoder(start, timeline.pg_version(), pg::LongRecords::kShortened);
  while (decoder.record_end_lsn() < upto) {
    if (decoder.record_end_lsn() > start && Clock::now() > request.deadline) return false;
    if (request.stop_at_gap && reader.has_gap_at(decoder.fed_lsn())) break;
    HELIUM_ASSIGN(const std::optional<StoredWalReader::Piece> piece, unless_skipped(reader.read(decoder.fed_lsn())));
    if (!piece) break;
    decoder.feed(piece->wal);
    read_end = decoder.fed_lsn();
    Status ingested = timeline.ingest_all(decoder, nullptr, request.deadline);
    if (ingested) continue;
    const Error error = std::move(ingested).error().context(fmt::format("ingest object '{}'", piece->key));
    if (error.code == ErrorCode::kCanceled && Clock::now() > request.deadline) return false;
    const bool is_temporary = is_retryable(error) || error.code == ErrorCode::kIo || error.code == ErrorCode::kCanceled;
    if (is_temporary || !request.stop_at_gap) return fail(error);
    record_error = error.message;
    break;
  }
  return true;
}

Result<StoredWalProgress> ingest_with_ancestors(Tenant& tenant, ObjectStore& store, const TimelineId& id, Lsn upto,
                                                const StoredWalRequest& request) {
  HELIUM_ASSIGN(const std::shared_ptr<Timeline> timeline, tenant.find(id));
  HELIUM_ASSIGN(const TimelineEntry entry, tenant.find_entry(id));
  if (!timeline->has_inherited_data()) {
    HELIUM_ASSIGN(const StoredWalProgress ancestor,
                  ingest_with_ancestors(tenant, store, timeline->ancestor()->id().timeline,
                                        std::min(upto, timeline->ancestor_lsn()), request));
    if (!timeline->has_inherited_data()) return ancestor;
  }
  HELIUM_ASSIGN(StoredWalReader reader, StoredWalReader::open(store, timeline->id(), timeline->disk_consistent_lsn()));
  bool is_done = true;
  std::string record_error;
  Lsn read_end = timeline->last_record_lsn();
  if (!request.excluded.contains(id) && timeline->last_record_lsn() < std::min(upto, reader.stored_lsn())) {
    HELIUM_TRY(entry.receiver->run_paused([&]() -> Status {
      HELIUM_ASSIGN(is_done, ingest_objects(*timeline, reader, upto, request, read_end, record_error));
      return {};
    }));
  }
  const Lsn end = timeline->last_record_lsn();
  // If damage has ended the WAL, a later gap is not the cause.
  const auto unfinished =
      record_error.empty() && reader.has_gap_at(read_end) ? reader.unfinished_upload_from(read_end) : std::nullopt;
  return StoredWalProgress{
      is_done, {id, end, std::nullopt, unfinished, record_error}, std::max(end, reader.stored_lsn())};
}

// No safekeeper may be left from which the WAL could be ingested again after a crash, so the layers must have it.
Status upload_with_ancestors(Timeline& timeline) {
  for (Timeline* each = &timeline; each != nullptr; each = each->ancestor().get()) {
    HELIUM_TRY(each->checkpoint());
    if (each->store()->remote().uploaded_lsn() != each->disk_consistent_lsn())
      HELIUM_TRY(each->store()->remote().upload());
  }
  return {};
}

}  // namespace

Result<StoredWalProgress> ingest_stored_wal(Tenant& tenant, ObjectStore& store, const TimelineId& id,
                                            const StoredWalRequest& request) {
  HELIUM_TRY(tenant.check_active());
  HELIUM_ASSIGN(StoredWalProgress progress, ingest_with_ancestors(tenant, store, id, Lsn::max(), request));
  if (!progress.is_done) return progress;
  HELIUM_ASSIGN(const std::shared_ptr<Timeline> timeline, tenant.find(progress.end.timeline_id));
  HELIUM_TRY(upload_with_ancestors(*timeline));
  HELIUM_ASSIGN(const auto stored,
                timeline->store()->reader().get_latest(layer::Key::wal_position(), progress.end.lsn));
  HELIUM_ASSIGN(const WalPosition position, stored ? decode_wal_position(stored->bytes) : WalPosition());
  if (position.time != 0) progress.end.last_commit_time = from_pg_time(position.time);
  log::info("ingested the WAL in the object store",
            {{"timeline", to_string(timeline->id())}, {"lsn", progress.end.lsn}});
  return progress;
}

Result<StoredWalProgress> combine_shard_progress(Tenant& first, std::span<const StoredWalProgress> shards) {
  // All ends are on one line of ancestors, so their LSNs can be compared.
  StoredWalProgress lowest = *std::ranges::min_element(
      shards, {}, [](const StoredWalProgress& each) { return std::pair(each.is_done, each.end.lsn); });
  if (!lowest.is_done) return lowest;
  if (lowest.end.lsn == shards.front().end.lsn) return shards.front();
  // A compute can start only where shard 0 has a WAL position. It has one at each commit, so rounding loses none.
  HELIUM_ASSIGN(const std::shared_ptr<Timeline> timeline, first.find(lowest.end.timeline_id));
  HELIUM_ASSIGN(const auto stored, timeline->store()->reader().get_latest(layer::Key::wal_position(), lowest.end.lsn));
  if (!stored)
    return fail(ErrorCode::kCorrupt, fmt::format("shard 0 has no WAL position of timeline {} at or before {}",
                                                 lowest.end.timeline_id, lowest.end.lsn));
  HELIUM_ASSIGN(const WalPosition position, decode_wal_position(stored->bytes));
  // The only point before its own start from which a timeline can be branched is its last inherited commit.
  const bool is_inherited = stored->lsn < timeline->store()->first_lsn() && position.commit_lsn.is_valid();
  const Lsn rounded_lsn = is_inherited ? position.commit_lsn : stored->lsn;
  if (lowest.stored_lsn == lowest.end.lsn) lowest.stored_lsn = rounded_lsn;
  lowest.end.lsn = rounded_lsn;
  if (position.time != 0) lowest.end.last_commit_time = from_pg_time(position.time);
  return lowest;
}

}  // namespace helium::pageserver
