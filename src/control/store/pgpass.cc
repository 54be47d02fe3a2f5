#include "control/store/pgpass.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <sstream>

#include "common/io/durable_file.h"
#include "common/state/work_lock.h"

namespace helium::state {
namespace {

std::string pgpass_field(std::string_view text) {
  std::string field;
  for (const char c : text) field += c == ':' || c == '\\' ? std::string{'\\', c} : std::string{c};
  return field;
}

std::string pgpass_line(const HostPort& endpoint, std::string_view password) {
  return fmt::format("{}:{}:*:cloud_admin:{}", pgpass_field(endpoint.host), endpoint.port, pgpass_field(password));
}

}  // namespace

std::filesystem::path pgpass_file() {
  if (const char* file = std::getenv("PGPASSFILE"); file != nullptr && *file != '\0') return file;
  const char* home = std::getenv("HOME");
  passwd entry, *user = nullptr;
  char texts[4096];
  if (home == nullptr || *home == '\0')
    home = ::getpwuid_r(::geteuid(), &entry, texts, sizeof texts, &user) == 0 && user ? user->pw_dir : "/";
  return std::filesystem::path(home) / ".pgpass";
}

std::string with_admin_password(const std::string& pgpass, const HostPort& endpoint, std::string_view password) {
  const std::string admin_line = pgpass_line(endpoint, password), line_prefix = pgpass_line(endpoint, "");
  std::string changed = admin_line + "\n";
  std::istringstream lines(pgpass);
  for (std::string line; std::getline(lines, line);) {
    if (line == admin_line) return pgpass;
    // Comment out an old line instead of deleting it, because it may be the last copy of that password.
    if (line != "# " + admin_line) changed += (line.starts_with(line_prefix) ? "# " : "") + line + "\n";
  }
  return changed;
}

std::string without_admin_password(const std::string& pgpass, const HostPort& endpoint, std::string_view password) {
  const std::string admin_line = pgpass_line(endpoint, password) + "\n";
  const size_t at = ("\n" + pgpass).find("\n" + admin_line);
  return at == pgpass.npos ? pgpass : std::string(pgpass).erase(at, admin_line.size());
}

Status change_pgpass(const std::function<std::string(const std::string&)>& change) {
  std::error_code error;
  const std::filesystem::path file =
      // Resolve symlinks, so that the write does not replace a link.
      std::filesystem::weakly_canonical(std::filesystem::absolute(pgpass_file(), error), error);
  if (error) return fail_errno("resolve the path of the password file", error.value());
  HELIUM_ASSIGN(const Fd dir, open_file(file.parent_path(), O_RDONLY | O_DIRECTORY));
  // Wait at most about a second, because any user who can read the directory could hold its lock forever.
  (void)try_lock_file(dir, file.parent_path(), std::chrono::seconds(1));
  std::string before;
  if (struct stat status{}; ::lstat(file.c_str(), &status) == 0) {
    if (!S_ISREG(status.st_mode) || status.st_uid != ::geteuid())
      return fail(ErrorCode::kInvalid, "the password file is not a regular file owned by this user");
    HELIUM_ASSIGN(before, read_text_file(file));
  }
  const std::string after = change(before);
  return after == before ? Status() : write_durable(file, as_bytes(after));
}

}  // namespace helium::state
