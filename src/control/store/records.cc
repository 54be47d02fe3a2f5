#include "control/store/records.h"

#include <fmt/format.h>

#include "common/base/text/fields.h"
#include "common/base/text/json.h"
#include "common/state/json_documents.h"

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
  std::string text = encode_head(changes);
  for (const Document& document : changes.written)
    text.append(text.back() == '[' ? "" : ",").append(json_text(document));
  return std::move(text) + "]}";
}

Result<RecordChanges> decode_changes(std::string_view text) {
  try {
    const nlohmann::json in = parse_json(text);
    if (get_field<int>(in, "format_version") > kChangesFormatVersion)
      return fail(ErrorCode::kUnsupportedVersion, "the copy of the state is too new for this program",
                  "Update helium.");
    return in.get<RecordChanges>();
  } catch (const std::exception& error) {
    return fail(ErrorCode::kCorrupt, fmt::format("could not decode the copy of the state: {}", error.what()));
  }
}

std::string encode_head(const RecordChanges& changes) {
  nlohmann::json head = RecordChanges{changes.revision, changes.is_complete, changes.last_number, changes.removed};
  head["format_version"] = kChangesFormatVersion;
  std::string text = json_text(head);
  CHECK(text.ends_with(R"("written":[]})"));
  text.resize(text.size() - 2);
  return text;
}

std::string encode_written(const Document& document) { return json_text(document); }

}  // namespace helium::state
