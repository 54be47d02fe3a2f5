// Upper limits for terms. Each election raises the term by one, so a correct process never comes near them. They
// prevent a message with an absurdly high term, from any sender, from locking all other computes out of a timeline.

#pragma once

#include <cstdint>

namespace helium::wire {

// A message with a higher term is malformed. The limit ensures that adding 1 to a term never overflows.
inline constexpr uint64_t kTermMax = uint64_t{1} << 62;
// One message can raise an acceptor's promised term by at most this much. An acceptor that lags further is raised in
// several steps. Reaching kTermMax therefore takes 2^42 votes.
inline constexpr uint64_t kTermStep = uint64_t{1} << 20;
// A pageserver accepts a compute's term if it exceeds the highest known term by at most this much.
inline constexpr uint64_t kHelloTermStep = uint64_t{1} << 40;

}  // namespace helium::wire
