// Handlers for diffs: /projects/{project}/diffs. The API says "added", "changed" and "removed" where a diff file says
// insert, update and delete.
#include <fcntl.h>
#include <unistd.h>

#include "common/base/text/utf8_prefix.h"
#include "common/io/durable_file.h"
#include "control/api/access/restricted_keys.h"
#include "control/api/call.h"
#include "control/api/handlers/job_requests.h"
#include "control/core/computes/node_calls.h"
#include "control/core/operations/named_lock.h"
#include "control/features/merges/base_lookup.h"
#include "control/features/merges/merge_store.h"
#include "control/store/history_timelines.h"
#include <algorithm>
#include <string>
#include "control/api/input.h"
#include "diff/file/diff_file.h"

namespace helium::api {
namespace {

constexpr size_t kDiffPageBytes = 1 << 20, kDiffTableFiltersMax = 1000;
constexpr int64_t kDiffValueBytesMax = 16 << 20;

std::string quoted_if_needed(const std::string& name) {
  const auto is_plain = [](char each) {
    return (each >= 'a' && each <= 'z') || (each >= '0' && each <= '9') || each == '_';
  };
  if (!name.empty() && (name[0] < '0' || name[0] > '9') && std::ranges::all_of(name, is_plain)) return name;
  std::string quoted = "\"";
  for (const char each : name) quoted.append(each == '"' ? 2 : 1, each);
  return quoted + "\"";
}

// Returns "schema.name", with each part in double quotes unless it consists of lowercase letters, digits and
// underscores.
std::string relation_name(const diff::Relation& relation) {
  return quoted_if_needed(relation.schema) + "." + quoted_if_needed(relation.name);
}

json diff_table_view(const diff::DiffTable& table) {
  json view{{"id", table.id},
            {"name", relation_name(table.relation())},
            {"columns", json::array()},
            {"key", json::array()},
            {"rows_added", table.inserted},
            {"rows_removed", table.deleted},
            {"rows_changed", table.updated}};
  if (table.a && relation_name(*table.a) != relation_name(table.relation())) view["old_name"] = relation_name(*table.a);
  for (const diff::DiffColumn& column : table.columns)
    view["columns"].push_back({{"name", column.name}, {"type", column.type}});
  for (const size_t position : table.key) view["key"].push_back(table.columns.at(position).name);
  return view;
}

// A sequence that has not been used yet has no value.
json sequence_value_view(const std::optional<diff::SequenceValue>& value) {
  return value && value->is_called ? json(std::to_string(value->last_value)) : json();
}

std::vector<std::string_view> fields_of(const diff::DiffTable& table, std::string_view line) {
  const auto fields = diff::split_copy_line(line, table.columns.size());
  if (!fields) throw Error{.code = ErrorCode::kCorrupt, .message = "a row of a diff has the wrong number of fields"};
  return *fields;
}

// Returns "summary", "schema_changes", "tables", "sequences", "not_compared" and "statistics".
json diff_result_view(const diff::Summary& summary, json schema_changes) {
  json view{{"tables", json::array()}, {"sequences", json::array()}, {"not_compared", json::array()}};
  uint64_t added = 0, removed = 0, changed = 0;
  for (const diff::DiffTable& table : summary.tables) {
    view["tables"].push_back(diff_table_view(table));
    added += table.inserted;
    removed += table.deleted;
    changed += table.updated;
  }
  for (const diff::DiffSequence& sequence : summary.sequences) {
    const json old_value = sequence_value_view(sequence.a), new_value = sequence_value_view(sequence.b);
    if (!sequence.a && new_value.is_null()) continue;  // It is only a schema change.
    view["sequences"].push_back(
        {{"name", relation_name(sequence.b.relation)}, {"old_value", old_value}, {"new_value", new_value}});
  }
  for (const diff::NotCompared& each : summary.not_compared)
    view["not_compared"].push_back({{"kind", each.kind}, {"name", each.name}, {"reason", each.reason}});
  view["summary"] = {{"schema_changes", schema_changes.size()},
                     {"tables_changed", summary.tables.size()},
                     {"rows_added", added},
                     {"rows_removed", removed},
                     {"rows_changed", changed},
                     {"not_compared", summary.not_compared.size()}};
  view["statistics"] = {{"tables", summary.statistics.tables},
                        {"whole_tables", summary.statistics.whole_tables},
                        {"blocks_read", summary.statistics.blocks_read},
                        {"rows_read", summary.statistics.rows_read}};
  view["schema_changes"] = std::move(schema_changes);
  return view;
}

// A value is cut after `value_bytes` bytes, but "changed_columns" compares the whole values.
json diff_row_view(const diff::DiffTable& table, const diff::RowChange& row, size_t value_bytes) {
  const bool has_old = row.change != diff::Change::kInsert, has_new = row.change != diff::Change::kDelete;
  json view{{"change", !has_old  ? "added"
                       : has_new ? "changed"
                                 : "removed"},
            {"old", has_old ? json::object() : json()},
            {"new", has_new ? json::object() : json()},
            {"changed_columns", json::array()},
            {"count", row.count}};
  const std::vector<std::string_view> none;
  const auto old_fields = has_old ? fields_of(table, row.old_line) : none;
  const auto new_fields = has_new ? fields_of(table, row.new_line) : none;
  for (size_t i = 0; i < table.columns.size(); ++i) {
    const std::string& name = table.columns[i].name;
    bool is_truncated = false;
    const auto value_of = [&](std::string_view field) {
      // An escaped byte takes two, so this prefix is enough to tell whether the value is too long.
      const diff::Value value = diff::decode_copy_field(field.substr(0, 2 * value_bytes + 4));
      is_truncated |= value && value->size() > value_bytes;
      return value ? json(std::string(utf8_prefix(*value, value_bytes))) : json();
    };
    if (has_old) view["old"][name] = value_of(old_fields[i]);
    if (has_new) view["new"][name] = value_of(new_fields[i]);
    if (has_old && has_new && old_fields[i] != new_fields[i]) view["changed_columns"].push_back(name);
    if (is_truncated) view["truncated_columns"].push_back(name);
  }
  return view;
}

jobs::State fork_or_reject(Call& call, const jobs::NamedState& a, const jobs::NamedState& b) {
  if (const std::optional<jobs::State> fork = jobs::find_fork(call.project(), a.state, b.state)) return *fork;
  const auto name_of = [&](const jobs::NamedState& each) {
    return jobs::describe_state(call.cluster, each)["branch_name"].get<std::string>();
  };
  reject_request(kNotAllowed, fmt::format("branches '{}' and '{}' have no common history", name_of(a), name_of(b)),
                 "A schema-only branch, an anonymized branch and an upgraded branch each begin a new history. Use "
                 "compare_schema to compare their schemas.");
}

// Makes the diff start at the merge base of its branch and another one, which by default is its parent.
void start_at_merge_base(Call& call, jobs::DiffRequest& request) {
  const state::TimelineConfig& branch = call.any_branch(request.to.branch_id);
  const Input named = call.body["merge_base_with"];
  const state::TimelineConfig* other =
      named ? &branch_or_key_parent(call, named.text()) : control::parent_of(call.project(), branch);
  if (other == nullptr) {
    reject_request(kInvalidRequest, fmt::format("branch '{}' has no parent to compare it with", branch.branch_name),
                   "Name two states, such as an earlier time of this branch and the branch itself.");
  }
  if (other->id == branch.id) named.reject("must name another branch");
  const jobs::NamedState other_end{{call.project().id, other->id, Lsn::max()}, other->branch.id};
  // After a refresh of its parent, the changes of a branch are still those since its own start.
  const bool is_parent_refreshed =
      !named && branch.copy_root && branch.copy_root == other->copy_root && branch.system_id != other->system_id;
  const state::TimelineConfig& first = state::first_timeline_of(call.project(), branch);
  const jobs::State fork = is_parent_refreshed ? jobs::State{call.project().id, first.id, first.start_lsn}
                                               : fork_or_reject(call, other_end, request.to);
  authorize_state(call, Permission::kCopyBranch, fork);
  const state::TimelineConfig& owner =
      state::current_timeline_of(call.project(), *call.project().find_timeline(fork.timeline));
  request.from = {or_throw(jobs::lease_state(call.cluster, fork)), owner.branch.id};
  request.is_from_merge_base = true;
  if (is_parent_refreshed || or_throw(merges::load_merge_records(call.cluster, fork.tenant)).empty()) return;

  // After a merge, only the databases know the base. find_diff() checks that the caller may read it.
  const control::Catalog catalog = or_throw(control::last_known_catalog(call.cluster, {fork.tenant, branch.id}));
  const jobs::Login login{jobs::choose_login(catalog, request.login).value_or(request.login).database,
                          request.login.role};
  request.find_from = [other_id = other->branch.id, login](jobs::Job& job, jobs::DiffRequest& diff) -> Status {
    HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
    HELIUM_ASSIGN(const jobs::State other_now, jobs::resolve_state(*cluster, job.tenant(), other_id));
    HELIUM_ASSIGN(const merges::Head own, merges::read_head(job, diff.to.state, login));
    HELIUM_ASSIGN(const merges::Head other_head, merges::read_head(job, other_now, login));
    HELIUM_ASSIGN(const merges::MergeBase base,
                  merges::choose_merge_base(job, own, other_head, login, {.accepted = {merges::kUnclearBase}}));
    if (base.request_id.empty()) return {};
    diff.from = {base.state, base.is_in_target && !base.is_in_source ? other_id : diff.to.branch_id};
    diff.identities = base.to_source;
    return {};
  };
}

// Chooses the states of a diff that leads back to an earlier time of a branch, or to the moment before a transaction.
void choose_undo_states(Call& call, const Input& undo, jobs::DiffRequest& request) {
  undo.check_known_fields({"branch_id", "timestamp", "lsn", "xid"});
  if (bool(undo["xid"]) == (undo["timestamp"] || undo["lsn"])) undo.reject("needs one of timestamp, lsn and xid");
  if (call.body["from"] || call.body["to"] || call.body["merge_base_with"] || request.is_schema_only)
    undo.reject("cannot be combined with from, to, merge_base_with or schema_only");
  request.purpose = jobs::DiffPurpose::kRepair;
  request.to = read_state(call, undo);
  request.from.branch_id = request.to.branch_id;
  if (!undo["xid"]) {
    request.from.state = or_throw(jobs::resolve_state(call.cluster, call.project().id, request.to.branch_id));
    return;
  }
  const auto xid = static_cast<uint64_t>(undo["xid"].integer(3, kJsonIntegerMax, 0));
  const jobs::Transaction transaction = or_throw(jobs::find_transaction_to_undo(call.cluster, request.to.state, xid));
  request.from.state = or_throw(jobs::lease_state(call.cluster, transaction.after));
  request.to.state = or_throw(jobs::lease_state(call.cluster, transaction.before));
}

json state_of_diff(const jobs::JobRecord& record, const char* side) {
  return record.result.contains(side) ? record.result[side] : record.request.at(side);
}

// The caller's rights are checked at each request, because a diff is visible to everybody who could make it.
jobs::JobRecord find_diff(Call& call, const std::string& id, Timeout wait = Timeout(0)) {
  jobs::JobRecord record = find_visible_job(call, jobs::kDiffKind, id, wait);
  for (const char* side : {"from", "to"}) check_may_read(call, state_of_diff(record, side));
  return record;
}

diff::DiffReader open_diff(const jobs::JobRecord& record) {
  return or_throw(diff::DiffReader::open(or_throw(jobs::diff_file(record.tenant, record.id))));
}

// Remembers the tables of the last diff, because a client requests the rows of one table after another. Parsing the
// summary for each of them would take quadratic time.
std::shared_ptr<const std::vector<diff::DiffTable>> tables_of_diff(const jobs::JobRecord& record) {
  static struct {
    Mutex mutex;
    std::string id GUARDED_BY(mutex);
    std::shared_ptr<const std::vector<diff::DiffTable>> tables GUARDED_BY(mutex);
  } last;
  const std::string id = to_string(record.tenant) + record.id;
  if (const MutexLock lock(last.mutex); last.id == id) return last.tables;
  auto tables = std::make_shared<const std::vector<diff::DiffTable>>(open_diff(record).summary().tables);
  const MutexLock lock(last.mutex);
  last.id = id;
  return last.tables = std::move(tables);
}

json diff_response(const jobs::JobRecord& record) {
  json view = job_view(record);
  for (const char* side : {"from", "to"}) (view[side] = state_of_diff(record, side)).erase("timeline_id");
  for (const char* name : {"full", "schema_only"}) view[name] = record.request.at(name);
  for (const char* name : {"database_name", "role_name"}) {
    if (record.result.contains(name)) view[name] = record.result[name];
  }
  if (record.status == jobs::JobStatus::kFinished) {
    const diff::DiffReader reader = open_diff(record);
    view.update(diff_result_view(reader.summary(), or_throw(reader.document("schema_changes"))));
  }
  return {{"diff", std::move(view)}};
}

json create_diff(Call& call) {
  const Input from = call.body["from"], to = call.body["to"], undo = call.body["undo"];
  call.body.check_known_fields(
      {"from", "to", "undo", "merge_base_with", "database_name", "role_name", "tables", "full", "schema_only"});
  for (const Input& side : {from, to}) {
    if (side) side.check_known_fields({"branch_id", "timestamp", "lsn"});
  }
  if (from && call.body["merge_base_with"]) call.body["merge_base_with"].reject("cannot be combined with from");
  const Timeout wait = read_wait(call);
  jobs::DiffRequest request{.from = {},
                            .to = {},
                            .login = read_login(call),
                            .is_full = call.body["full"].flag(),
                            .is_schema_only = call.body["schema_only"].flag(),
                            .key_id = call.key.id};
  for (const Input& table : call.body["tables"].items(kDiffTableFiltersMax))
    request.tables.push_back(table.required().text());
  if (undo) {
    choose_undo_states(call, undo, request);
  } else if (from) {
    request.from = read_state(call, from);
    request.to = read_state(call, to.required());
    fork_or_reject(call, request.from, request.to);
  } else {
    request.to = read_state(call, to.required());
    start_at_merge_base(call, request);
  }

  const jobs::JobRecord started = or_throw(jobs::start_diff(call.engine, call.cluster, request));
  call.audit_details.insert({{"diff", started.id},
                             {"from_branch", request.from.branch_id},
                             {"from_lsn", to_string(request.from.state.lsn)},
                             {"to_branch", request.to.branch_id},
                             {"to_lsn", to_string(request.to.state.lsn)}});
  return diff_response(find_diff(call, started.id, wait));
}

json get_diff(Call& call) { return diff_response(find_diff(call, call.path["diff"], read_wait(call))); }

json delete_diff(Call& call) {
  cancel_or_delete(find_diff(call, call.path["diff"]));
  return nullptr;
}

int64_t read_cursor(const Call& call) {
  return call.query["cursor"].text().empty() ? 0 : call.query["cursor"].integer(0, kJsonIntegerMax, 0);
}

json list_diff_rows(Call& call) {
  const jobs::JobRecord record = find_diff(call, call.path["diff"]);
  const auto reader =
      or_throw(diff::DiffReader::open_without_summary(or_throw(jobs::diff_file(record.tenant, record.id))));
  const auto all_tables = tables_of_diff(record);
  const std::vector<diff::DiffTable>& tables = *all_tables;
  const int64_t table_id = call.query["table"].required().integer(1, INT32_MAX, 0);
  if (static_cast<size_t>(table_id) > tables.size())
    reject_request(kObjectNotFound, "the diff has no table with this id");
  const auto limit = static_cast<size_t>(call.query["limit"].integer(1, 1000, 100));
  const int64_t value_bytes = call.query["value_bytes"].integer(0, kDiffValueBytesMax, 10'000);
  // A row can be very large, and is read as a whole. So each project reads one page at a time.
  const control::NamedLock named_lock("diff rows " + to_string(record.tenant), std::chrono::seconds(30));
  if (!named_lock) reject_request(kTooManyRequests, "too many pages of diffs are being read", "Try again.");

  json response{{"rows", json::array()}, {"pagination", json::object()}};
  size_t bytes = 0;
  int64_t last_id = read_cursor(call);
  diff::RowFilter filter;
  filter.after_id = last_id;
  or_throw(reader.read_rows(table_id, filter, [&](const diff::RowChange& row) -> Result<bool> {
    if (response["rows"].size() == limit || bytes >= kDiffPageBytes) {
      response["pagination"]["next"] = std::to_string(last_id);
      return false;
    }
    response["rows"].push_back(diff_row_view(tables[static_cast<size_t>(table_id) - 1], row,
                                             static_cast<size_t>(value_bytes != 0 ? value_bytes : kDiffValueBytesMax)));
    bytes += json_text(response["rows"].back()).size();
    last_id = row.id;
    return true;
  }));
  return response;
}

// While the script is still being written, the page is empty and has the same cursor.
json get_diff_sql(Call& call) {
  const jobs::JobRecord record = find_diff(call, call.path["diff"]);
  const int64_t offset = read_cursor(call);
  const auto path = or_throw(jobs::diff_script(call.engine, record.tenant, record.id, std::chrono::seconds(5)));
  if (!path) return {{"sql", ""}, {"pagination", {{"next", std::to_string(offset)}}}};
  const Fd file = or_throw(open_file(*path, O_RDONLY | O_NOFOLLOW));
  std::string text(kDiffPageBytes + 1, '\0');
  const ssize_t size = ::pread(file.get(), text.data(), text.size(), offset);
  if (size < 0) throw fail_errno("could not read the SQL of a diff", errno).error();
  text.resize(static_cast<size_t>(size));
  if (text.size() <= kDiffPageBytes) return {{"sql", text}, {"pagination", json::object()}};
  const size_t line_end = text.rfind('\n', kDiffPageBytes - 1);
  text.resize(line_end != text.npos ? line_end + 1 : utf8_prefix(text, kDiffPageBytes).size());
  return {{"sql", text}, {"pagination", {{"next", std::to_string(offset + static_cast<int64_t>(text.size()))}}}};
}

}  // namespace

Routes diff_routes() {
  using enum Permission;
  return {
      {"POST", "P/diffs", kAnyWriter, create_diff, nullptr, 201},
      {"GET", "P/diffs/:diff", kAnyWriter, get_diff},
      {"DELETE", "P/diffs/:diff", kAnyWriter, delete_diff, nullptr, 204},
      {"GET", "P/diffs/:diff/rows", kAnyWriter, list_diff_rows},
      {"GET", "P/diffs/:diff/sql", kAnyWriter, get_diff_sql},
  };
}

}  // namespace helium::api
