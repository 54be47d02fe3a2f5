#include "control/store/record_store.h"

#include <fmt/format.h>

#include "common/base/text/json.h"
#include "common/base/text/fields.h"
#include "common/state/json_documents.h"

namespace helium::state {

HELIUM_REQUIRED_FIELDS(Document, kind, id, owner, body, number, labels)
HELIUM_REQUIRED_FIELDS(RecordChanges, revision, is_complete, last_number, removed, written)

namespace {

constexpr int kChangesFormatVersion = 1;

// Returns the text before the first written document. A JSON value of a whole state would take several times its size.
std::string encode_head(const RecordChanges& changes) {
  nlohmann::json head = RecordChanges{changes.revision, changes.is_complete, changes.last_number, changes.removed};
  head["format_version"] = kChangesFormatVersion;
  std::string text = json_text(head);
  CHECK(text.ends_with(R"("written":[]})"));
  text.resize(text.size() - 2);
  return text;
}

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

Result<RecordChanges> stream_changes(RecordStore& store, Revision since,
                                     const std::function<void(std::string_view)>& write) {
  bool has_head = false;
  const auto write_document = [&](const RecordChanges& head, const Document& document) {
    write(std::exchange(has_head, true) ? "," : encode_head(head));
    write(json_text(document));
  };
  HELIUM_ASSIGN(RecordChanges changes, store.changes_since(since, {}, write_document));
  write(has_head ? "]}" : encode_changes(changes));
  return changes;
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
