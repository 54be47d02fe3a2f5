#include "compute/agent/sandbox/gateway_client.h"

#include <fcntl.h>
#include <sys/socket.h>

#include <array>

#include "common/io/durable_file.h"
#include "common/io/sandbox_port.h"
#include "common/io/unix_socket.h"

namespace helium::agent {

void use_gateway() {
  connect_from_sandbox = [](const HostPort& address, Timeout timeout) {
    return call_gateway("storage " + to_string(address), timeout);
  };
}

bool is_sandboxed() { return connect_from_sandbox != nullptr; }

Result<Fd> call_gateway(const std::string& request, Timeout timeout) {
  HELIUM_ASSIGN(const Fd dir, open_file(kGatewayDir, O_PATH | O_DIRECTORY));
  HELIUM_ASSIGN(Fd socket, connect_blocking_in(dir, kGatewaySocket));
  HELIUM_TRY(send_all(socket, as_bytes(request + "\n")));

  uint8_t code = 0;
  iovec data{&code, 1};
  alignas(cmsghdr) char control[CMSG_SPACE(sizeof(int))];
  msghdr message{.msg_iov = &data, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof(control)};
  set_recv_timeout(socket, timeout);
  ssize_t size = 0;
  while ((size = ::recvmsg(socket.get(), &message, MSG_CMSG_CLOEXEC)) < 0 && errno == EINTR) continue;
  if (size != 1)
    return fail(size < 0 && errno == EAGAIN ? ErrorCode::kTimeout : ErrorCode::kUnavailable,
                "the sandbox's gateway did not respond to '" + request + "'");
  if (code != 0) {
    std::array<std::byte, 1024> text;
    return fail(ErrorCode(code), std::string(as_text(ByteView(text).first(recv_some(socket, text).value_or(0)))));
  }
  if (const cmsghdr* passed = CMSG_FIRSTHDR(&message))
    return Fd(load<int>(reinterpret_cast<const std::byte*>(CMSG_DATA(passed))));
  set_recv_timeout(socket, Timeout(0));
  return socket;
}

Result<Fd> connect_to_sandboxed_peer(const std::string& service, const HostPort& api, Timeout timeout) {
  // The address is "../NAME/sock/http.sock".
  return call_gateway(service + " " + std::filesystem::path(api.host).parent_path().parent_path().filename().string(),
                      timeout);
}

}  // namespace helium::agent
