// Detects whether a tenant's directory may have been replaced by an older copy since it was last compared with the
// object store.
//
// A directory can only be replaced by copying it or by booting the machine from an image. The file `attach_stamp` in
// the tenant's directory therefore records the kernel's boot id, and the inode number and change time of the file
// `tenant`, which no copy keeps. For operators: docs/concepts/restored-state.md. Blocking; safe from any thread.

#pragma once

#include <filesystem>

namespace helium::pageserver {

std::filesystem::path attach_stamp_file(const std::filesystem::path& tenant_dir);

// Records that the directory has been compared with the object store. If that fails, the previous stamp stays.
void write_attach_stamp(const std::filesystem::path& tenant_dir);

// Returns true if the directory has a stamp of another boot or another copy. A directory without a stamp is trusted.
bool has_foreign_attach_stamp(const std::filesystem::path& tenant_dir);

}  // namespace helium::pageserver
