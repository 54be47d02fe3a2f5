#include "compute/transfer/copy/copy_job.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/prctl.h>

#include <algorithm>
#include <csignal>

#include "common/auth/random.h"
#include "common/io/durable_file.h"
#include "common/io/privileges.h"
#include "compute/transfer/copy/copy_roles.h"
#include "compute/transfer/copy/copy_rows.h"
#include "compute/transfer/copy/copy_schema.h"
#include "compute/transfer/copy/source_tables.h"
#include "compute/transfer/source_config.h"
#include <set>

namespace helium::transfer {
namespace {

using nlohmann::json;

// Returns one sentence for each kind of object that a copy leaves out. $1 is true if rows are copied.
constexpr const char* kListOmissions = R"(
  SELECT format(sentence, current_database()) FROM (VALUES
    ('The large objects of database %s were not copied.', $1 AND EXISTS (SELECT FROM pg_largeobject_metadata)),
    ('The unlogged tables of database %s are empty.',
     $1 AND EXISTS (SELECT FROM pg_class WHERE relkind = 'r' AND relpersistence = 'u')),
    ('The user mappings of database %s were not copied.', EXISTS (SELECT FROM pg_user_mapping)),
    ('The subscriptions of database %s were not copied.',
     EXISTS (SELECT FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database())),
    ('Database %s uses tablespaces, which the copy does not have.',
     EXISTS (SELECT FROM pg_class WHERE reltablespace >= 16384))) omissions (sentence, applies)
  WHERE applies)";

Result<std::vector<MaskingRule>> read_job_rules(const json& job) {
  std::vector<MaskingRule> rules;
  for (const json& rule : job.value("rules", json::array())) {
    const auto kind = std::ranges::find(kMaskKindNames, rule.at("kind").get<std::string>());
    if (kind == std::end(kMaskKindNames)) return fail(ErrorCode::kInvalid, "a rule has an unknown kind");
    rules.push_back({rule.at("database"),
                     rule.at("schema"),
                     rule.at("table"),
                     rule.at("column"),
                     {static_cast<MaskKind>(kind - std::begin(kMaskKindNames)), rule.value("argument", "")},
                     rule.value("join_group", "")});
  }
  return rules;
}

json column_view(const SourceDatabase& database, const SourceTable& table, const SourceColumn& column) {
  json view{{"database_name", database.name},
            {"schema_name", table.schema},
            {"table_name", table.name},
            {"column_name", column.name},
            {"type", column.type_name},
            {"nullable", column.is_nullable},
            {"unique", column.is_unique_alone},
            {"kinds", json::array()},
            {"kind", column.mask ? json(name_of(column.mask->kind)) : json()},
            {"origin", column.is_generated                         ? json("generated")
                       : column.origin == MaskOrigin::kRule        ? json("rule")
                       : column.origin == MaskOrigin::kForeignKey  ? json("foreign_key")
                       : column.origin == MaskOrigin::kParentTable ? json("parent_table")
                       : column.origin == MaskOrigin::kTable       ? json("table")
                                                                   : json()},
            {"needs_rule", column.needs_rule}};
  for (size_t kind = 0; kind < std::size(kMaskKindNames); ++kind) {
    if (why_unfit(static_cast<MaskKind>(kind), column).empty()) view["kinds"].push_back(kMaskKindNames[kind]);
  }
  if (table.is_emptied) view["kind"] = "empty";
  if (table.is_emptied && !column.is_generated && column.origin != MaskOrigin::kRule)
    view["origin"] = table.rule ? "table" : "parent_table";
  if (!column.references.empty()) view["references"] = column.references;
  return view;
}

class CopyJob {
 public:
  CopyJob(const json& job, CopyProgress& progress)
      : job_(job), progress_(progress), has_rows_(job.at("action") != "schema_only") {}

