// The objects that the logical mode creates on a source. They all have the name of the slot.
//
// The publication lists the tables that have a replica identity. If the role may create an event trigger, that removes
// a table in the statement that drops its key, so that the next UPDATE does not fail. Errors: those of the session.

#pragma once

#include <string>
#include "follower/logical/sessions.h"

namespace helium::follower::logical {

// Changes nothing.
Result<bool> may_create_event_trigger(Session& source);

// Creates the publication and the event trigger unless they exist. A slot that is older than the publication cannot be
// read, so it is dropped. Unless the risk dropped_key is accepted, it also restores a trigger that was dropped or
// disabled, and returns kInvalid if it may not.
Status create_publication(Session& source, const wire::SourceOrder& order);

// Adds the tables that can be published, except for those that are locked.
Status publish_tables(Session& source, const std::string& slot);
// Returns the tables that could not be removed, each with the reason. It waits for the lock of at most one.
Result<std::vector<std::string>> unpublish_tables_without_identity(Session& source, const std::string& slot);

// Ends the session that uses the slot, and drops the slot if it exists.
Status drop_slot(Session& source, const std::string& slot);

// Drops the slot and all other objects. It can be repeated. It first sets `written_rows` to the result of
// count_written_rows(), which is then valid even after an error.
Status remove_from_source(const wire::SourceOrder& order, std::optional<uint64_t>& written_rows);

}  // namespace helium::follower::logical
