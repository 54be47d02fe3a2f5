// What the physical mode needs of a source, and what it leaves there. Errors: those of SourceConnection.

#pragma once

#include "follower/base/source_connection.h"

namespace helium::follower {

// Adds to the result of inspect_server(). `order.slot` is empty for a source that is not followed yet.
// Returns false if the source cannot give this role WAL that Helium can store.
Result<bool> check_physical(SourceConnection& server, const wire::SourceOrder& order, wire::SourceCheck& check);

// Drops the slot on one server, if it exists.
Status drop_physical_slot(SourceConnection& server, const std::string& slot);

}  // namespace helium::follower