  Result<json> run() {
    HELIUM_ASSIGN(PostgresLauncher postgres, PostgresLauncher::open(job_.value("bin_dir", "")));
    HELIUM_TRY(open_directories_and_drop_privileges());
    Result<CopySession> source = CopySession::open(source_, "postgres");
    if (!source) source = CopySession::open(source_, "template1");
    HELIUM_TRY(source ? Status() : fail(source.error()));
    HELIUM_ASSIGN(names_, list_copied_databases(*source));
    if (has_rows_) HELIUM_TRY(plan_databases());
    if (job_.at("action") == "columns") return list_columns();
    if (has_rows_) HELIUM_TRY(check_plan());

    progress_.report("Creating the roles and databases");
    TargetServer server(std::move(work_dir_), std::move(postgres), source_.pg_version);
    HELIUM_TRY(server.start(*source, job_.value("library_settings", LibrarySettings())));
    HELIUM_ASSIGN(CopySession target, CopySession::open(server.address(), "template1"));
    HELIUM_TRY(create_roles_and_databases(*source, target, source_.pg_version, names_, warnings_));
    for (size_t index = 0; index < names_.size(); ++index) HELIUM_TRY(copy_database(server, index));
    HELIUM_ASSIGN(const std::vector<std::string> closed,
                  source->list("SELECT datname FROM pg_database WHERE NOT datallowconn AND datname <> 'template0'"));
    if (!closed.empty())
      warnings_.push_back(
          fmt::format("These databases allow no connections, and were not copied: {}.", list_for_note(closed, 20)));
    HELIUM_TRY(finish_cluster(*source, target, source_.pg_version, warnings_));
    HELIUM_TRY(server.stop_cleanly());
    return report();
  }

