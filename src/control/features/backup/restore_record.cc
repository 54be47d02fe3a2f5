#include "control/features/backup/restore_record.h"

#include <fmt/format.h>

#include "control/store/documents.h"

namespace helium::backup {
namespace {

constexpr const char* kRestoreId = "restore";

}  // namespace

state::Document restore_document(const RestoreRecord& record) {
  return {kBackupKind, kRestoreId, "", json_text(record)};
}

Result<RestoreRecord> load_restore_record(const state::Cluster& cluster) {
  return control::load_document<RestoreRecord>(cluster, kBackupKind, kRestoreId);
}

Status check_restore_is_finished(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const RestoreRecord record, load_restore_record(cluster));
  if (record.step >= RestoreStep::kFinished) return {};
  return fail(ErrorCode::kInvalid, fmt::format("the restore into '{}' has not finished", cluster.display_path()),
              "Run the same 'helium cluster restore' command again.");
}

bool is_expiry_paused(const state::Cluster& cluster) {
  const Result<RestoreRecord> record = load_restore_record(cluster);
  return !record || record->step != RestoreStep::kConfirmed;
}

}  // namespace helium::backup
