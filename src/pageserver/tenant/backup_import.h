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

  // Hands a copy of the batch to run(), so that the next one can arrive while this one is stored. It waits while an
  // earlier
  // batch is queued. The last batch may be repeated. run() reports an error in the contents.
  Status add_batch(uint64_t number, ByteView batch);

 private:
  Status fill(layer::TimelineStore& store, ImageProgress& progress);
  Status store_batches(layer::ImageImport& import, ImportUpload& upload, const ImageProgress& progress);
  Result<bool> intercept(layer::ImageImport& import, const wire::ImportEntry& entry);

  const wire::BackupStart start_;
  Mutex mutex_;
  CondVar changed_;
  std::optional<Bytes> queued_ GUARDED_BY(mutex_);
  uint64_t batches_ GUARDED_BY(mutex_) = 0;
  bool accepts_batches_ GUARDED_BY(mutex_) = true;

  // Only run() uses these.
  BackupPages pages_;
  std::shared_ptr<ImportUpload> upload_;   // Null once fill() has begun.
  std::optional<pg::RelFile> large_file_;  // The last file, if it is a large one.
  bool has_pages_ = false;                 // True if the last file is a relation or an SLRU segment.
  uint64_t files_ = 0, file_bytes_ = 0;
  uint64_t other_bytes_ = 0;  // Of the files without pages, which the import holds in memory.
  std::optional<wire::BackupEnd> end_;
};

}  // namespace helium::pageserver
