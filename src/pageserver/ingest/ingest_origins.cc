// Ingests the progress of replication origins, which records how far changes from other servers were applied (rule 24
// in docs/internals/invariants.md).
//
// A branch starts without its ancestor's origins, as it starts without the ancestor's slots. It ignores progress that
// was stored up to the branch point.
// Source: PostgreSQL 15 origin.c replorigin_advance, replorigin_redo; xact.c xact_redo_commit, xact_redo_abort;
// twophase.c PrepareRedoAdd.

#include "pageserver/ingest/ingest.h"
#include "common/redo/side_effects.h"

namespace helium::pageserver {

using layer::Key;

namespace {
constexpr uint16_t kNoOrigin = 0;
// PostgreSQL's DoNotReplicateId: the origin id of changes that must not be replicated further. No progress is tracked
// for it.
constexpr uint16_t kDoNotReplicate = UINT16_MAX;
}  // namespace

Status Ingest::advance_origin(const RecordContext& context, uint16_t origin_id, Lsn remote_lsn, bool allow_backward) {
  if (origin_id == kNoOrigin || origin_id == kDoNotReplicate || !is_shard_zero()) return {};
  auto existing = origins_.find(origin_id);
  if (existing == origins_.end()) {
    std::optional<Lsn> progress;
    HELIUM_ASSIGN(const auto stored, store_->reader().get_latest(Key::repl_origin(origin_id), Lsn::max()));
    if (stored && stored->kind == layer::ValueKind::kData) {
      HELIUM_ASSIGN(const ReplOriginValue value, decode_repl_origin(stored->bytes.view()));
      if (value.local_lsn > store_->branch_point_lsn()) progress = value.remote_lsn;
    }
    existing = origins_.emplace(origin_id, progress).first;
  }
  std::optional<Lsn>& progress = existing->second;
  progress = progress && !allow_backward ? std::max(*progress, remote_lsn) : remote_lsn;
  writer_.put_data(Key::repl_origin(origin_id), encode(ReplOriginValue{*progress, context.view.end_lsn}));
  return {};
}

Status Ingest::on_repl_origin(const RecordContext& context) {
  HELIUM_ASSIGN(const redo::ReplOriginRecord record, redo::parse_repl_origin(context.record));
  if (record.set) return advance_origin(context, record.origin_id, record.remote_lsn, record.backward);
  origins_[record.origin_id] = std::nullopt;
  writer_.put_tombstone(Key::repl_origin(record.origin_id));
  return {};
}

}  // namespace helium::pageserver
