#include "proxy/routing/directory.h"

#include <fcntl.h>
#include <sys/stat.h>

#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/io/untrusted_file.h"

namespace helium::proxy {
namespace {

Result<Fd> open_below(const Fd& folder, const std::string& name, int flags) {
  Fd file(::openat(folder.get(), name.c_str(), flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK));
  if (!file) return fail_errno("open " + name, errno);
  return file;
}

Result<std::string> read_below(const Fd& folder, const std::string& name) {
  const Fd file(open_untrusted(folder.get(), name.c_str(), O_RDONLY | O_CLOEXEC, 0));
  if (!file) return fail_errno("open " + name, errno);
  return read_untrusted_file(file, wire::kRolesCopyBytes);
}

// Creates and opens a directory. When running as root, it makes the directory searchable by all users, so that the
// proxy can still use it after dropping privileges.
Result<Fd> open_passage(const std::filesystem::path& path) {
  HELIUM_TRY(make_folders(path));
  HELIUM_ASSIGN(Fd folder, open_file(path, O_RDONLY | O_DIRECTORY));
  if (::geteuid() == 0 && ::fchmod(folder.get(), 0711) != 0) return fail_errno("change the permissions of " + path.string(), errno);
  return folder;
}

}  // namespace

Result<Directory> Directory::open(const std::filesystem::path& cluster) {
  Directory directory;
  HELIUM_ASSIGN(directory.routes_, open_passage(cluster / wire::kRoutesFolder));
  HELIUM_ASSIGN(directory.endpoints_, open_passage(cluster / "endpoints"));
  return directory;
}

Result<wire::Route> Directory::route(const std::string& id) const {
  HELIUM_ASSIGN(const std::string text, read_below(routes_, id + ".json"));
  return wire::parse_route(text);
}

Result<Fd> Directory::socket_folder(const std::string& endpoint_folder) const {
  return open_below(endpoints_, "./" + endpoint_folder + "/" + wire::kSocketFolder, O_PATH | O_DIRECTORY);
}

std::optional<wire::LinkRole> Directory::kept_role(const wire::Route& route, const std::string& hex_name) const {
  const Result<std::string> copy = read_below(endpoints_, "./" + route.folder + "/" + wire::kRolesCopy);
  return copy ? wire::find_in_roles_copy(*copy, route.timeline, hex_name) : std::nullopt;
}

Result<Fd> Directory::connect_to_control() const { return connect_in(routes_, wire::kWakeSocket); }

}  // namespace helium::proxy
