#include "control/features/backup/restore_record.h"

#include <fmt/format.h>

#include "common/base/text/json.h"

namespace helium::backup {
namespace {

constexpr const char* kRestoreId = "restore";

}  // namespace

state::Document restore_document(const RestoreRecord& record) {
  const nlohmann::json body = record;
  return {kBackupKind, kRestoreId, "", body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
}

Result<RestoreRecord> load_restore_record(const state::Cluster& cluster) {
  const Result<state::Document> found = cluster.state().find(kBackupKind, kRestoreId);
  if (!found && found.error().code == ErrorCode::kNotFound) return RestoreRecord();
  if (!found) return fail(found.error());
  try {
    return parse_json(found->body).get<RestoreRecord>();
  } catch (const nlohmann::json::exception& error) {
    return fail(ErrorCode::kCorrupt, fmt::format("could not decode the record of the restore: {}", error.what()));
  }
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
