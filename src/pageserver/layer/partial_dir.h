// PartialDir creates a directory atomically. The directory is built as NAME.partial and then durably renamed to
// NAME.
//
// A directory with its final name was therefore complete at some point. A NAME.partial directory can be removed at
// startup, because its creation was never finished or acknowledged.
// Errors: those of the disk, and kExists from publish() if the final name exists. Only one thread may work on a given
// name.

#pragma once

#include <filesystem>
#include <string>

#include "common/io/disk.h"

namespace helium::layer {

class PartialDir {
 public:
  PartialDir(Disk& disk, std::filesystem::path final_path);
  // Removes the directory, under either name, unless keep() was called.
  ~PartialDir();
  PartialDir(const PartialDir&) = delete;
  PartialDir& operator=(const PartialDir&) = delete;

  // Removes the leftovers of an earlier attempt. The caller then creates the directory and makes its content durable.
  Status clear() { return disk_.remove_tree(partial_path_); }
  const std::filesystem::path& path() const { return partial_path_; }
  // Durably renames the directory to its final name.
  Status publish();
  void keep() { keep_ = true; }

  // Returns the final name for a NAME.partial name, or an empty string for any other name.
  static std::string final_name_of(const std::string& name);
  // Removes an unfinished directory found at startup. Errors are only logged.
  static void remove(Disk& disk, const std::filesystem::path& dir);

 private:
  Disk& disk_;
  const std::filesystem::path final_path_, partial_path_;
  bool published_ = false;
  bool keep_ = false;
};

// To delete a directory, it is first durably renamed to have this suffix, and then removed.
inline constexpr std::string_view kDeletedSuffix = ".deleted";

// Returns the error message for a file that is missing from a finished directory.
std::string missing_file_message(const std::filesystem::path& file);

}  // namespace helium::layer
