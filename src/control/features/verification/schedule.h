// Starts scrubs and drills on the leader when they are due.

#pragma once

#include "control/core/operations/engine.h"

namespace helium::verification {

// Adds the reconciler "backup verification". While nothing is due, it only reads two documents.
void add_verification_reconciler(control::Engine& engine);

}  // namespace helium::verification
