// ClusterImage turns a cleanly stopped stock cluster, fresh from initdb or imported, into the initial state of a
// timeline. The cluster's blocks and small files become images at the end of its shutdown checkpoint record. The result
// uses PostgreSQL timeline 1 and gets a new system identifier and authentication nonce (rule 23 in
// docs/internals/invariants.md).
//
// Every page is checked. The pageserver computes a new checksum whenever it serves a page, so damage that is imported
// could not be detected later.
// If the data directory has a file pg_tblspc/OID.location, that file contains the location of the tablespace. A
// tablespace without such a file is an in-place tablespace.
//
// Memory use is that of layer::ImageImport. Calls for the same store must not run concurrently. Errors:
// - kInvalid: the directory is not a cleanly stopped cluster that Helium can run.
// - kCorrupt: a page is damaged, or newer than the checkpoint.
// - kCanceled, kIo.

#pragma once

#include <atomic>
#include <filesystem>

#include "pageserver/layer/store.h"
#include "pageserver/ingest/cluster_files.h"
#include "common/pg/files/control_file.h"

namespace helium::pageserver {

// The progress of an import. Other threads may read the counters and set `canceled`.
struct ImageProgress {
  std::atomic<uint64_t> done_bytes{0}, total_bytes{0};
  std::atomic<bool> canceled{false};
};

class BackupPages;  // pageserver/ingest/backup_pages.h

class ClusterImage {
 public:
  static Result<ClusterImage> open(const std::filesystem::path& data_dir);
  // Opens the small files of a base backup that is not recovered. `backup` must outlive the result.
  static Result<ClusterImage> open_backup(const std::filesystem::path& data_dir, BackupPages& backup,
                                          Lsn previous_record, ByteView checkpoint);

  Lsn end_lsn() const { return end_lsn_; }  // Returns the LSN at which the timeline starts.
  int pg_version() const { return pg_version_; }
  bool data_checksums() const { return control_.data_checksums(); }

  // Imports the cluster into a store that was created with start_lsn == end_lsn(). The data is durable on return.
  Status import_into(layer::TimelineStore& store, ImageProgress& progress) const;

  // The next two functions are the steps of import_into(). import_content() adds what timelines can have in common.
  Status import_content(layer::ImageImport& import, ImageProgress& progress) const;
  // Adds the control file, with a new system identifier and authentication nonce, and finishes the import. It does not
  // read the data directory.
  Status finish_with_new_identity(layer::ImageImport& import) const;

 private:
  ClusterImage(std::filesystem::path data_dir, int pg_version, pg::ControlFile control)
      : data_dir_(std::move(data_dir)), pg_version_(pg_version), control_(std::move(control)) {}

  Status find_end_lsn();
  pg::Checkpoint first_checkpoint() const;
  Status check_page(const pg::RelTag& rel, uint32_t blkno, MutableByteView page) const;
  Status import_relations(layer::ImageImport& import, ImageProgress& progress) const;
  Status import_slrus(layer::ImageImport& import, ImageProgress& progress) const;
  Status import_dirs(layer::ImageImport& import) const;
  Status import_transactions(layer::ImageImport& import) const;

  std::filesystem::path data_dir_;
  int pg_version_;
  pg::ControlFile control_;
  Lsn end_lsn_;
  ClusterFiles files_;
  BackupPages* backup_ = nullptr;
};

}  // namespace helium::pageserver
