// Handover: how a proxy gives its listening socket to its successor, so that no connection is refused or dropped.
//
//   successor    connects ........................ serves, says "taken"    passes on cancel keys that it does not know, and "stop"
//   predecessor        frees its HTTP port, sends the socket ......... accepts no more, drains
//
// A successor that fails before "taken" has changed nothing. Each note has eight bytes; no cancel key begins with 0xff.
// Errors: kUnavailable. Threads: send_note() any, the rest one.

#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "io/fd.h"

namespace helium::proxy {

inline constexpr const char* kHandoverSocket = "handover.sock";
inline constexpr std::string_view kTakenNote = "\xfftaken  ", kStopNote = "\xffstop   ";

Status send_listener(const Fd& successor, const Fd& listener);
Result<Fd> receive_listener(const Fd& predecessor);  // waits some seconds

void send_note(const Fd& predecessor, std::string_view note);  // if there is one, and it has room
std::optional<std::string> receive_note(const Fd& successor);  // when it is readable; nothing: it has gone

}  // namespace helium::proxy
