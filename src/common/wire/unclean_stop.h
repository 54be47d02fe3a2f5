// The file by which an agent reports to the control plane that its last stop was not clean
// (docs/protocols/compute_spec.md).

#pragma once

namespace helium::wire {

// This file in the endpoint's directory holds the reason as one line of text. A primary's agent writes it when a stop
// begins and removes it when the stop was clean, so it also remains if the agent is killed in between.
inline constexpr const char* kUncleanStopFile = "unclean_stop";

}  // namespace helium::wire
