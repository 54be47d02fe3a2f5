// Checks that arbitrary bytes can safely be parsed as the state file of a prepared transaction, in the formats of
// PostgreSQL 14, 15 and 18.

#include <cstddef>
#include <cstdint>
#include <span>

#include "compute/agent/standby/open_transactions.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  for (const int pg_version : {14, 15, 18}) {
    agent::OpenTransactionScan scan(pg_version);
    if (!scan.add_prepared(std::as_bytes(std::span(data, size)))) continue;
    // A default Checkpoint has no oldest active xid, so finish() treats it as a shutdown checkpoint.
    (void)scan.finish(pg::Checkpoint(), [](uint32_t) { return Bytes(); });
  }
  return 0;
}
