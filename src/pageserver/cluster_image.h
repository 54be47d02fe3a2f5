// ClusterImage: a cleanly stopped stock cluster, fresh from initdb or imported, as the beginning of a timeline. Its blocks and
// small files become images at the end of its shutdown checkpoint, on PostgreSQL's timeline 1, with a system identifier and an
// authentication nonce of their own (rule 23).
//
// Pages get new checksums when they leave storage, so this is the last moment at which damage shows: each is checked.
// The location of a tablespace is the text of the file pg_tblspc/OID.location; without one it is in place.
// Memory: that of layer::ImageImport. Errors: kInvalid: no cleanly stopped cluster that we can run; kCorrupt: a page is damaged,
// or newer than the checkpoint; kCanceled; kIo. Not thread safe per store.

#pragma once

#include <atomic>
#include <filesystem>

#include "layer/store.h"
#include "pageserver/cluster_files.h"
#include "pg/control_file.h"

namespace helium::pageserver {

// Other threads may look, and cancel.
struct ImageProgress {
  std::atomic<uint64_t> done_bytes{0}, all_bytes{0};
  std::atomic<bool> canceled{false};
};

class ClusterImage {
 public:
  static Result<ClusterImage> open(const std::filesystem::path& data_dir);

  Lsn end_lsn() const { return end_lsn_; }  // where the timeline starts
  int pg_version() const { return pg_version_; }
  bool data_checksums() const { return control_.data_checksums(); }

  // Into a store that was created with start_lsn == end_lsn(). Durable when it returns.
  Status import_into(layer::TimelineStore& store, ImageProgress& progress) const;

 private:
  ClusterImage(std::filesystem::path data_dir, int pg_version, pg::ControlFile control)
      : data_dir_(std::move(data_dir)), pg_version_(pg_version), control_(std::move(control)) {}

  Status find_end();
  Status check_page(const pg::RelTag& rel, uint32_t blkno, MutableByteView page) const;
  Status import_relations(layer::ImageImport& import, ImageProgress& progress) const;
  Status import_slrus(layer::ImageImport& import, ImageProgress& progress) const;
  Status import_folders(layer::ImageImport& import) const;
  Status import_transactions(layer::ImageImport& import) const;

  std::filesystem::path data_dir_;
  int pg_version_;
  pg::ControlFile control_;
  Lsn end_lsn_;
  ClusterFiles files_;
};

}  // namespace helium::pageserver
