#include "follower/logical/sync.h"

#include <ctime>
#include <fmt/format.h>
#include <nlohmann/json.hpp>
#include "common/base/log.h"
#include "common/base/text/json.h"
#include "diff/schema/changes.h"
#include "diff/schema/read_catalog.h"
#include "follower/logical/applier.h"
#include "follower/logical/preflight.h"
#include "follower/logical/publication.h"
#include "follower/logical/sequences.h"
#include "follower/logical/snapshot.h"

namespace helium::follower::logical {
namespace {

using diff::schema::Kind;

constexpr const char* kDropEverything = R"(
  SELECT format('DROP EXTENSION IF EXISTS %I CASCADE', extname) FROM pg_extension WHERE oid >= 16384
  UNION ALL SELECT format('DROP SCHEMA IF EXISTS %I CASCADE', nspname) FROM pg_namespace
  WHERE nspname !~ '^(pg_|(information_schema|helium)$)')";

// Formats the statement $1 for each schema of the source.
constexpr const char* kForEachSchema = R"(
  SELECT format($1, nspname) FROM pg_namespace WHERE pg_has_role(nspowner, 'USAGE'))";

class Sync {
 public:
  Sync(Context& context, const SyncOptions& options)
      : context_(context), options_(options), target_(*context.target), state_(context.state), snapshot_(context) {}

  Status run() {
    HELIUM_TRY(read_source());
    bool is_migrated = false;
    if (context_.state.position.is_valid()) {
      const Status migrated = migrate();
      context_.stream.close();
      is_migrated = migrated.has_value();
      if (!is_migrated) {
        const ErrorCode code = migrated.error().code;
        if (code != kNeedsRebuild && !(code == ErrorCode::kInvalid && was_rejected(target_))) return migrated;
        log::info("copying the whole database, because its schema could not be migrated", {{"why", migrated.error()}});
        HELIUM_TRY(target_.execute("ROLLBACK"));
      }
    }
    if (!is_migrated) HELIUM_TRY(rebuild());
    HELIUM_TRY(target_.execute(sequence_values_ + "REASSIGN OWNED BY helium_applier TO " + owner_));
    HELIUM_TRY(refresh_views());
    if (options_.verifies || !options_.has_slot || !is_migrated) {
      state_.verified_at = std::time(nullptr);
      state_.repaired = list_names(repaired_);
    }
    HELIUM_TRY(write_source_times(target_, {context_.state.complete_until * 1000, snapshot_.time()}));
    return commit_state(target_, context_.state, std::move(state_), options_.source_time);
  }

 private:
  static constexpr ErrorCode kNeedsRebuild = ErrorCode::kUnsupportedVersion;

  Status read_source() {
    HELIUM_TRY(publish_tables(*context_.source, context_.order.slot));
    HELIUM_ASSIGN(catalog_,
                  snapshot_.open(options_.has_slot ? SlotLifetime::kTemporary : SlotLifetime::kPermanent, state_));
    HELIUM_ASSIGN(owner_, copy_roles(snapshot_.session(), context_.admin));
    TargetAbilities abilities{context_.order.slot, owner_};
    HELIUM_TRY(find_extensions(abilities));
    state_.omitted = list_names(limit_catalog(catalog_, abilities));
    state_.catalog = to_json(catalog_).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
    tables_ = followed_tables(state_.tables, catalog_);

    Sequences sequences;
    HELIUM_TRY(sequences.find(*context_.source, catalog_));
    const Result<std::string> values = sequences.read_changes(*context_.source);
    if (!values) return fail(ErrorCode::kTimeout, "read the sequences: " + values.error().message);
    sequence_values_ = *values;
    for (const wire::SourceProblem& problem : table_problems(tables_, sequences.unreadable(), context_.order.options))
      if (problem.level == wire::ProblemLevel::kRisk && !accepts(context_.order.options, problem.id))
        return fail(ErrorCode::kInvalid, problem.message + " " + problem.fix);
    return {};
  }

