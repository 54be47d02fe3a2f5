// Imports creates root timelines from stock PostgreSQL clusters, each on its own thread, and provides the import API.
//
// The source is a cleanly stopped cluster (cluster_image.h) in a fixed directory, which the client fills and removes:
//
//   <cluster directory>/imports/<tenant>-<timeline>/pgdata
//
// A client on another machine uploads the files instead (import_upload.h), to <datadir>/uploaded_imports.
//
// A request cannot name a path, because an API client must not gain access to every file that the pageserver can read.
// The timeline exists only once it is complete and uploaded to the object store. The state of an import is lost when
// the process exits. Thread safe.

#pragma once

#include <map>
#include <memory>

#include "common/base/threads/mutex.h"
#include "common/http/server.h"
#include "pageserver/tenant/import_upload.h"
#include "pageserver/tenant/tenants.h"
#include "common/wire/source/import_batch.h"

namespace helium::pageserver {

// Returns the directory in which clients on this machine stage their imports.
std::filesystem::path staged_imports_dir();

class Imports {
 public:
  struct State {
    uint64_t done_bytes = 0, total_bytes = 0;
    std::optional<Status> outcome;  // Empty while the import is running.
  };

  explicit Imports(Tenants& tenants);  // Removes the uploads of an earlier process.

  // Stores a batch of files for a later start(). Returns kNotFound for an unknown tenant, and ImportUpload's errors.
  Status add_files(const TenantTimelineId& id, uint64_t batch_number, ByteView batch);

  // Starts an import. Returns kNotFound for an unknown tenant, kExists if an import with that id is known, and
  // kUnavailable if too many imports are running or the pageserver is stopping.
  // If `uploaded_batches` is set, the source is the upload, which must consist of that many batches.
  // If `backup` is set, the source is a base backup that add_backup_files() receives afterwards (backup_import.h).
  Status start(const TenantTimelineId& id, std::optional<uint64_t> uploaded_batches = std::nullopt,
               const std::optional<wire::BackupStart>& backup = std::nullopt);
  Status add_backup_files(const TenantTimelineId& id, uint64_t batch_number, ByteView batch);
  Result<State> state(const TenantTimelineId& id) const;  // Returns kNotFound for an unknown import.
  // Cancels a running import, which stops soon unless only its upload remains. Removes the state of a finished import.
  // Also removes an upload whose import has not started. Returns kNotFound for an unknown import.
  Status cancel(const TenantTimelineId& id);
  void stop();  // Cancels all imports and waits for their threads.

 private:
  struct Import;

  std::shared_ptr<ImportUpload> take_upload(const TenantTimelineId& id);  // Returns null if there is none.

  Tenants& tenants_;
  mutable Mutex mutex_;
  std::map<TenantTimelineId, std::shared_ptr<Import>> imports_ GUARDED_BY(mutex_);
  std::map<TenantTimelineId, std::shared_ptr<ImportUpload>> uploads_ GUARDED_BY(mutex_);
  bool is_stopped_ GUARDED_BY(mutex_) = false;
};

// Registers POST, GET and DELETE …/timeline/:timeline/import, and POST …/import/files. `imports` must outlive the
// server.
void add_import_routes(http::Server& server, Imports& imports);

}  // namespace helium::pageserver
