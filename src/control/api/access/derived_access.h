// Ends the webhooks and JWKS whose creator has lost access (docs/reference/permissions.md). A webhook sends a project's
// events to its creator's URL, and a JWKS lets its creator sign tokens.
//
// The source of such a grant is a label of its document: "ROLE:KEY:USER", with the role that the creator needed. A
// grant of the command line has none, and never ends.
#pragma once

#include "control/api/call.h"

namespace helium::api {

// Returns the label for a grant of this caller, or an empty string for the command line.
std::string grant_source(const Call& call, people::Role needed);

// Disables the webhooks and JWKS whose source is gone or has lost its role. A failed read ends nothing.
Status end_grants_without_source(state::Cluster& cluster);

}  // namespace helium::api