  // An extension gets the source's version if that is installed, and otherwise its current or default one.
  Status find_extensions(TargetAbilities& abilities) {
    for (const diff::schema::Object& object : catalog_.objects) {
      if (object.kind != Kind::kExtension) continue;
      HELIUM_ASSIGN(const std::vector<Row> found, target_.query(R"(
        SELECT coalesce(CASE installed_version WHEN $2 THEN $2 END,
                        (SELECT version FROM pg_available_extension_versions WHERE name = $1 AND version = $2),
                        installed_version, default_version), installed_version
        FROM pg_available_extensions WHERE name = $1)",
                                                                {object.name, object.get("version")}));
      if (found.empty()) continue;
      bool is_allowed = true;
      if (found[0].is_null(1)) {
        HELIUM_TRY(target_.execute("BEGIN; CREATE SCHEMA helium_trial; SET LOCAL search_path = helium_trial"));
        HELIUM_ASSIGN(is_allowed, attempt(target_, "CREATE EXTENSION " + quote_identifier(object.name) + " CASCADE"));
        HELIUM_TRY(target_.execute("ROLLBACK"));
      }
      if (is_allowed) abilities.extensions[object.name] = found[0].text(0);
    }
    return {};
  }

  // When the schema changes, the tables have only rows that are valid both before and after.
  Status migrate() {
    HELIUM_ASSIGN(old_catalog_, stored_catalog(context_.state));
    const SchemaPlan plan = plan_schema(old_catalog_, CatalogOrigin::kSource, catalog_);
    if (!plan.migration.unsupported.empty()) return fail(kNeedsRebuild, plan.migration.unsupported[0].message);
    if (!plan.migration.notes.empty()) return fail(kNeedsRebuild, plan.migration.notes[0]);
    for (const std::string& statement : plan.migration.enum_values) HELIUM_TRY(target_.execute(statement));

    const Tables old_tables = followed_tables(context_.state.tables, old_catalog_);
    Applier applier(target_);
    for (const auto& [oid, table] : old_tables) {
      const bool is_emptied = !tables_.contains(oid) || plan.copied_tables.contains(oid);
      applier.entries()[oid] = {
          &table, is_emptied ? Treatment::kCopy : choose_treatment(table, tables_.at(oid), options_.has_slot)};
    }
    HELIUM_TRY(target_.execute("BEGIN"));
    if (options_.has_slot) HELIUM_TRY(read_stream(applier));
    for (auto& [oid, entry] : applier.entries()) HELIUM_TRY(remove_outdated_rows(entry));
    HELIUM_TRY(load(plan.migration, applier.entries()));
    if (plan.migration.before.empty() && plan.migration.after.empty() && !options_.verifies) return {};
    HELIUM_ASSIGN(const bool has_same_objects, compare_schema());
    if (!has_same_objects && state_.different != context_.state.different)
      return fail(kNeedsRebuild, "these objects differ: " + state_.different);
    return {};
  }

  Status rebuild() {
    HELIUM_TRY(target_.execute("BEGIN"));
    HELIUM_TRY(run_generated(target_, kDropEverything));
    HELIUM_ASSIGN(old_catalog_, diff::schema::read_catalog(target_));
    const diff::schema::Migration migration = plan_schema(old_catalog_, CatalogOrigin::kTarget, catalog_).migration;
    HELIUM_TRY(load(migration, {}));
    // Another copy would give the same result. The recorded differences become a finding, and prevent a cutover.
    HELIUM_TRY(compare_schema());
    if (state_.different.empty() && !migration.unsupported.empty()) state_.different = migration.unsupported[0].message;
    return {};
  }

  Status read_stream(Applier& applier) {
    Stream& stream = context_.stream;
    HELIUM_TRY(open_stream(context_));
    while (stream.position() < state_.position) {
      HELIUM_ASSIGN(Message message, stream.next());
      HELIUM_TRY(applier.take(message));
    }
    stream.close();
    return applier.flush();
  }

  Status remove_all_rows(const Table& table) {
    // TRUNCATE refuses a table that a foreign key refers to.
    HELIUM_ASSIGN(const bool is_empty, attempt(target_, "TRUNCATE ONLY " + table.name));
    if (!is_empty) HELIUM_TRY(target_.execute("DELETE FROM ONLY " + table.name));
    return {};
  }

  Status remove_outdated_rows(Applier::Entry& entry) {
    const Table& table = *entry.table;
    if (entry.treatment != Treatment::kCopy && entry.changed_keys.empty()) return {};
    HELIUM_TRY(target_.execute(table.disable_triggers));
    if (entry.treatment == Treatment::kRefetch) {
      HELIUM_ASSIGN(const bool is_done,
                    attempt(target_, "DELETE FROM ONLY " + table.name + " t USING " + entry.changed_keys.sql() +
                                         " WHERE " + table.key_condition()));
      if (!is_done) entry.treatment = Treatment::kCopy;
    }
    if (entry.treatment == Treatment::kCopy) HELIUM_TRY(remove_all_rows(table));
    HELIUM_TRY(target_.execute(table.enable_triggers));
    return {};
  }

  // Runs both scripts, and adds the missing rows between them. A table without an entry is new.
  Status load(const diff::schema::Migration& migration, const std::map<uint32_t, Applier::Entry>& entries) {
    state_.miscomputed.clear();
    HELIUM_TRY(target_.execute(migration.before));
    HELIUM_TRY(target_.restore_settings());
    // Between the scripts, the triggers are neither the old ones nor the new ones.
    HELIUM_ASSIGN(const std::string description, describe_tables(target_, ""));
    std::string enable_triggers;
    for (const auto& [oid, table] : parse_tables(description)) {
      if (!table.disable_triggers.empty()) HELIUM_TRY(target_.execute(table.disable_triggers));
      enable_triggers += table.enable_triggers;
    }
    // Small tables come first, so that few tables can still be altered before their copy.
    std::multimap<uint64_t, const Table*> ordered;
    uint64_t total_bytes = 0;
    for (const auto& [oid, table] : tables_) {
      if (table.is_readable) ordered.emplace(context_.copied_first.contains(oid) ? 0 : table.size_bytes + 1, &table);
      if (!entries.contains(oid) || entries.at(oid).treatment == Treatment::kCopy) total_bytes += table.size_bytes;
    }
    context_.exchange.update([&](wire::SourceReport& report) {
      report.copied_bytes = 0;
      report.copy_bytes = total_bytes;
    });
    for (const auto& [size, table] : ordered)
      HELIUM_TRY(load_table(*table, entries.contains(table->oid) ? &entries.at(table->oid) : nullptr));
    HELIUM_TRY(target_.execute(enable_triggers));
    if (migration.after.empty()) return {};
    // Only a superuser can give an object to a role that may not create it.
    HELIUM_TRY(run_generated(target_, kForEachSchema, {"GRANT ALL ON SCHEMA %I TO helium_source_roles"}));
    HELIUM_TRY(target_.execute(migration.after));
    HELIUM_TRY(target_.restore_settings());
    return run_generated(target_, kForEachSchema, {"REVOKE ALL ON SCHEMA %I FROM helium_source_roles"});
  }

  Status load_table(const Table& table, const Applier::Entry* entry) {
    if (entry != nullptr && entry->treatment != Treatment::kCopy) {
      if (!entry->changed_keys.empty()) HELIUM_TRY(snapshot_.copy(table, entry->changed_keys));
      const bool was_miscomputed = context_.state.is_miscomputed(table.oid);
      if (entry->treatment != Treatment::kCompare && !options_.verifies && !was_miscomputed) return {};
      HELIUM_ASSIGN(const bool is_equal, snapshot_.equals_target(table));
      if (is_equal) return {};
      if (was_miscomputed) {  // Another copy helps only if the other columns differ.
        Table plain = table;
        plain.generated_columns.clear();
        HELIUM_ASSIGN(const bool has_same_input, snapshot_.equals_target(plain));
        if (has_same_input) return state_.add_miscomputed(table.oid), Status();
      }
      if (entry->treatment != Treatment::kCompare) repaired_.push_back(table.name);
      HELIUM_TRY(remove_all_rows(table));
    }
    log::info("copying a table", {{"table", table.name}});
    HELIUM_TRY(snapshot_.copy(table));
    HELIUM_TRY(attempt(target_, "ANALYZE " + table.name));
    if (table.generated_columns.empty()) return {};
    // PostgreSQL accepts no value for such a column, and the source may have the results of an older function.
    HELIUM_ASSIGN(const bool is_equal, snapshot_.equals_target(table));
    if (!is_equal) state_.add_miscomputed(table.oid);
    return {};
  }

  // Records the differences. Returns false if an object is missing or should not exist.
  Result<bool> compare_schema() {
    diff::schema::Comparison comparison{{}, catalog_, {}};
    HELIUM_ASSIGN(comparison.a, diff::schema::read_catalog(target_));
    comparison.matching = match(comparison.a, comparison.b, std::nullopt);
    std::vector<std::string> names;
    bool has_same_objects = true;
    for (const diff::schema::SchemaChange& change : list_changes(comparison)) {
      names.push_back(change.kind + " " + change.name);
      has_same_objects &= change.change == "changed";
    }
    state_.different = list_names(names);
    return has_same_objects;
  }

  // Refreshes the materialized views that are empty here, or that have a new file on the source.
  Status refresh_views() {
    std::set<std::string> old_files;
    std::vector<std::string> emptied;
    for (const diff::schema::Object& object : old_catalog_.objects) old_files.insert(object.detail("file"));
    for (size_t id = 0; id < catalog_.size(); ++id) {
      if (!catalog_[id].has_detail("populated")) continue;
      const std::string name = catalog_.full_name(id);
      HELIUM_ASSIGN(const Row view,
                    target_.query_one("SELECT relispopulated FROM pg_class WHERE oid = $1::regclass", {name}));
      if (view.boolean(0) && old_files.contains(catalog_[id].detail("file")) && !options_.is_final) continue;
      // If the query fails, reading the view fails too, and does not return old rows.
      HELIUM_TRY(target_.execute("REFRESH MATERIALIZED VIEW " + name + " WITH NO DATA"));
      emptied.push_back(name);
    }
    // A view can read another one, even through a function. The follower reports those that remain empty.
    for (size_t previous = 0; std::exchange(previous, emptied.size()) != emptied.size();)
      for (const std::string& name : std::exchange(emptied, {})) {
        HELIUM_ASSIGN(const bool is_filled, attempt(target_, "REFRESH MATERIALIZED VIEW " + name));
        if (!is_filled) emptied.push_back(name);
      }
    return {};
  }

  Context& context_;
  const SyncOptions options_;
  Session& target_;
  TargetState state_;
  Snapshot snapshot_;
  Catalog old_catalog_, catalog_;
  Tables tables_;
  std::string owner_, sequence_values_;
  std::vector<std::string> repaired_;
};

}  // namespace

