// Opens an object store so that nothing in it can change. Backup checks, scrubs and drills read through it.

#pragma once

#include <functional>
#include <memory>
#include "common/object_store/location.h"
#include "common/object_store/object_store.h"

namespace helium {

// Runs after each successful get(), on its thread. Its error becomes the result of that call.
using OnObjectRead = std::function<Status(std::string_view key, ByteView content)>;

// Returns a view of `store` whose puts, copies and removals fail with kInvalid.
std::shared_ptr<ObjectStore> read_only_store(std::shared_ptr<ObjectStore> store, OnObjectRead on_read = {});

// Returns such a view of the store at `location`. Unlike open_store(), it creates no directory and puts no test object,
// so read permission is enough. Returns kInvalid for a malformed location or missing keys.
Result<std::shared_ptr<ObjectStore>> open_read_only_store(const StoreLocation& location, OnObjectRead on_read = {});

}  // namespace helium
