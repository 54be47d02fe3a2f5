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
  const auto dump = [](const nlohmann::json& value) {
    return value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  };
  nlohmann::json head = RecordChanges{changes.revision, changes.is_complete, changes.last_number, changes.removed};
  head["format_version"] = kChangesFormatVersion;
  // The documents are converted one by one. A JSON value of a whole state would take several times its size.
  std::string text = dump(head);
  CHECK(text.ends_with(R"("written":[]})"));
  text.resize(text.size() - 2);
  for (const Document& document : changes.written) text.append(text.back() == '[' ? "" : ",").append(dump(document));
  return std::move(text) + "]}";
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
