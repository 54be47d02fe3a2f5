// The record of the last `helium cluster restore`. It is a document in control.db, so that an interrupted restore can
// continue, and so that nothing expires before the operator has checked the result.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/base/text/fields.h"
#include "control/store/cluster.h"

namespace helium::backup {

inline constexpr const char* kBackupKind = "backup";

// The last step that is complete. The numbers are stored.
enum class RestoreStep {
  kDownloaded = 1,  // This directory owns the object store, and control.db is the downloaded state.
  kConfigured = 2,  // The configuration is adapted to this machine.
  kRecovered = 3,   // Each branch has a timeline on which a primary can start.
  kFinished = 4,    // That state is uploaded, so the cluster may start.
  kConfirmed = 5,   // Branches expire and are purged again. This is also the step of a cluster that was never restored.
};

struct RestoreRecord {
  RestoreStep step = RestoreStep::kConfirmed;
  uint32_t incarnation = 0;
  // The branches with what became of them, and the timelines that the state does not know. Each row is a list of texts.
  std::vector<std::vector<std::string>> branches{}, unknown_timelines{};
  std::vector<std::string> problems{};  // The missing and damaged objects that the restore was told to skip.
};
HELIUM_REQUIRED_FIELDS(RestoreRecord, step, incarnation, branches, unknown_timelines, problems)

state::Document restore_document(const RestoreRecord& record);
// Returns a default record if the cluster was never restored. Errors: kCorrupt, and those of the state.
Result<RestoreRecord> load_restore_record(const state::Cluster& cluster);
// Returns kInvalid, with advice, if a restore into this directory was interrupted.
Status check_restore_is_finished(const state::Cluster& cluster);
// Returns true from a restore until `helium cluster confirm`, and also if the record cannot be read.
bool is_expiry_paused(const state::Cluster& cluster);

}  // namespace helium::backup
