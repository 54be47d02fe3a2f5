// UnfinishedFolder: a folder that is made under another name, NAME.partial, and gets its own in one durable step.
//
// So whatever bears its own name was whole once, and what a start may remove is what bears the other one: this
// pageserver began it, did not finish it, and told nobody of it.
// Errors: those of the disk; kExists from publish(): something bears the name. Threads: one, per name.

#pragma once

#include <filesystem>
#include <string>

#include "io/disk.h"

namespace helium::layer {

class UnfinishedFolder {
 public:
  UnfinishedFolder(Disk& disk, std::filesystem::path final_path);
  // Removes the folder, under whichever name, unless keep() was called.
  ~UnfinishedFolder();
  UnfinishedFolder(const UnfinishedFolder&) = delete;
  UnfinishedFolder& operator=(const UnfinishedFolder&) = delete;

  // Removes what an earlier attempt left. The caller makes the folder, and its content durable.
  Status clear() { return disk_.remove_tree(partial_); }
  const std::filesystem::path& path() const { return partial_; }
  Status publish();
  void keep() { kept_ = true; }

  // The name that it was to get; empty if `name` is not one of these.
  static std::string name_of(const std::string& name);
  static void remove(Disk& disk, const std::filesystem::path& folder);  // one that a start finds; trouble is logged

 private:
  Disk& disk_;
  const std::filesystem::path final_, partial_;
  bool published_ = false;
  bool kept_ = false;
};

// The other way: a folder gets this ending in one durable step, and is removed then.
inline constexpr std::string_view kDeletedSuffix = ".deleted";

// What is said of a file that a folder under its own name lacks.
std::string missing_file(const std::filesystem::path& file);

}  // namespace helium::layer
