#include "proxy/handover.h"

#include <poll.h>
#include <sys/socket.h>

#include "common/base/bytes.h"

namespace helium::proxy {
namespace {

// A message of one byte that carries one file descriptor. The byte is 1 if the HTTPS socket comes next.
struct FdMessage {
  char byte = 0;
  iovec part{&byte, 1};
  alignas(cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {};
  msghdr message{.msg_iov = &part, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof(control)};
};

Status send_listener(const Fd& successor, const Fd& listener, bool https_follows = false) {
  FdMessage envelope;
  envelope.byte = https_follows;
  cmsghdr* const header = CMSG_FIRSTHDR(&envelope.message);
  header->cmsg_len = CMSG_LEN(sizeof(int));
  header->cmsg_level = SOL_SOCKET;
  header->cmsg_type = SCM_RIGHTS;
  store(CMSG_DATA(header), listener.get());
  if (::sendmsg(successor.get(), &envelope.message, MSG_NOSIGNAL) != 1)
    return fail(ErrorCode::kUnavailable, "could not send the listening socket to the new proxy");
  return {};
}

Result<Fd> receive_listener(const Fd& predecessor, bool& https_follows) {
  constexpr int kTimeoutMs = 20'000;
  pollfd readable{predecessor.get(), POLLIN, 0};
  FdMessage envelope;
  if (::poll(&readable, 1, kTimeoutMs) != 1 || ::recvmsg(predecessor.get(), &envelope.message, MSG_CMSG_CLOEXEC) != 1 ||
      CMSG_FIRSTHDR(&envelope.message) == nullptr) {
    return fail(ErrorCode::kUnavailable, "the running proxy did not hand over its listening socket",
                "Stop the running proxy, then start the new one.");
  }
  https_follows = envelope.byte != 0;
  return Fd(load<int>(CMSG_DATA(CMSG_FIRSTHDR(&envelope.message))));
}

}  // namespace

Status send_listeners(const Fd& successor, const ListeningSockets& sockets) {
  HELIUM_TRY(send_listener(successor, sockets.clients));
  HELIUM_TRY(send_listener(successor, sockets.successors, static_cast<bool>(sockets.https)));
  return sockets.https ? send_listener(successor, sockets.https) : Status();
}

Result<ListeningSockets> receive_listeners(const Fd& predecessor) {
  ListeningSockets sockets;
  bool https_follows = false;
  HELIUM_ASSIGN(sockets.clients, receive_listener(predecessor, https_follows));
  HELIUM_ASSIGN(sockets.successors, receive_listener(predecessor, https_follows));
  if (https_follows) {
    HELIUM_ASSIGN(sockets.https, receive_listener(predecessor, https_follows));
  }
  return sockets;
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
