// Handlers for saved queries, which are named SQL texts that the members of a project share. The server never runs
// them. Viewers and read-only keys cannot read them, because SQL can contain the project's data.
//
// Each query is a document that the project owns, so it is part of the state backup and is deleted with the project.
#include "common/base/text/fields.h"
#include "common/state/names.h"
#include "control/api/call.h"
#include "control/api/views.h"
#include "control/store/documents.h"

namespace helium::api {
namespace {

constexpr const char* kSavedQueryKind = "saved_query";
constexpr size_t kSavedQueriesPerProject = 200;
constexpr size_t kSavedQueryBytesMax = 30'000;  // Even if JSON doubles it, it fits into a request of 64 kB.
constexpr size_t kSavedQueryBytesPerProject = 500'000;

struct SavedQuery {
  std::string id{}, name{}, sql{};
  int64_t version = 0;       // Starts at 1, and increases with each change.
  std::string updated_by{};  // A user's label or "API key 'NAME'", so that a key cannot pose as a user.
  state::UnixMillis created_at = 0, updated_at = 0;
};
HELIUM_FIELDS(SavedQuery, id, name, sql, version, updated_by, created_at, updated_at)

json saved_query_view(const SavedQuery& query) {
  return {{"id", query.id},
          {"name", query.name},
          {"sql", query.sql},
          {"version", query.version},
          {"updated_by", query.updated_by},
          {"created_at", rfc3339(query.created_at)},
          {"updated_at", rfc3339(query.updated_at)}};
}

std::vector<SavedQuery> load_saved_queries(Call& call) {
  return or_throw(control::select_documents<SavedQuery>(
      call.cluster, {.kind = kSavedQueryKind, .owner = to_string(call.project().id)}));
}

// Returns the query that the path names. If `version` is present, it must be the query's current version.
SavedQuery find_saved_query(Call& call, const Input& version = {}) {
  for (const SavedQuery& query : load_saved_queries(call)) {
    if (query.id != call.path["saved_query"]) continue;
    if (version.integer(1, kJsonIntegerMax, query.version) != query.version)
      reject_request(kObjectConflict,
                     fmt::format("{} has changed the saved query '{}' in the meantime", query.updated_by, query.name),
                     "Read its current version, and try again.");
    return query;
  }
  reject_request(kObjectNotFound, "saved query not found");
}

// Throws unless the project can hold `query` together with its other queries.
void check_saved_query_fits(Call& call, const SavedQuery& query) {
  size_t count = 1, bytes = query.sql.size();
  for (const SavedQuery& other : load_saved_queries(call)) {
    if (other.id == query.id) continue;
    if (other.name == query.name)
      reject_request(kObjectConflict, fmt::format("the project already has a saved query named '{}'", query.name),
                     "Choose another name.");
    ++count;
    bytes += other.sql.size();
  }
  if (count > kSavedQueriesPerProject || bytes > kSavedQueryBytesPerProject)
    reject_request(kNotAllowed,
                   fmt::format("a project can have at most {} saved queries with {} bytes of SQL in total",
                               kSavedQueriesPerProject, kSavedQueryBytesPerProject),
                   "Delete some first.");
}

// These characters (Unicode's property Bidi_Control) can make a statement look like part of a comment or a string.
void check_has_no_bidi_control(const Input& field) {
  const std::string text = field.text();
  for (const int code :
       {0x61C, 0x200E, 0x200F, 0x202A, 0x202B, 0x202C, 0x202D, 0x202E, 0x2066, 0x2067, 0x2068, 0x2069}) {
    const auto utf8 = parse_json(fmt::format(R"("\u{:04X}")", code)).get<std::string>();
    if (text.contains(utf8))
      field.reject(fmt::format("must not contain the bidirectional control character U+{:04X}", code),
                   fmt::format(R"(Remove it. In an SQL string, you can write it as U&'\{:04X}'.)", code));
  }
}

// Applies the fields of `input` to `query`, and stages the result as its next version.
SavedQuery stage_saved_query(Call& call, SavedQuery query, const Input& input) {
  for (const char* field : {"name", "sql"}) check_has_no_bidi_control(input[field]);
  query.name = input["name"].text(query.name);
  or_reject(state::check_label("query", query.name));
  query.sql = input["sql"].text(query.sql);
  if (query.sql.empty() || query.sql.size() > kSavedQueryBytesMax)
    reject_request(kInvalidRequest, fmt::format("a saved query must have 1 to {} bytes of SQL", kSavedQueryBytesMax));
  check_saved_query_fits(call, query);
  query.updated_by = call.caller.user ? call.caller.user->label() : fmt::format("API key '{}'", call.key.name);
  query.updated_at = state::unix_millis();
  if (++query.version == 1) query.created_at = query.updated_at;
  call.cluster.stage({kSavedQueryKind, query.id, to_string(call.project().id), json_text(query)});
  return query;
}

// Calls `change` under the cluster lock, commits what it has staged, and responds with the query that it returns. The
// lock makes the checks of the version, the name and the limits atomic with the write.
json commit_saved_query(Call& call, const std::function<SavedQuery()>& change) {
  SavedQuery query;
  or_throw(call.cluster.update(TenantId(), [&](state::ClusterConfig&) {
    call.check_permissions();
    query = change();
    return Status();
  }));
  call.audit_details["saved_query"] = query.id;
  call.audit_details["name"] = query.name;
  return {{"saved_query", saved_query_view(query)}};
}

json list_saved_queries(Call& call) {
  return {{"saved_queries", views_of(load_saved_queries(call), saved_query_view)}};
}

json get_saved_query(Call& call) { return {{"saved_query", saved_query_view(find_saved_query(call))}}; }

json create_saved_query(Call& call) {
  const Input input = call.body["saved_query"];
  input.check_known_fields({"name", "sql"});
  return commit_saved_query(
      call, [&] { return stage_saved_query(call, {.id = control::uuid_from_seed(hex(random_id_bytes()))}, input); });
}

json update_saved_query(Call& call) {
  const Input input = call.body["saved_query"];
  input.check_known_fields({"name", "sql", "version"});
  return commit_saved_query(
      call, [&] { return stage_saved_query(call, find_saved_query(call, input["version"].required()), input); });
}

json delete_saved_query(Call& call) {
  return commit_saved_query(call, [&] {
    const SavedQuery query = find_saved_query(call, call.query["version"]);
    call.cluster.stage({kSavedQueryKind, query.id});
    return query;
  });
}

}  // namespace

Routes saved_query_routes() {
  using enum Permission;
  return {
      {"GET", "P/saved_queries", kPasswords, list_saved_queries},
      {"POST", "P/saved_queries", kChange, create_saved_query, nullptr, 201},
      {"GET", "P/saved_queries/:saved_query", kPasswords, get_saved_query},
      {"PATCH", "P/saved_queries/:saved_query", kChange, update_saved_query},
      {"DELETE", "P/saved_queries/:saved_query", kChange, delete_saved_query},
  };
}

}  // namespace helium::api
