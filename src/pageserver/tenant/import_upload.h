// ImportUpload receives the files of an import from a client on another machine. It owns a directory, which it removes
// when it is destroyed.
//
// The files arrive in batches that are numbered from 0.
//
// Nothing is synced, because an upload does not outlive the process. Thread safe.

#pragma once

#include <filesystem>
#include <memory>

#include "common/base/threads/mutex.h"
#include "common/io/disk.h"
#include <functional>
#include "common/wire/source/import_batch.h"

namespace helium::pageserver {

class ImportUpload {
 public:
  ImportUpload(std::shared_ptr<Disk> disk, std::filesystem::path dir) : disk_(std::move(disk)), dir_(std::move(dir)) {}
  ~ImportUpload() { (void)disk_->remove_tree(dir_); }

  const std::filesystem::path& dir() const { return dir_; }
  // Returns kInvalid for a malformed batch or one that is not the next, and the errors of the disk. After an error, all
  // later calls fail.
  // `intercept` sees each entry first, and returns true if it has handled it.
  using Intercept = std::function<Result<bool>(const wire::ImportEntry&)>;
  Status add_batch(uint64_t number, ByteView batch, const Intercept& intercept = {});
  // Returns kInvalid unless exactly this many batches were added.
  Status check_has_batches(uint64_t count) const;

 private:
  Status add_entry(ByteReader& in, const Intercept& intercept) REQUIRES(mutex_);

  const std::shared_ptr<Disk> disk_;
  const std::filesystem::path dir_;
  mutable Mutex mutex_;
  std::optional<uint64_t> batches_ GUARDED_BY(mutex_) = 0;  // Unset after an error.
  std::unique_ptr<WritableFile> file_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
