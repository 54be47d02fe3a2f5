// Runs calls that mostly wait, such as requests to an object store, side by side.

#pragma once

#include <cstddef>
#include <functional>

#include "common/base/result.h"

namespace helium {

// Calls `work` with 0 to `count` - 1 on at most `threads` threads, and waits for them. One is the caller's, so this
// works even if no thread can be started. The others inherit its priority. After an error, it starts no further call,
// and returns the first error.
Status for_each_concurrently(size_t count, size_t threads, const std::function<Status(size_t)>& work);

}  // namespace helium
