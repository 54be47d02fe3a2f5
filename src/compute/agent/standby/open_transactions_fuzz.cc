// Checks that arbitrary bytes can safely be parsed as the state of a prepared transaction, in each of the three
// layouts.

#include <cstddef>
#include <cstdint>
#include <span>

#include "compute/agent/standby/open_transactions.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  for (const int pg_version : {14, 15, 18}) {
    agent::OpenTransactionScan scan(pg_version);
    if (!scan.add_prepared(std::as_bytes(std::span(data, size)))) continue;
    (void)scan.finish(pg::Checkpoint(), [](uint32_t) { return Bytes(); });  // a shutdown checkpoint
  }
  return 0;
}
