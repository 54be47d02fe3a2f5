#include "proxy/handover.h"

#include <poll.h>
#include <sys/socket.h>

#include "common/base/bytes.h"

namespace helium::proxy {
namespace {

// A message of one byte that carries one file descriptor.
struct FdMessage {
  char byte = 0;
  iovec part{&byte, 1};
  alignas(cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {};
  msghdr message{.msg_iov = &part, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof(control)};
};

}  // namespace

Status send_listener(const Fd& successor, const Fd& listener) {
  FdMessage envelope;
  cmsghdr* const header = CMSG_FIRSTHDR(&envelope.message);
  header->cmsg_len = CMSG_LEN(sizeof(int));
  header->cmsg_level = SOL_SOCKET;
  header->cmsg_type = SCM_RIGHTS;
  store(CMSG_DATA(header), listener.get());
  if (::sendmsg(successor.get(), &envelope.message, MSG_NOSIGNAL) != 1)
    return fail(ErrorCode::kUnavailable, "could not send the listening socket to the new proxy");
  return {};
}

Result<Fd> receive_listener(const Fd& predecessor) {
  constexpr int kTimeoutMs = 20'000;
  pollfd readable{predecessor.get(), POLLIN, 0};
  FdMessage envelope;
  if (::poll(&readable, 1, kTimeoutMs) != 1 || ::recvmsg(predecessor.get(), &envelope.message, MSG_CMSG_CLOEXEC) != 1 ||
      CMSG_FIRSTHDR(&envelope.message) == nullptr) {
    return fail(ErrorCode::kUnavailable, "the running proxy did not hand over its listening socket",
                "Stop the running proxy, then start the new one.");
  }
  return Fd(load<int>(CMSG_DATA(CMSG_FIRSTHDR(&envelope.message))));
}

void send_handover_message(const Fd& predecessor, std::string_view message) {
  if (predecessor) ::send(predecessor.get(), message.data(), message.size(), MSG_NOSIGNAL);
}

std::optional<std::string> receive_handover_message(const Fd& successor) {
  std::string message(kTakenMessage.size(), '\0');
  if (::recv(successor.get(), message.data(), message.size(), 0) != std::ssize(message)) return std::nullopt;
  return message;
}

}  // namespace helium::proxy
