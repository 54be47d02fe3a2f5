// BackupImport creates a root timeline from a base backup that a follower sends, while the backup's WAL goes to the
// safekeepers. Large relation files become layers as they arrive. The other files wait in an ImportUpload until the
// end.
//
// The follower is not trusted. Thread safe.

#pragma once

#include "pageserver/ingest/backup_pages.h"
#include "pageserver/ingest/cluster_image.h"
#include "pageserver/tenant/import_upload.h"
#include "pageserver/tenant/tenants.h"

namespace helium::pageserver {

class BackupImport {
 public:
  BackupImport(wire::BackupStart start, std::shared_ptr<ImportUpload> upload)
      : start_(start), pages_(std::move(start)), upload_(std::move(upload)) {}

  // Runs the whole import. After a success, the timeline's retained history begins at a consistent position. After a
  // failure, the timeline may exist, and must be deleted without being used.
  Status run(Tenants& tenants, const TenantTimelineId& id, ImageProgress& progress);

  // The last batch may be repeated. An error also ends run().
  Status add_batch(uint64_t number, ByteView batch);

 private:
  Status fill(layer::TimelineStore& store, ImageProgress& progress);
  Result<bool> intercept(const wire::ImportEntry& entry) REQUIRES(mutex_);

  const wire::BackupStart start_;
  Mutex mutex_;
  CondVar changed_;
  BackupPages pages_ GUARDED_BY(mutex_);
  std::shared_ptr<ImportUpload> upload_ GUARDED_BY(mutex_);   // Null after fill().
  layer::ImageImport* import_ GUARDED_BY(mutex_) = nullptr;   // Set while fill() waits for batches.
  std::optional<pg::RelFile> large_file_ GUARDED_BY(mutex_);  // The last file, if it is a large one.
  bool has_pages_ GUARDED_BY(mutex_) = false;                 // True if the last file is a relation or an SLRU segment.
  uint64_t files_ GUARDED_BY(mutex_) = 0, batches_ GUARDED_BY(mutex_) = 0;
  uint64_t other_bytes_ GUARDED_BY(mutex_) = 0;  // Of the files without pages, which the import holds in memory.
  uint64_t file_bytes_ GUARDED_BY(mutex_) = 0;
  std::optional<Result<wire::BackupEnd>> end_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
