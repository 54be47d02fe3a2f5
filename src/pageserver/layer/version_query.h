// VersionQuery selects the versions of one key that a read needs. In-memory layers and layer files take the same query.

#pragma once

#include <vector>

#include "pageserver/layer/value.h"
#include <algorithm>

namespace helium::layer {

enum class Until {
  kWillInit,  // down to and including the first version with will_init
  kFirst,     // the newest only
  kAll,       // everything in (after, at]
};

// A version counts at least this much towards the memory limit of a read.
inline constexpr int64_t kVersionBytesMin = 512;

struct VersionQuery {
  Key key;
  Lsn at;     // only versions at or before this LSN are selected
  Lsn after;  // versions at or before this LSN are ignored
  Until until = Until::kWillInit;
  int64_t* bytes_left = nullptr;  // if set, the query also ends when its versions have made this negative

  // Returns true if `version` is the last one that the query needs. Call it once for each version.
  bool ends_at(const Version& version) const {
    if (bytes_left != nullptr && (*bytes_left -= std::max<int64_t>(std::ssize(version.bytes), kVersionBytesMin)) < 0)
      return true;
    return until == Until::kFirst || (until == Until::kWillInit && version.will_init);
  }
};

}  // namespace helium::layer