 private:
  Status open_directories_and_drop_privileges() {
    const pid_t parent = ::getppid();
    // PostgreSQL's user may lack access to the parents of both directories.
    HELIUM_ASSIGN(source_dir_,
                  open_file(job_.at("socket_dir").get<std::string>(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
    source_ = {fmt::format("/proc/self/fd/{}", source_dir_.get()), job_.at("port"), job_.at("pg_version"),
               "cloud_admin"};
    HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
    if (const std::string path = job_.value("work_dir", ""); !path.empty()) {
      HELIUM_TRY(make_dirs(path));
      HELIUM_ASSIGN(work_dir_, open_file(path, O_RDONLY | O_DIRECTORY));
      if (user && ::fchown(work_dir_.get(), user->uid, user->gid) != 0)
        return fail_errno("change the directory's owner", errno);
    }
    if (user) HELIUM_TRY(drop_privileges(*user));
    ::prctl(PR_SET_DUMPABLE, 0);         // The process's memory holds the key and original values.
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);  // Set this again, because changing the user has cleared it.
    return ::getppid() == parent ? Status() : fail(ErrorCode::kCanceled, "the control plane has exited");
  }

  Status plan_databases() {
    progress_.report("Checking the masking rules");
    HELIUM_ASSIGN(const std::vector<MaskingRule> rules, read_job_rules(job_));
    for (const MaskingRule& rule : rules) {
      const std::string problem = fmt::format("a rule names the database '{}', which does not exist", rule.database);
      if (std::ranges::count(names_, rule.database) + std::ranges::count(problems_, problem) == 0)
        problems_.push_back(problem);
    }
    for (const std::string& name : names_) {
      HELIUM_ASSIGN(CopySession session, CopySession::open(source_, name));
      HELIUM_ASSIGN(databases_.emplace_back(), read_source_tables(session, name));
      for (std::string& problem : plan_masking(databases_.back(), rules, job_.value("keeps_unlisted", false)))
        problems_.push_back(std::move(problem));
    }
    for (std::string& problem : plan_join_groups(databases_)) problems_.push_back(std::move(problem));
    return {};
  }

  template <typename Visit>
  void for_each_column(Visit visit) const {
    for (const SourceDatabase& database : databases_) {
      for (const SourceTable& table : database.tables) {
        for (const SourceColumn& column : table.columns) visit(database, table, column);
      }
    }
  }

  std::vector<std::string> labels_of(const std::function<bool(const SourceColumn&)>& matches) const {
    std::vector<std::string> labels;
    for_each_column([&](const SourceDatabase& database, const SourceTable& table, const SourceColumn& column) {
      if (table.is_copied && matches(column)) labels.push_back(database.label(table, column));
    });
    return labels;
  }

  json list_columns() const {
    json columns = json::array();
    for_each_column([&](const SourceDatabase& database, const SourceTable& table, const SourceColumn& column) {
      columns.push_back(column_view(database, table, column));
    });
    return {{"columns", std::move(columns)},
            {"missing_count", labels_of(&SourceColumn::needs_rule).size()},
            {"problems", problems_}};
  }

  // A column can also lose its mask without a change of the rules, for example when its foreign key is dropped.
  Status check_nothing_is_unmasked() const {
    if (!job_.contains("previous_report")) return {};
    const json& previous = job_["previous_report"];
    std::set<std::string> hidden;
    for (const json& each : previous.at("masked_columns")) hidden.insert(each.at("column").get<std::string>());
    for (const json& each : previous.at("emptied_tables")) hidden.insert(each.get<std::string>());
    std::vector<std::string> revealed;
    for_each_column([&](const SourceDatabase& database, const SourceTable& table, const SourceColumn& column) {
      if (!table.is_copied || column.is_masked() || column.is_generated) return;
      if (hidden.contains(database.label(table, column)) ||
          hidden.contains(fmt::format("{}.{}.{}", database.name, table.schema, table.name)))
        revealed.push_back(database.label(table, column));
    });
    if (revealed.empty()) return {};
    return fail(
        kCopyRefused,
        "these columns were masked or left out, but would now be copied unchanged: " + list_for_note(revealed, 20),
        "Give them a rule that masks them, or run 'helium masking refresh' with --allow-unmasking.");
  }

  Status check_plan() {
    if (!problems_.empty()) {
      return fail(kCopyRefused,
                  problems_[0] + (problems_.size() > 1 ? fmt::format(" (1 of {} problems)", problems_.size()) : ""),
                  "Correct the masking rules.");
    }
    if (const std::vector<std::string> missing = labels_of(&SourceColumn::needs_rule); !missing.empty()) {
      return fail(
          kCopyRefused,
          fmt::format("{} no masking rule: {}",
                      missing.size() == 1 ? "1 column has" : fmt::format("{} columns have", missing.size()),
                      list_for_note(missing, 20)),
          "Give each column a rule. Use the kind 'keep' for a column that holds nothing sensitive. A refresh uses the rules of the anonymized branch itself.");
    }
    HELIUM_TRY(check_nothing_is_unmasked());
    for (const SourceDatabase& database : databases_) {
      HELIUM_ASSIGN(CopySession session, CopySession::open(source_, database.name));
      HELIUM_TRY(RowCopy(source_, session, database, hash_).check_expressions());
      for (const SourceTable& table : database.tables) {
        for (const SourceTable::Part& part : table.parts) progress_.total += table.is_copied ? part.bytes : 0;
      }
    }
    return {};
  }

  Status copy_database(const TargetServer& server, size_t index) {
    const std::string& name = names_[index];
    progress_.report("Copying the schema of " + name);
    HELIUM_ASSIGN(CopySession source, CopySession::open(source_, name));
    HELIUM_ASSIGN(CopySession target, CopySession::open(server.address(), name));
    HELIUM_ASSIGN(const auto omissions, source.query(kListOmissions, {has_rows_ ? "true" : "false"}));
    for (const CopySession::Row& row : omissions) warnings_.push_back(row[0]);
    SchemaCopy schema(source_, source_dir_, server, name, warnings_);
    HELIUM_TRY(schema.create_tables(source, target));
    HELIUM_ASSIGN(CopySession loader, CopySession::open(server.address(), name, kLoaderRole));
    // The functions of constraints and views often rely on the default search path.
    HELIUM_TRY(loader.run("SET search_path = public"));
    if (has_rows_) {
      HELIUM_ASSIGN(
          const uint64_t rows,
          RowCopy(source_, source, databases_[index], hash_).copy_tables(loader, server.path_of(""), progress_));
      rows_ += rows;
    }
    progress_.report("Creating the indexes and constraints of " + name);
    HELIUM_TRY(schema.create_indexes());
    progress_.report("Refreshing and analyzing " + name);
    HELIUM_TRY(refresh_and_analyze(source, loader, name, warnings_));
    HELIUM_TRY(loader.run("DISCARD TEMP"));
    return finish_database(target);
  }

  json report() {
    json masked = json::array();
    size_t tables = 0;
    std::vector<std::string> extension_tables, emptied_tables;
    for (const SourceDatabase& database : databases_) {
      for (const SourceTable& table : database.tables) {
        tables += table.is_copied;
        const std::string label = fmt::format("{}.{}.{}", database.name, table.schema, table.name);
        if (!table.is_copied && table.extension_filter)
          extension_tables.push_back(label);
        else if (table.is_emptied)
          emptied_tables.push_back(label);
      }
    }
    for_each_column([&](const SourceDatabase& database, const SourceTable& table, const SourceColumn& column) {
      if (table.is_copied && column.is_masked())
        masked.push_back({{"column", database.label(table, column)}, {"kind", name_of(column.mask->kind)}});
    });
    const auto warn_about = [&](const char* sentence, const std::vector<std::string>& names) {
      if (!names.empty()) warnings_.push_back(fmt::format("{}: {}.", sentence, list_for_note(names, 20)));
    };
    const auto unlisted = labels_of([](const SourceColumn& column) { return column.origin == MaskOrigin::kDefault; });
    warn_about("These columns have no rule, and were copied unchanged", unlisted);
    warn_about("These tables have the rule 'empty', so their rows were not copied", emptied_tables);
    warn_about("These tables of extensions have no rules, so they have only their initial rows", extension_tables);
    warn_about("These masked columns are partition keys, and the bounds of their partitions were copied unchanged",
               labels_of([](const SourceColumn& column) { return column.is_partition_key && column.is_masked(); }));
    warn_about(
        "Check the defaults and check constraints of these masked columns, whose constants were copied unchanged",
        labels_of([](const SourceColumn& column) { return column.has_constants && column.is_masked(); }));
    warnings_.push_back("Text inside the schema, such as defaults, comments, enum labels and function bodies, was "
                        "copied unchanged.");
    return {{"databases", names_.size()},
            {"tables", tables},
            {"rows", rows_},
            {"masked_columns", masked},
            {"kept_without_rule", unlisted},
            {"warnings", warnings_},
            {"emptied_tables", emptied_tables}};
  }

  const json& job_;
  CopyProgress& progress_;
  const bool has_rows_;
  const std::string stored_key_ = job_.value("hash_key", "");
  const KeyedHash hash_{stored_key_.empty() ? auth::random_bytes(32)
                                            : Bytes(as_bytes(stored_key_).begin(), as_bytes(stored_key_).end())};
  Fd source_dir_, work_dir_;
  ServerAddress source_;
  std::vector<std::string> names_, problems_, warnings_;
  std::vector<SourceDatabase> databases_;  // In the order of `names_`. Empty for a schema-only copy.
  uint64_t rows_ = 0;
};

}  // namespace

Result<json> run_copy_job(const json& job, CopyProgress& progress) {
  try {
    return CopyJob(job, progress).run();
  } catch (const json::exception&) {
    return fail(ErrorCode::kInvalid, "the job is malformed");
  }
}

}  // namespace helium::transfer
