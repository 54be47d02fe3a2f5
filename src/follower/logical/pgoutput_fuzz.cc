// Goal: no input makes the parser read out of bounds, or return a value that libpq would cut short.
// Method: parse the input, and check the values.

#include "common/base/check.h"
#include "follower/logical/pgoutput.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const auto message = helium::follower::logical::parse_pgoutput({reinterpret_cast<const char*>(data), size});
  if (!message) return 0;
  for (const auto& field : message->change.before) CHECK(!field.text.contains('\0'));
  for (const auto& field : message->change.after) CHECK(!field.text.contains('\0'));
  return 0;
}
