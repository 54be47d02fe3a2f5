// VersionQuery selects the versions of one key that a read needs. In-memory layers and layer files take the same query.

#pragma once

#include <vector>

#include "pageserver/layer/value.h"

namespace helium::layer {

enum class Until {
  kWillInit,  // down to and including the first version with will_init
  kFirst,     // the newest only
  kAll,       // everything in (after, at]
};

struct VersionQuery {
  Key key;
  Lsn at;     // only versions at or before this LSN are selected
  Lsn after;  // versions at or before this LSN are ignored
  Until until = Until::kWillInit;

  // Returns true if `version` is the last one that the query needs.
  bool ends_at(const Version& version) const {
    return until == Until::kFirst || (until == Until::kWillInit && version.will_init);
  }
};

}  // namespace helium::layer
