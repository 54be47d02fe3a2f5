// The one way from a location to a store, whatever its backend.

#pragma once

#include <functional>
#include <memory>

#include "store/location.h"
#include "store/object_store.h"

namespace helium {

// Tries the store: a folder is made, a bucket is checked (S3Store::check).
//
// kInvalid is what waiting does not mend: a location that is none, no keys, a server that is unfit. Any other error says that
// the store is away or refuses. A daemon gives `when_away`: that is told such an error, within about two seconds, and the
// result is a store whose calls fail until it is back.
Result<std::shared_ptr<ObjectStore>> open_store(const StoreLocation& location,
                                                const std::function<void(const Error&)>& when_away = nullptr);

}  // namespace helium
