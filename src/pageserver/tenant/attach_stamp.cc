#include "pageserver/tenant/attach_stamp.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <fstream>

#include "common/base/log.h"
#include "common/io/durable_file.h"

namespace helium::pageserver {
namespace {

// Returns "" if the directory is not on a real file system, as in unit tests.
std::string current_attach_stamp(const std::filesystem::path& tenant_dir) {
  struct stat marker{};
  if (::stat((tenant_dir / "tenant").c_str(), &marker) != 0) return "";
  std::string boot_id;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot_id;
  return fmt::format("{} {} {}.{:09}\n", boot_id, marker.st_ino, marker.st_ctim.tv_sec, marker.st_ctim.tv_nsec);
}

}  // namespace

std::filesystem::path attach_stamp_file(const std::filesystem::path& tenant_dir) { return tenant_dir / "attach_stamp"; }

void write_attach_stamp(const std::filesystem::path& tenant_dir) {
  const std::string stamp = current_attach_stamp(tenant_dir);
  if (stamp.empty() || read_text_file(attach_stamp_file(tenant_dir)).value_or("") == stamp) return;
  if (const Status written = write_durable(attach_stamp_file(tenant_dir), as_bytes(stamp)); !written)
    log::info("could not write the attach stamp", {{"error", written.error()}});
}

bool has_foreign_attach_stamp(const std::filesystem::path& tenant_dir) {
  const Result<std::string> stamp = read_text_file(attach_stamp_file(tenant_dir));
  return stamp && *stamp != current_attach_stamp(tenant_dir);
}

}  // namespace helium::pageserver
