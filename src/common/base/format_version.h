// The error for stored data whose format is older than this program reads (docs/decisions/0068-compatibility.md).
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <string_view>

#include "common/base/result.h"

namespace helium {

// Returns the error for `subject`, such as "control.db", which has format `version` although `oldest_readable` is
// required. The code is kUnsupportedVersion, so that callers keep the data and do not repair it.
inline std::unexpected<Error> old_format_error(std::string_view subject, int64_t version, int64_t oldest_readable) {
  return fail(ErrorCode::kUnsupportedVersion,
              fmt::format("{} has format version {}, which is too old: this program needs at least version {}", subject,
                          version, oldest_readable),
              "Run the build of Helium that wrote it, dump the databases with pg_dump, and restore them in a new "
              "cluster.");
}

}  // namespace helium
