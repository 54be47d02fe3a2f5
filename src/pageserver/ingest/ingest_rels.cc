// Ingests the creation, truncation and drop of relations.

#include "pageserver/ingest/ingest.h"
#include "common/redo/redo.h"
#include "common/redo/side_effects.h"

namespace helium::pageserver {

Status Ingest::on_smgr(const RecordContext& context) {
  if (context.record.op() == redo::kSmgrCreate) {
    HELIUM_ASSIGN(const pg::RelTag rel, redo::parse_smgr_create(context.record));
    HELIUM_TRY(make_database_dir(rel));
    if (rel.forknum == pg::Fork::kFsm) return {};
    HELIUM_ASSIGN(const auto existing, rel_sizes_.get(rel));
    rel_sizes_.set_created_or_truncated(rel, existing.value_or(RelSizeValue{}));
    return {};
  }
  if (context.record.op() != redo::kSmgrTruncate) return {};

  HELIUM_ASSIGN(const redo::SmgrTruncate truncate, redo::parse_smgr_truncate(context.record));
  if (truncate.main) {
    HELIUM_ASSIGN(const auto existing, rel_sizes_.get(truncate.rel));
    // If the fork does not exist, create it with size 0, as PostgreSQL's redo of a truncation does.
    rel_sizes_.set_created_or_truncated(truncate.rel, existing.value_or(RelSizeValue{}));
    HELIUM_TRY(rel_sizes_.truncate(truncate.rel, truncate.nblocks));
  }
  if (truncate.fsm) HELIUM_TRY(truncate_free_space_map(with_fork(truncate.rel, pg::Fork::kFsm), truncate.nblocks));
  if (truncate.vm) {
    // Only the size of the visibility map changes here. put_vm_effects() clears the bits of the truncated blocks in its
    // last remaining page.
    HELIUM_TRY(
        rel_sizes_.truncate(with_fork(truncate.rel, pg::Fork::kVm), redo::vm_truncation(truncate.nblocks).nblocks));
  }
  return {};
}

Status Ingest::drop_rel(const pg::RelTag& any_fork) {
  for (const pg::Fork fork : {pg::Fork::kMain, pg::Fork::kFsm, pg::Fork::kVm, pg::Fork::kInit})
    HELIUM_TRY(rel_sizes_.drop_if_exists(with_fork(any_fork, fork)));
  return check_changed_files();
}

}  // namespace helium::pageserver
