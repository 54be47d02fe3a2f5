#include "diff/rows/diff_job.h"

#include <cstdlib>
#include <filesystem>
#include <map>
#include <nlohmann/json.hpp>

#include "diff/base/job.h"
#include "diff/base/queries.h"
#include "diff/rows/compare_rows.h"
#include "diff/rows/left_out_tables.h"
#include "diff/rows/other_contents.h"
#include "diff/rows/table_filter.h"
#include "diff/schema/raw_catalog.h"
#include "diff/schema/schema_diff.h"
#include "common/base/failpoint.h"

namespace helium::diff::rows {
namespace {

Result<RowsBug> parse_planted_bug(const nlohmann::json& job) {
  if (!job.contains("planted_bug")) return RowsBug::kNone;
  const std::map<std::string, RowsBug> bugs = {{"ignores_xmin", RowsBug::kIgnoresXmin},
                                               {"trusts_new_xids", RowsBug::kTrustsNewXids},
                                               {"ignores_rewrites", RowsBug::kIgnoresRewrites},
                                               {"ignores_column_types", RowsBug::kIgnoresColumnTypes},
                                               {"ignores_enum_labels", RowsBug::kIgnoresEnumLabels},
                                               {"ignores_missing_values", RowsBug::kIgnoresMissingValues},
                                               {"ignores_dropped_columns", RowsBug::kIgnoresDroppedColumns},
                                               {"fills_with_null", RowsBug::kFillsWithNull},
                                               {"ignores_moved_partitions", RowsBug::kIgnoresMovedPartitions},
                                               {"reports_equal_rows", RowsBug::kReportsEqualRows},
                                               {"hides_unlogged_tables", RowsBug::kHidesUnloggedTables}};
  const auto found = bugs.find(job.at("planted_bug").get<std::string>());
  if (!failpoint_is_set(Failpoint::kPlantedBugs) || found == bugs.end()) {
    return fail(ErrorCode::kInvalid, "read the job: the field 'planted_bug' is only for tests");
  }
  return found->second;
}

Status write_raw_catalogs(Session& a, Session& b, DiffWriter& writer) {
  HELIUM_ASSIGN(const schema::RawCatalog of_a, schema::read_raw_catalog(a));
  HELIUM_ASSIGN(const schema::RawCatalog of_b, schema::read_raw_catalog(b));
  return writer.put_document("raw_catalogs",
                             {{"a", schema::raw_catalog_json(of_a)}, {"b", schema::raw_catalog_json(of_b)}});
}

// A diff may show all tables with a name, but a merge must not change one that the user did not mean.
Status check_unambiguous(const std::vector<std::string>& names, const StateFacts& state) {
  for (const std::string& name : names) {
    const TableFilter filter(name);
    std::vector<std::string> found;
    for (const auto& [oid, relation] : state.relations)
      if (relation.is_table() && filter.selects(relation.name)) found.push_back(relation.name.display_name());
    if (found.size() > 1) {
      return fail(ErrorCode::kInvalid, fmt::format("the name {} fits both {} and {}", name, found[0], found[1]),
                  "Name the table with its schema.");
    }
  }
  return {};
}

std::set<uint32_t> list_selected_tables(const schema::Catalog& catalog, const std::vector<bool>& is_selected) {
  std::set<uint32_t> oids;
  for (schema::ObjectId id = 0; id < catalog.size(); ++id)
    if (catalog[id].kind == schema::Kind::kTable && is_selected[id]) oids.insert(catalog[id].oid);
  return oids;
}

}  // namespace

Result<nlohmann::json> run_diff_job(const nlohmann::json& job) {
  const std::filesystem::path output = job.at("output").get<std::string>();
  ::setenv("SQLITE_TMPDIR", output.has_parent_path() ? output.parent_path().c_str() : ".", 0);
  HELIUM_ASSIGN(const RowsBug planted_bug, parse_planted_bug(job));
  HELIUM_ASSIGN(ChangedFiles changes, read_changed_files(job));

  report_progress("connect", "connecting to both states");
  HELIUM_ASSIGN(const auto a, open_state(job.at("a")));
  HELIUM_ASSIGN(const auto b, open_state(job.at("b")));

  report_progress("schema", "comparing the schemas");
  HELIUM_ASSIGN(const StateFacts facts_a, read_state_facts(*a));
  HELIUM_ASSIGN(const StateFacts facts_b, read_state_facts(*b));
  // The two databases may only share their name, for example if one state has dropped it and created it again.
  // Tests use copies that CREATE DATABASE has made, whose objects do have the same OIDs.
  if (facts_a.database != facts_b.database && !failpoint_is_set(Failpoint::kDatabasesAreCopies)) changes = {};
  if (job.value("full", false)) changes.all_blocks = true;
  std::optional<schema::Fork> fork;
  if (changes.fork) {
    fork = {
        .next_oid = changes.fork->next_oid, .next_xid = changes.fork->next_xid, .is_linear = changes.fork->is_linear};
  }
  std::optional<Identities> identities;
  if (!job.value("identities", nlohmann::json()).is_null()) identities = job["identities"].get<Identities>();
  HELIUM_ASSIGN(schema::Comparison schemas, schema::compare_schemas(*a, *b, fork, identities));
  const bool reads_rows = !job.value("schema_only", false);
  if (reads_rows) HELIUM_TRY(schema::find_filled_columns(*b, schemas));
  const schema::Scope scope{.tables = job.value("tables", std::vector<std::string>()),
                            .is_merge = job.value("for_merge", true),
                            .is_undo = job.value("for_undo", false)};

  PlanInput input{
      .a = facts_a, .b = facts_b, .changes = changes, .table_filters = scope.tables, .planted_bug = planted_bug};
  for (schema::RelationPair& pair : schema::relation_pairs(schemas)) {
    input.matches.push_back({.a = pair.a_oid, .b = pair.b_oid, .columns = std::move(pair.columns)});
  }
  if (scope.is_merge || scope.is_undo) {
    for (const StateFacts* state : {&facts_a, &facts_b}) HELIUM_TRY(check_unambiguous(scope.tables, *state));
  }
  const schema::Selection selection = select_tables(schemas, scope);
  input.selected_in_a = list_selected_tables(schemas.a, selection.a);
  input.selected_in_b = list_selected_tables(schemas.b, selection.b);
  if (scope.is_merge) {
    const schema::SeparatePartitions separate = find_separate_partitions(schemas, selection);
    input.separate_in_a = separate.a;
    input.separate_in_b = separate.b;
  }
  HELIUM_ASSIGN(Plan plan, make_plan(input));
  if (scope.is_merge && reads_rows) HELIUM_TRY(examine_other_contents(*a, *b, input, plan));
  if (scope.is_merge || scope.is_undo) HELIUM_TRY(add_left_out_tables(schemas, input, scope.is_undo, plan));

  const auto write_file = [&](const std::filesystem::path& path) -> Result<nlohmann::json> {
    HELIUM_ASSIGN(const auto writer, DiffWriter::create(path, job.value("max_file_bytes", uint64_t{0})));
    writer->summary().is_full = changes.all_blocks;
    writer->summary().table_filters = input.table_filters;
    HELIUM_ASSIGN(const size_t schema_change_count, schema::write_schema_diff(schemas, scope, *writer));
    if (scope.is_merge) HELIUM_TRY(write_raw_catalogs(*a, *b, *writer));
    if (scope.is_undo && !scope.is_merge) HELIUM_TRY(writer->put_document("repair", nlohmann::json::object()));
    if (!reads_rows) HELIUM_TRY(writer->put_document("schema_only", nlohmann::json::object()));
    if (reads_rows) HELIUM_TRY(compare_rows(*a, *b, plan, changes, scope.is_merge, planted_bug, *writer));
    HELIUM_TRY(writer->finish());
    nlohmann::json result = to_json(writer->summary());
    result["schema_change_count"] = schema_change_count;
    return Result<nlohmann::json>(std::in_place, std::move(result));
  };
  Result<nlohmann::json> result = write_file(output);
  if (result && job.contains("full_output")) {
    changes.all_blocks = true;
    HELIUM_ASSIGN(plan, make_plan(input));
    HELIUM_TRY(write_file(job.at("full_output").get<std::string>()));
  }
  return result;
}

}  // namespace helium::diff::rows
