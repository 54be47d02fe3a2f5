// Disk is the file system interface for data that must survive a crash (the layer store and the WAL service).
// real_disk() uses the operating system. Tests substitute a disk that can fail, fill up, or lose power between any two
// operations.
//
// Nothing is durable until it is synced. A file's sync() makes its content durable, and sync_dir() makes directory
// changes (creation, rename, removal) durable. On the real disk, a failed sync aborts the process (see
// common/io/durable_file.h).
//
// Operations fail with kNoSpace, kNotFound or kIo, or with kTruncated for a read past the end of a file. Disk is thread
// safe. A WritableFile or OpenFile must be used by one thread at a time, except that OpenFile::sync() may run while
// another thread writes.

#pragma once

#include <cstdint>
#include <filesystem>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/result.h"

namespace helium {

// A newly created file that is written by appending.
class WritableFile {
 public:
  virtual ~WritableFile() = default;
  virtual Status append(ByteView bytes) = 0;
  virtual Status write_at(uint64_t offset, ByteView bytes) = 0;  // Overwrites bytes that were already appended.
  virtual Status sync() = 0;                                     // Makes the content and the size durable.
};

// An existing file that is read and modified in place. It remains readable after it is unlinked.
class OpenFile {
 public:
  virtual ~OpenFile() = default;
  virtual Status read_at(uint64_t offset, MutableByteView to) const = 0;
  virtual Status write_at(uint64_t offset, ByteView bytes) = 0;  // Must not extend the file.
  virtual void sync() = 0;                                       // Makes the content durable (fdatasync).
  // Returns the offset from which the file contains only holes, or UINT64_MAX if that is unknown. Callers can skip the
  // holes, since reading them costs memory and time and yields only zeros.
  virtual uint64_t data_end() const { return UINT64_MAX; }
};

class Disk {
 public:
  virtual ~Disk() = default;

  // Creates a file for writing. If the file exists, it is truncated.
  virtual Result<std::unique_ptr<WritableFile>> create_file(const std::filesystem::path& path) = 0;
  virtual Status rename(const std::filesystem::path& from, const std::filesystem::path& to) = 0;
  virtual Status remove_file(const std::filesystem::path& path) = 0;
  // Creates a directory without syncing it. Succeeds if the directory already exists.
  virtual Status make_dir(const std::filesystem::path& path) = 0;
  virtual Status sync_dir(const std::filesystem::path& path) = 0;

  // The methods below default to the operating system's implementation, because the layer store's tests do not need to
  // override them.

  // create_filled() creates a file of `size` bytes that contains the given pieces and zeros elsewhere. The pieces must
  // be in ascending order and must not overlap. On return the content is durable, but the directory entry is not. Disk
  // space is allocated for the first `allocated_bytes` bytes. Zeros after that are holes, which use no space until they
  // are written. On error the file is removed.
  struct Piece {
    uint64_t offset;
    ByteView bytes;
  };
  virtual Status create_filled(const std::filesystem::path& path, std::span<const Piece> pieces, uint64_t size,
                               uint64_t allocated_bytes);
  enum class Access { kRead, kReadWrite };
  virtual Result<std::unique_ptr<OpenFile>> open_file(const std::filesystem::path& path, Access access);
  // Creates a hard link to an immutable file, or a synced copy if the file system does not support links. The new
  // directory entry is not synced.
  virtual Status link(const std::filesystem::path& from, const std::filesystem::path& to);
  virtual Status remove_tree(const std::filesystem::path& path);  // Succeeds if the path does not exist.
  // Durably creates a directory and its parents. Succeeds if they exist.
  virtual Status make_dirs(const std::filesystem::path& path);
  // Locks a file until the returned object is destroyed. Returns kExists if another process holds the lock.
  virtual Result<std::shared_ptr<void>> lock_file(const std::filesystem::path& path);

  // Returns the free space of the file system that contains `dir`, or UINT64_MAX if it is unknown.
  virtual uint64_t free_bytes(const std::filesystem::path& dir);
  virtual bool exists(const std::filesystem::path& path);
  virtual Status read(const std::filesystem::path& path, uint64_t offset, MutableByteView to);
  // Like read(), but succeeds only if all the bytes are in the kernel's page cache. Returns false otherwise, and on any
  // error.
  virtual bool read_if_cached(const std::filesystem::path& /*path*/, uint64_t /*offset*/, MutableByteView /*to*/) {
    return false;
  }
  // Advises the kernel that it may drop this file's synced data from the page cache.
  virtual void drop_from_page_cache(const std::filesystem::path& /*path*/) {}
  virtual Result<Bytes> read_all(const std::filesystem::path& path);
  struct Entry {
    std::string name;
    uint64_t size;
  };
  virtual Result<std::vector<Entry>> list_dir(const std::filesystem::path& path);  // Lists only regular files.
  // Lists only subdirectories.
  virtual Result<std::vector<std::string>> list_dirs(const std::filesystem::path& path);

  // Replaces a file atomically. Writes and syncs a temporary file, renames it into place, and syncs the directory.
  // After a crash the file has either the old or the new content, and always the new content once this call has
  // returned.
  Status replace_file(const std::filesystem::path& path, ByteView content);
};

std::shared_ptr<Disk> real_disk();

}  // namespace helium
