// Checks that no text in an audit entry can break its line or change another field.
#include "control/features/people/audit_log.h"

#include "common/base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::people;
  const std::string text(reinterpret_cast<const char*>(data), size);
  const AuditEntry entry{.time = 1, .kind = "refusal", .actor = text, .user = "u", .details = {{text, text}}};
  const AuditEntry stored = decode_audit_entry(audit_document(entry).body).value();
  CHECK(stored.time == 1 && stored.kind == "refusal" && stored.user == "u" && stored.details.size() == 1);
  const std::string line = encode_audit_entry(stored);
  CHECK(line.find_first_of("\r\n") == line.npos);
  CHECK(encode_audit_entry(decode_audit_entry(line).value()) == line);
  return 0;
}
