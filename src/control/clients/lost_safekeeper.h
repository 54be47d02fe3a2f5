// Decides whether a safekeeper has lost its WAL and can be replaced without an operator. Does no I/O.

#pragma once

#include <optional>

#include "control/clients/health_check.h"

namespace helium::clients {

// Returns the safekeeper that has lost a copy of some branch's WAL, or whose copy is damaged. Returns nothing if
// another member of one of its branches has a fault too: the membership change needs the others, and with two lost
// copies only the operator can decide what may be lost.
std::optional<uint64_t> find_replaceable_safekeeper(const StorageHealth& storage);

}  // namespace helium::clients
