// The file by which an endpoint's agent shows the control plane that it is not hung.
//
// The file is empty and lies in the endpoint's directory. A healthy agent sets its modification time about once a
// second. Only a change of that time counts, not its value. An agent without the file is never considered hung.
// Described in docs/operations/failover.md, "An agent that hangs".

#pragma once

namespace helium::wire {

inline constexpr const char* kHeartbeatFile = "heartbeat";

}  // namespace helium::wire
