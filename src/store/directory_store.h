// DirectoryStore: an object store in a folder: each object is a file, its key the path.
//
// For one machine, or a network file system that honours fsync, rename and link. A put writes a file under .uploads/,
// syncs it, and links or renames it to its name; then the folder is synced. So a crash at any step leaves the old
// object or the new one, and perhaps a file under .uploads/, which the next opening removes (a running writer holds a
// lock on its file, so it is left alone). Nothing else in the folder begins with '.'. A folder goes with its last object.
// Errors: as ObjectStore. Whatever happens to the folder (gone, a file, no permission, a disk that fails) fails the call
// and nothing else: a failed sync too, since the uploaded file is given up, and what size() or kExists says is there has
// been synced to its name by this process.

#pragma once

#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <map>
#include <mutex>

#include "io/fd.h"
#include "store/object_store.h"

namespace helium {

class DirectoryStore : public ObjectStore {
 public:
  using Sync = int (*)(int fd);  // as fsync; tests have disks that fail
  // Creates the folder if it is not there.
  static Result<std::unique_ptr<DirectoryStore>> open(const std::filesystem::path& folder, Sync sync = ::fsync);
  // A store that was opened before and cannot be now: each call says so (kUnavailable), until it is back.
  static std::unique_ptr<DirectoryStore> absent(const std::filesystem::path& folder, Sync sync = ::fsync);

  Status put(std::string_view key, ByteView content, PutMode mode) override;
  Status put_from(std::string_view key, uint64_t size, const ContentReader& read) override;
  Status put_or_link(std::string_view key, ByteView content, const std::string& file) override;
  Status copy(std::string_view from, std::string_view to) override;  // a link: it takes no room
  Result<Bytes> get(std::string_view key) override;
  Status get_range(std::string_view key, uint64_t offset, MutableByteView to) override;
  Result<uint64_t> size(std::string_view key) override;
  Result<std::vector<ObjectInfo>> list(std::string_view prefix) override;
  Status remove(std::string_view key) override;
  Status remove_many(std::span<const std::string> keys) override;
  void cancel() override { is_canceled_ = true; }  // put_from() alone: the others are short
  std::string describe() const override { return folder_.string(); }

 private:
  DirectoryStore(std::filesystem::path folder, Sync sync) : folder_(std::move(folder)), sync_(sync) {}
  std::filesystem::path uploads() const { return folder_ / ".uploads"; }
  Result<std::filesystem::path> path_of(std::string_view key) const;
  Status check_there() const;
  // kNotFound, unless it is the store that is not there.
  std::unexpected<Error> missing(Error error) const;
  Status make_folders(const std::filesystem::path& folder) const;
  Status sync_folder(const std::filesystem::path& folder) const;
  Status put_file(std::string_view key, PutMode mode, const std::function<Status(const Fd&)>& write);
  Status remove_in(std::string_view folder_key, std::span<const std::string_view> keys);
  Status publish(const std::filesystem::path& upload, const std::filesystem::path& path, PutMode mode);
  Status make_names_durable(const std::filesystem::path& folder);
  Status make_object_durable(const std::filesystem::path& path);

  const std::filesystem::path folder_;
  const Sync sync_;
  std::atomic<bool> is_canceled_{false};
  std::mutex durable_mutex_;
  std::map<std::string, int64_t> durable_;  // folders whose names are, and when each was made
};

}  // namespace helium
