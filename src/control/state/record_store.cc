#include "control/state/record_store.h"

#include <fmt/format.h>

#include "common/base/text/json.h"
#include "common/base/text/fields.h"

namespace helium::state {

HELIUM_REQUIRED_FIELDS(Document, kind, id, owner, body, number, labels)
HELIUM_REQUIRED_FIELDS(RecordChanges, revision, is_complete, last_number, removed, written)

namespace {

constexpr int kChangesFormatVersion = 1;

}  // namespace

std::string Document::key() const {
  const std::string prefix = owner.empty() ? "cluster/" : fmt::format("tenants/{}/", owner);
  return kind.empty() ? prefix : fmt::format("{}{}/{}", prefix, kind, id);
}

std::string encode_changes(const RecordChanges& changes) {
  nlohmann::json out = changes;
  out["format_version"] = kChangesFormatVersion;
  return out.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

Result<RecordChanges> decode_changes(std::string_view text) {
  try {
    const nlohmann::json in = parse_json(text);
    if (in.at("format_version").get<int>() > kChangesFormatVersion)
      return fail(ErrorCode::kUnsupportedVersion, "the copy of the state is too new for this program",
                  "Update helium.");
    return in.get<RecordChanges>();
  } catch (const std::exception& error) {
    return fail(ErrorCode::kCorrupt, fmt::format("could not decode the copy of the state: {}", error.what()));
  }
}

}  // namespace helium::state
