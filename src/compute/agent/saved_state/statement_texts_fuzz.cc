// Checks that arbitrary bytes can safely be read as a statement and as the file of pg_stat_statements, and that a file
// has nothing left to cut afterwards.

#include <cstddef>
#include <cstdint>
#include <span>

#include "common/base/check.h"
#include "compute/agent/saved_state/statement_texts.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  const ByteView input = std::as_bytes(std::span(data, size));
  (void)agent::cut_at_string_constant(as_text(input));
  if (const std::optional<Bytes> cut = agent::cut_statement_texts(input))
    CHECK(agent::cut_statement_texts(*cut) == cut);
  return 0;
}
