// A store of WAL segments that holds only the beginning of each, because no schedule reads more.

#pragma once

#include "common/object_store/memory_store.h"
#include "common/pg/wal/wal_position.h"

namespace helium::sim {

class SegmentStore final : public MemoryStore {
 public:
  Result<uint64_t> size(std::string_view key) override {
    HELIUM_TRY(MemoryStore::size(key));
    return pg::kWalSegmentSize;
  }
};

}  // namespace helium::sim
