// Log rotation. A log consists of FILE, FILE.1 and FILE.2 (the oldest), each of about 10 MB. Concatenating them, oldest
// first, gives the log as it was written.
//
// The functions report no errors. A log that cannot be rotated keeps growing, and a later call tries again. Only one
// thread at a time may rotate a given file, but other threads may write to it meanwhile.

#pragma once

#include <cstdint>
#include <string>

namespace helium {

inline constexpr uint64_t kLogFileBytes = uint64_t{10} << 20;
inline constexpr int kLogFiles = 3;

// The environment variable that names the file to which the CLI redirected a daemon's stdout and stderr. If it is set,
// log::write() rotates that file.
inline constexpr const char* kLogFileVariable = "HELIUM_LOG_FILE";

// Rotates the log that this process writes through stderr (and stdout). If the file has reached `bytes_max`, renames it
// and starts a new one. Returns true if the log was rotated.
bool rotate_own_log(const std::string& path, uint64_t bytes_max = kLogFileBytes);

// Rotates a log whose writers append to it (O_APPEND) and cannot reopen it, by moving its content to FILE.1. On file
// systems that cannot remove the beginning of a file (all except ext4 and XFS), data written between the last copy and
// the truncation may be lost.
bool rotate_shared_log(const std::string& path, uint64_t bytes_max = kLogFileBytes);

}  // namespace helium
