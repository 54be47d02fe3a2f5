// The protocol by which a running proxy (the predecessor) passes its listening socket to the new proxy process that
// replaces it (the successor), so that no connection is refused or dropped:
//
//   1. The successor connects to the handover socket.
//   2. The predecessor frees its HTTP port and sends its listening sockets.
//   3. The successor starts to serve and sends "taken".
//   4. The predecessor stops accepting clients and drains its sessions.
//   5. The successor forwards cancel keys that it does not know, and sends "stop" when it stops.
//
// If the successor fails before it sends "taken", the predecessor continues as before. Each message
// from the successor has eight bytes. "taken" and "stop" begin with 0xff, and no cancel key does.
// Errors: kUnavailable. send_handover_message() is safe from any thread. The other functions are for one thread.

#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium::proxy {

inline constexpr const char* kHandoverSocket = "handover.sock";
inline constexpr std::string_view kTakenMessage = "\xfftaken  ", kStopMessage = "\xffstop   ";

// The predecessor sends the socket for clients, the handover socket, and then the HTTPS socket if it has one.
struct ListeningSockets {
  Fd clients, successors, https;
};
Status send_listeners(const Fd& successor, const ListeningSockets& sockets);
Result<ListeningSockets> receive_listeners(const Fd& predecessor);  // waits for up to 20 seconds for each socket

// Sends "taken", "stop" or a cancel key to the old proxy. Does nothing if there is no predecessor or its socket buffer
// is full.
void send_handover_message(const Fd& predecessor, std::string_view message);
// Reads one message from the new proxy. Call this when the socket is readable. Returns nullopt if the successor has
// disconnected.
std::optional<std::string> receive_handover_message(const Fd& successor);

}  // namespace helium::proxy
