// Reads arbitrary bytes as the body of a request to the API or the admin socket. Each field must either be read or be
// rejected as the caller's mistake.
#include "control/api/input.h"

#include "common/base/check.h"

namespace {

void read_or_reject(const auto& read) {
  try {
    read();
  } catch (const helium::Error& error) {
    CHECK(error.code == helium::kInvalidRequest);
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::api;
  const std::string text(reinterpret_cast<const char*>(data), size);
  // The second form lets the fuzzer reach the readers without having to find the syntax of an object.
  for (const std::string& request : {text, R"({"a":)" + text + "}"}) {
    read_or_reject([&] {
      const json body = parse_body(request);
      const Input field = Input(&body, "")["a"];
      read_or_reject([&] { CHECK(!field.text().contains('\0')); });
      read_or_reject([&] { field.flag(); });
      read_or_reject([&] { CHECK(field.integer(1, 1000, 1) <= 1000); });
      read_or_reject([&] { CHECK(field.time(1) >= 1); });
      read_or_reject([&] { CHECK(field.items(3).size() <= 3); });
      read_or_reject([&] { field.string_map(); });
      read_or_reject([&] { field.reject_if_set(); });
    });
  }
  return 0;
}
