#include "control/state/state_store.h"

#include <algorithm>

#include "control/state/sqlite/state_columns.h"

namespace helium::state {
namespace {

constexpr int64_t kStateFormatVersion = 1;

// The SQL for the tenants or timelines table. Each row has the revision that wrote it, its tenant, and the columns of
// T. Rows keep their insertion order.
template <typename T>
struct Table {
  explicit Table(const char* name) {
    std::string columns, placeholders;
    T any;
    visit_columns(any, [&](const char* column, auto&) {
      columns += fmt::format(", {}", column);
      placeholders += ", ?";
    });
    create = fmt::format("CREATE TABLE {} (number INTEGER PRIMARY KEY, revision, tenant{}, UNIQUE (tenant, id))", name,
                         columns);
    index = fmt::format("CREATE INDEX {0}_by_revision ON {0} (revision)", name);
    // The unary '+' keeps SQLite from scanning the whole table in the order of `number`, so it uses the index on
    // `revision`.
    select = fmt::format("SELECT tenant{} FROM {} WHERE revision > ? ORDER BY +number", columns, name);
    replace =
        fmt::format("REPLACE INTO {0} VALUES ((SELECT number FROM {0} WHERE tenant = ?2 AND id = ?3), ?1, ?2, ?3{1})",
                    name, placeholders.substr(3));
    remove = fmt::format("DELETE FROM {} WHERE tenant = ? AND id = ?", name);
  }
  std::string create, index, select, replace, remove;
};
const Table<TenantConfig> kTenants("tenants");
const Table<TimelineConfig> kTimelines("timelines");

template <typename T>
std::vector<SqlValue> row_of(int64_t revision, const TenantId& tenant, const T& object) {
  ColumnWriter writer{{revision, to_string(tenant)}};
  visit_columns(const_cast<T&>(object), writer);
  return std::move(writer.values);
}

// Calls action(before, after) for each element of either list, with null for a missing side. New elements come last.
template <typename T, typename Act>
Status for_each_pair(const std::vector<T>& before, const std::vector<T>& after, Act action) {
  size_t next = 0;
  for (const T& old : before)
    HELIUM_TRY(action(&old, next < after.size() && after[next].id == old.id ? &after[next++] : nullptr));
  while (next < after.size()) HELIUM_TRY(action(nullptr, &after[next++]));
  return {};
}

// Copies `tenants`, `default_tenant` and `deletions` from `from` to `to`. If `differences` is set, it must list all
// differences between the two configurations, so that copying only the listed timelines is usually enough. Typically
// just one of thousands of timelines is new or changed.
void copy_state(const ClusterConfig& from, ClusterConfig& to, const std::optional<StateChanges>& differences) {
  to.default_tenant = from.default_tenant;
  to.deletions = from.deletions;
  const auto is_removal = [](const StateChanges::Timeline& each) { return !each.after; };
  if (!differences || !differences->tenants.empty() || std::ranges::any_of(differences->timelines, is_removal)) {
    to.tenants = from.tenants;
    return;
  }
  for (const auto& [tenant, before, after] : differences->timelines) {
    if (before)
      *to.find_timeline({tenant, after->id}) = *after;
    else
      to.find_tenant(tenant)->timelines.push_back(*after);
  }
}

}  // namespace

Status StateStore::open(const std::filesystem::path& file, bool may_create) {
  if (std::error_code ignored; !may_create && !std::filesystem::exists(file, ignored))
    return fail(ErrorCode::kCorrupt, "control.db, which stores the tenants and branches, is missing",
                fmt::format("Restore '{}' from a backup.", file.string()));
  HELIUM_TRY(db_.open(file, may_create));
  return db_.transaction(may_create, [&]() -> Status {
    int64_t version = 0;
    HELIUM_TRY(db_.run("PRAGMA user_version", {}, [&](SqlRow row) { version = row.number(); }));
    if (version > kStateFormatVersion)
      return fail(ErrorCode::kTooNew,
                  fmt::format("control.db has format version {}, which is too new for this program", version),
                  fmt::format("Update helium to read '{}'.", file.string()));
    return version == 0 && may_create ? create_tables() : Status();
  });
}

Status StateStore::create_tables() {
  for (
      const std::string& sql : std::initializer_list<std::string>{
          kTenants.create, kTenants.index, kTimelines.create, kTimelines.index,
          "CREATE TABLE cluster (revision, removal_revision, default_tenant, deletions)",
          "INSERT INTO cluster VALUES (0, 0, '', '')",
          "CREATE TABLE documents (number INTEGER PRIMARY KEY AUTOINCREMENT, kind, id, owner, body, UNIQUE (kind, id))",
          "CREATE INDEX documents_by_owner ON documents (owner, kind)",
          fmt::format("PRAGMA user_version = {}", kStateFormatVersion)})
    HELIUM_TRY(db_.run(sql));
  return {};
}

Status StateStore::load(ClusterConfig& config, bool is_unmodified) {
  std::optional<StateChanges> changes;
  HELIUM_TRY(db_.transaction(false, [&] { return read_changes(changes); }));
  if (!is_unmodified) changes.reset();
  copy_state(stored_, config, changes);
  return {};
}

Status StateStore::read_changes(std::optional<StateChanges>& changes) {
  std::string bad_column;
  int64_t newest = 0, known = std::exchange(revision_, 0);
  HELIUM_TRY(db_.run("SELECT * FROM cluster", {}, [&](SqlRow row) {
    newest = row.number();
    // The second column is the last revision that removed a tenant or timeline. If it is newer than the cached state,
    // reread all rows, because a query for changed rows cannot find a removed one.
    if (row.number() > known) known = 0;
    ColumnReader column(row, bad_column);
    column("default_tenant", stored_.default_tenant);
    column("deletions", stored_.deletions);
  }));
  TenantId id;
  const auto read_tenant = [&](SqlRow row) {
    ColumnReader column(row, bad_column);
    column("tenant", id);
    TenantConfig* tenant = stored_.find_tenant(id);
    visit_columns(tenant != nullptr ? *tenant : stored_.tenants.emplace_back(), column);
    if (changes) changes->tenants.push_back(id);
  };
  const auto read_timeline = [&](SqlRow row) {
    ColumnReader column(row, bad_column);
    column("tenant", id);
    TenantConfig* tenant = stored_.find_tenant(id);
    TimelineConfig read;
    visit_columns(read, column);
    if (tenant == nullptr) return void(bad_column = "tenant");
    TimelineConfig* old = changes ? tenant->find_timeline(read.id) : nullptr;
    if (changes) changes->timelines.push_back({id, old ? std::optional(*old) : std::nullopt, read});
    (old ? *old : tenant->timelines.emplace_back()) = std::move(read);
  };
  if (known == 0)
    stored_.tenants.clear();
  else
    changes.emplace();
  if (known != newest) {
    HELIUM_TRY(db_.run(kTenants.select, {known}, read_tenant));
    HELIUM_TRY(db_.run(kTimelines.select, {known}, read_timeline));
  }
  if (!bad_column.empty())
    return fail(ErrorCode::kCorrupt, fmt::format("control.db has an invalid value in column '{}'", bad_column));
  revision_ = newest;
  return {};
}

Result<StateChanges> StateStore::store(const ClusterConfig& config, const std::vector<Document>& documents) {
  StateChanges changes;
  HELIUM_TRY(db_.transaction(true, [&]() -> Status {
    int64_t newest = 0;
    HELIUM_TRY(db_.run("SELECT revision FROM cluster", {}, [&](SqlRow row) { newest = row.number(); }));
    if (newest != revision_)
      return fail(ErrorCode::kExists, "another command changed the cluster at the same time", "Try again.");
    HELIUM_TRY(write_documents(documents));
    return write_changes(config, changes);
  }));
  ++revision_;
  copy_state(config, stored_, changes);
  return changes;
}

Status StateStore::write_changes(const ClusterConfig& config, StateChanges& changes) {
  const int64_t revision = revision_ + 1;
  int64_t removal_revision = 0;
  const auto write = [&](const auto& table, const TenantId& tenant, const auto* before, const auto* after) {
    if (after != nullptr) return db_.run(table.replace, row_of(revision, tenant, *after));
    removal_revision = revision;
    return db_.run(table.remove, {to_string(tenant), to_string(before->id)});
  };
  const std::vector<TimelineConfig> none;
  HELIUM_TRY(for_each_pair(
      stored_.tenants, config.tenants, [&](const TenantConfig* old_tenant, const TenantConfig* new_tenant) -> Status {
        if (old_tenant && new_tenant && *old_tenant == *new_tenant) return {};
        const TenantId id = (new_tenant ? new_tenant : old_tenant)->id;
        if (!old_tenant || !new_tenant || row_of(0, id, *old_tenant) != row_of(0, id, *new_tenant)) {
          changes.tenants.push_back(id);
          HELIUM_TRY(write(kTenants, id, old_tenant, new_tenant));
        }
        if (!config.find_tenant(id)) HELIUM_TRY(db_.run("DELETE FROM documents WHERE owner = ?", {to_string(id)}));
        return for_each_pair(old_tenant ? old_tenant->timelines : none, new_tenant ? new_tenant->timelines : none,
                             [&](const TimelineConfig* before, const TimelineConfig* after) -> Status {
                               if (before && after && *before == *after) return Status();
                               changes.timelines.push_back({id, before ? std::optional(*before) : std::nullopt,
                                                            after ? std::optional(*after) : std::nullopt});
                               if (!after && !config.find_timeline({id, before->id}))
                                 HELIUM_TRY(write_documents({{kCatalogKind, to_string(before->id)},
                                                             {kRemovedEndpointsKind, to_string(before->id)}}));
                               return write(kTimelines, id, before, after);
                             });
      }));
  return db_.run(
      "UPDATE cluster SET revision = ?, removal_revision = max(removal_revision, ?), default_tenant = ?, deletions = ?",
      {revision, removal_revision, ColumnWriter::encode(config.default_tenant),
       ColumnWriter::encode(config.deletions)});
}

Status StateStore::write_documents(const std::vector<Document>& documents) {
  for (const Document& each : documents) {
    HELIUM_TRY(
        each.body.empty()
            ? db_.run("DELETE FROM documents WHERE kind = ? AND id = ?", {each.kind, each.id})
            : db_.run("INSERT INTO documents VALUES (NULL, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET body = excluded.body",
                      {each.kind, each.id, each.owner, each.body}));
  }
  return {};
}

Result<Bytes> StateStore::image() {
  Bytes copy;
  HELIUM_TRY(db_.transaction(false, [&]() -> Status {
    std::string verdict;
    HELIUM_TRY(db_.run("PRAGMA quick_check(1)", {}, [&](SqlRow row) { verdict = row.text(); }));
    if (verdict != "ok")
      return fail(ErrorCode::kCorrupt, fmt::format("control.db is damaged ({})", verdict),
                  "Keep your most recent backup.");
    HELIUM_ASSIGN(copy, db_.image());
    return {};
  }));
  return copy;
}

Status StateStore::put(const std::vector<Document>& documents) {
  return db_.transaction(true, [&] { return write_documents(documents); });
}

Result<std::vector<Document>> StateStore::select(const std::string& condition, const std::vector<SqlValue>& values) {
  std::vector<Document> found;
  HELIUM_TRY(db_.run("SELECT * FROM documents WHERE " + condition, values, [&](SqlRow row) {
    Document& document = found.emplace_back(Document{.number = row.number()});
    for (std::string* text : {&document.kind, &document.id, &document.owner, &document.body}) *text = row.text();
  }));
  return found;
}

Result<Document> StateStore::find(const std::string& kind, const std::string& id) {
  HELIUM_ASSIGN(std::vector<Document> found, select("kind = ? AND id = ?", {kind, id}));
  if (found.empty()) return fail(ErrorCode::kNotFound, fmt::format("there is no {} '{}'", kind, id));
  return std::move(found.front());
}

Result<std::vector<Document>> StateStore::list(const std::string& kind, const std::string& owner, int64_t limit,
                                               int64_t below) {
  return select("owner = ? AND kind = ? AND number < ? ORDER BY number DESC LIMIT ?", {owner, kind, below, limit});
}

Status StateStore::remove_below(const std::string& kind, const std::string& field, int64_t minimum) {
  return db_.run("DELETE FROM documents WHERE kind = ? AND json_extract(body, ?) < ?", {kind, "$." + field, minimum});
}

}  // namespace helium::state
