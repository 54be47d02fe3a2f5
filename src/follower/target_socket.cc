#include "follower/target_socket.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <thread>
#include "common/auth/channel.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "compute/agent/standby/primary_link.h"

namespace helium::follower {
namespace {

void forward_client(const agent::Peers& peers, Fd socket) {
  const std::optional<agent::Peers::Primary> primary = peers.find_primary();
  if (!primary) return;
  Result<Fd> opened = agent::open_primary_socket(*primary);
  if (!opened) return;
  ::fcntl(socket.get(), F_SETFL, 0);  // Make the socket blocking.
  auth::Channel client(std::move(socket)), server(std::move(*opened));
  auth::forward_bytes(client, server);
}

}  // namespace

Result<Parameters> forward_to_target(const agent::EndpointSpec& spec) {
  ::mkdir("target", 0700);
  HELIUM_ASSIGN(Fd dir, open_file("target", O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
  HELIUM_ASSIGN(Fd listener, listen_in(dir, ".s.PGSQL.5432"));
  const std::string host = "/proc/self/fd/" + std::to_string(dir.get());
  std::thread([&spec, dir = std::move(dir), listener = std::move(listener)] {
    const agent::Peers peers(spec);
    for (pollfd waiting{listener.get(), POLLIN, 0};; ::poll(&waiting, 1, -1))
      if (Fd client = accept_nonblocking(listener))
        std::thread(forward_client, std::cref(peers), std::move(client)).detach();
  }).detach();
  return Parameters{{"host", host},
                    {"port", "5432"},
                    {"user", "cloud_admin"},
                    {"dbname", "template1"},
                    {"application_name", "helium_follower"}};
}

}  // namespace helium::follower
