#include "common/io/pg_platform.h"

#include <fmt/format.h>
#include <gnu/libc-version.h>
#include <sys/utsname.h>

#include "common/io/durable_file.h"

namespace helium {
namespace {

// Returns the digits after the first occurrence of `prefix` that has any, or "none".
std::string_view digits_after(std::string_view text, std::string_view prefix) {
  for (size_t at = text.find(prefix); at != text.npos; at = text.find(prefix, at + 1)) {
    const std::string_view rest = text.substr(at + prefix.size());
    if (const size_t count = rest.find_first_not_of("0123456789"); count > 0) return rest.substr(0, count);
  }
  return "none";
}

}  // namespace

Result<std::string> describe_pg_platform(const std::filesystem::path& bin_dir, int pg_version) {
  HELIUM_ASSIGN(const std::string program, read_text_file(bin_dir / "postgres"));
  utsname system{};
  ::uname(&system);
  // The program contains TABLESPACE_VERSION_DIRECTORY (common/relpath.h), and the names of its shared libraries.
  return fmt::format("catalog {}, {}, glibc {}, ICU {}", digits_after(program, fmt::format("PG_{}_", pg_version)),
                     system.machine, ::gnu_get_libc_version(), digits_after(program, "libicui18n.so."));
}

}  // namespace helium