Status sync(Context& context, const SyncOptions& options) { return Sync(context, options).run(); }

Result<Catalog> stored_catalog(const TargetState& state) {
  return diff::schema::parse_catalog(try_parse_json(state.catalog));
}

Tables followed_tables(const std::string& description, const Catalog& catalog) {
  Tables all = parse_tables(description), followed;
  for (const diff::schema::Object& object : catalog.objects)
    if (object.kind == Kind::kTable && all.contains(object.oid)) followed[object.oid] = std::move(all[object.oid]);
  return followed;
}

Result<bool> has_usable_slot(Context& context) {
  HELIUM_ASSIGN(const std::vector<Row> slots,
                context.source->query(R"(
    SELECT FROM pg_replication_slots s WHERE slot_name = $1 AND database = current_database() AND wal_status <> 'lost'
      AND to_jsonb(s)->>'invalidation_reason' IS NULL AND $2::pg_lsn BETWEEN confirmed_flush_lsn AND pg_current_wal_insert_lsn())",
                                      {context.order.slot, to_string(context.state.position)}));
  return !slots.empty();
}

Status open_stream(Context& context) {
  HELIUM_TRY(context.stream.open(context.order.options, context.order.slot, context.state.position));
  context.stream.send_status();
  // PostgreSQL silently starts at the slot's position if that is later. Nobody else can move the slot now.
  HELIUM_ASSIGN(const bool is_usable, has_usable_slot(context));
  return is_usable ? Status() : fail(ErrorCode::kUnavailable, "the replication slot has lost changes");
}

}  // namespace helium::follower::logical
