// Goal: no input makes the parsers read out of bounds, and no accepted name leads outside the data directory.
// Method: pass the input to each parser, and check the resulting paths with std::filesystem.

#include <filesystem>

#include "common/base/check.h"
#include "compute/transfer/backup_files.h"

using namespace helium::transfer;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const auto stays_inside = [](const std::string& path) {
    return (std::filesystem::path("/data") / path).lexically_normal().string().starts_with("/data/");
  };
  if (const auto path = member_path(text)) CHECK(stays_inside(*path));
  if (const auto destination = tar_destination(text)) CHECK(stays_inside(*destination));
  if (const auto file = parse_manifest_line(text)) CHECK(stays_inside(file->path));
  (void)is_needed(text);
  (void)parse_backup_label(text);
  (void)parse_tablespace_map(text);
  return 0;
}
