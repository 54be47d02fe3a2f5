#include "proxy/routing/directory.h"

#include <fcntl.h>
#include <sys/stat.h>

#include "common/io/durable_file.h"
#include "common/io/net.h"
#include "common/io/unix_socket.h"
#include "common/io/untrusted_file.h"

namespace helium::proxy {
namespace {

Result<Fd> open_at(const Fd& dir, const std::string& name, int flags) {
  Fd file(::openat(dir.get(), name.c_str(), flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK));
  if (!file) return fail_errno("open " + name, errno);
  return file;
}

Result<std::string> read_at(const Fd& dir, const std::string& name) {
  const Fd file(open_untrusted(dir.get(), name.c_str(), O_RDONLY | O_CLOEXEC, 0));
  if (!file) return fail_errno("open " + name, errno);
  return read_untrusted_file(file, wire::kRolesCopyBytes);
}

// Creates and opens a directory. When running as root, it makes the directory searchable by all users, so that the
// proxy can still use it after dropping privileges.
Result<Fd> open_searchable_dir(const std::filesystem::path& path) {
  HELIUM_TRY(make_dirs(path));
  HELIUM_ASSIGN(Fd dir, open_file(path, O_RDONLY | O_DIRECTORY));
  if (::geteuid() == 0 && ::fchmod(dir.get(), 0711) != 0)
    return fail_errno("change the permissions of " + path.string(), errno);
  return dir;
}

}  // namespace

Result<Directory> Directory::open(const std::filesystem::path& cluster, bool uses_relay) {
  Directory directory;
  directory.uses_relay_ = uses_relay;
  HELIUM_ASSIGN(directory.routes_, open_searchable_dir(cluster / wire::kRoutesDir));
  HELIUM_ASSIGN(directory.endpoints_, open_searchable_dir(cluster / "endpoints"));
  return directory;
}

Result<wire::Route> Directory::route(const std::string& id) const {
  HELIUM_ASSIGN(const std::string text, read_at(routes_, id + ".json"));
  return wire::parse_route(text);
}

Result<Fd> Directory::socket_dir(const std::string& endpoint_dir) const {
  return open_at(endpoints_, "./" + endpoint_dir + "/" + wire::kSocketDir, O_PATH | O_DIRECTORY);
}

std::optional<wire::LinkRole> Directory::saved_role(const wire::Route& route, const std::string& hex_name) const {
  const Result<std::string> copy = read_at(endpoints_, "./" + route.dir + "/" + wire::kRolesCopy);
  return copy ? wire::find_in_roles_copy(*copy, route.timeline, hex_name) : std::nullopt;
}

std::optional<std::string> Directory::claims_key(const wire::Route& route) const {
  const Result<std::string> key = read_at(endpoints_, "./" + route.dir + "/" + wire::kClaimsKeyFile);
  return key && key->size() == wire::kClaimsKeyBytes ? std::optional(*key) : std::nullopt;
}

Result<Fd> Directory::connect_to_control(const char* socket_name) const {
  if (!uses_relay_) return connect_in(routes_, socket_name);
  const bool is_wake_socket = std::string_view(socket_name) == wire::kWakeSocket;
  return connect_to_relay({.kind = is_wake_socket ? wire::RelayKind::kWakeSocket : wire::RelayKind::kConsoleSocket});
}

Result<Fd> Directory::connect_to_relay(const wire::RelayRequest& request) const {
  HELIUM_ASSIGN(Fd socket, connect_in(routes_, wire::kRelaySocket));
  const std::string frame = wire::encode_relay_request(request);
  HELIUM_ASSIGN(const size_t sent, send_nonblocking(socket, {as_bytes(frame)}));
  if (sent != frame.size()) return fail(ErrorCode::kUnavailable, "the relay did not accept the request");
  return socket;
}

Result<Fd> Directory::listen_for_cancel_keys() const { return listen_in(routes_, wire::kCancelSocket); }

}  // namespace helium::proxy
