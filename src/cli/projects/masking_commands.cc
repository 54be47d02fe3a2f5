// Implements `helium masking`, and creates schema-only and anonymized branches.

#include <iostream>

#include "cli/projects/project_commands.h"
#include "common/base/output.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"
#include "common/base/quantity.h"

namespace helium::cli {
namespace {

struct MaskingArguments {
  std::string branch, column, file, join_group;
  std::vector<std::string> rule_words;
  RefreshOptions refresh;
  bool only_missing = false, allows_unmasking = false;
};

// Returns the four fields that name the column of a rule or of a listed column.
json column_fields(const json& object) {
  json fields;
  for (const char* name : {"database_name", "schema_name", "table_name", "column_name"}) fields[name] = object.at(name);
  return fields;
}

std::string column_label(const json& object) {
  return fmt::format("{}.{}.{}.{}", field_text(object, "database_name"), field_text(object, "schema_name"),
                     field_text(object, "table_name"), field_text(object, "column_name"));
}

// Returns the one object whose label is `name` or ends with it.
Result<json> pick_column(const json& objects, const std::string& name, const char* kind) {
  std::vector<json> found;
  for (const json& each : objects) {
    if (("." + column_label(each)).ends_with("." + name)) found.push_back(each);
  }
  if (found.size() == 1) return found[0];
  if (found.empty())
    return fail(ErrorCode::kNotFound, fmt::format("the branch has no {} '{}'", kind, name),
                "Run 'helium masking columns' to see all columns.");
  return fail(ErrorCode::kInvalid,
              fmt::format("'{}' matches {} columns, such as {} and {}", name, found.size(), column_label(found[0]),
                          column_label(found[1])),
              "Name the column as TABLE.COLUMN, SCHEMA.TABLE.COLUMN or DATABASE.SCHEMA.TABLE.COLUMN.");
}

// Returns the tables of the listed columns, each as the column "*" with the kinds of rules that a table can have.
json whole_tables(const json& columns) {
  json tables = json::array();
  for (const json& column : columns) {
    json table = column_fields(column);
    table.update({{"column_name", "*"}, {"kinds", json::array({"keep", "empty"})}});
    if (tables.empty() || tables.back() != table) tables.push_back(std::move(table));
  }
  return tables;
}

// Reads a file that `helium masking export` has written, or standard input for "-".
Result<json> read_rules_file(const std::string& path) {
  HELIUM_ASSIGN(const std::string text,
                path == "-" ? std::string(std::istreambuf_iterator<char>(std::cin), {}) : read_text_file(path));
  const json content = try_parse_json(text);
  if (content.contains("masking_rules") && content["masking_rules"].is_array()) return content["masking_rules"];
  return fail(ErrorCode::kInvalid, fmt::format("'{}' is not a JSON object with the list \"masking_rules\"", path),
              "'helium masking export' prints such a file.");
}

// The rules of the branch that the arguments name.
struct BranchRules {
  const ProjectClient& project;
  std::string path;

  Result<json> columns() const { return project.api.get(path + "/masking_columns"); }
  Result<json> load() const {
    HELIUM_ASSIGN(const json response, project.api.get(path + "/masking_rules"));
    return response.at("masking_rules");
  }
  Status store(const json& rules, const std::string& message) const {
    HELIUM_ASSIGN(const json response,
                  project.api.change("PATCH", path + "/masking_rules", {{"masking_rules", rules}}));
    const Result<json> copies = project.api.get(project.path + "/branch_copies");
    if (!copies)
      print_progress("warning: could not list the copies of this branch. One that refreshes keeps its own rules.");
    for (const json& each : copies ? copies->value("copies", json::array()) : json::array())
      if (each.contains("refresh") && path.ends_with("/" + field_text(each, "source_branch_id")))
        print_progress(
            "warning: branch '{0}' refreshes with its own rules, which have not changed. Repeat the command with --branch {0}.",
            field_text(each, "branch_name"));
    return print_result(response, message);
  }
};

json without_rule_for(const json& rules, const json& column) {
  json others = json::array();
  for (const json& rule : rules) {
    if (column_fields(rule) != column_fields(column)) others.push_back(rule);
  }
  return others;
}

std::string describe_column_rule(const json& column) {
  const std::string kind = field_text(column, "kind"), origin = field_text(column, "origin");
  if (column.at("needs_rule") == true) return "MISSING";
  if (origin == "generated") return "(generated)";
  if (origin == "table") return kind + " (whole table)";
  if (origin == "parent_table") return kind + " (from the parent table)";
  if (origin != "rule" && column.contains("references"))
    return fmt::format("{}(from {})", kind.empty() ? "" : kind + " ", field_text(column, "references"));
  return kind;
}

Status show_masking_columns(const BranchRules& branch, const MaskingArguments& arguments) {
  HELIUM_ASSIGN(json response, branch.columns());
  json shown = json::array();
  std::vector<std::vector<std::string>> rows;
  for (const json& column : response.at("columns")) {
    if (arguments.only_missing && column.at("needs_rule") != true) continue;
    shown.push_back(column);
    rows.push_back({column_label(column), field_text(column, "type"), describe_column_rule(column)});
  }
  response["columns"] = shown;
  for (const json& problem : response.at("problems")) print_progress("warning: {}", problem.get<std::string>());
  return print_rows(response, {"COLUMN", "TYPE", "RULE"}, rows);
}

std::string explain_unfit_rule(const std::string& kind, const json& column) {
  const std::vector<std::string> known = {"keep", "null", "constant", "expression", "email", "name", "number", "uuid"};
  if (!column.contains("type")) return fmt::format("a whole table cannot have the rule '{}'", kind);
  if (kind == "empty") return "only a whole table can have the rule 'empty'. Name it as 'TABLE.*'";
  if (std::ranges::count(known, kind) == 0) return fmt::format("there is no rule '{}'", kind);
  const std::string reason = column.at("origin") == "generated"                 ? "it is generated"
                             : kind == "null" && column.at("nullable") == false ? "it is NOT NULL"
                             : kind == "constant" && column.at("unique") == true
                                 ? "its values must be unique"
                                 : "its type is " + field_text(column, "type");
  return fmt::format("the rule '{}' does not fit {}, because {}", kind, column_label(column), reason);
}

// Returns the rule for the words COLUMN KIND [VALUE].
Result<json> make_masking_rule(const json& columns, const std::vector<std::string>& words) {
  if (words.size() < 2 || words.size() > 3)
    return fail(ErrorCode::kInvalid, "a rule has the form COLUMN KIND [VALUE], or COLUMN=KIND");
  const std::string &name = words[0], &kind = words[1];
  if ((words.size() == 3) != (kind == "constant" || kind == "expression"))
    return fail(ErrorCode::kInvalid, "the kinds constant and expression need a value, and the others take none");
  HELIUM_ASSIGN(const json column, name.ends_with(".*") ? pick_column(whole_tables(columns), name, "table")
                                                        : pick_column(columns, name, "column"));
  const auto kinds = column.at("kinds").get<std::vector<std::string>>();
  if (std::ranges::count(kinds, kind) == 0) {
    return fail(ErrorCode::kInvalid, explain_unfit_rule(kind, column),
                fmt::format("Use one of: {}.", fmt::join(kinds, ", ")));
  }
  json rule = column_fields(column);
  rule["kind"] = kind;
  if (words.size() == 3) rule[kind == "constant" ? "masking_value" : "masking_function"] = words[2];
  return rule;
}

Status set_masking_rules(const BranchRules& branch, const MaskingArguments& arguments) {
  std::vector<std::vector<std::string>> requested;
  for (const std::string& word : arguments.rule_words) {
    if (const size_t equals = word.rfind('='); equals != word.npos)
      requested.push_back({word.substr(0, equals), word.substr(equals + 1)});
  }
  if (requested.size() != arguments.rule_words.size()) requested = {arguments.rule_words};
  HELIUM_ASSIGN(const json listing, branch.columns());
  HELIUM_ASSIGN(json rules, branch.load());
  std::string message;
  for (const std::vector<std::string>& words : requested) {
    HELIUM_ASSIGN(json rule, make_masking_rule(listing.at("columns"), words));
    if (!arguments.join_group.empty()) rule["join_group"] = arguments.join_group;
    rules = without_rule_for(rules, rule);
    rules.push_back(rule);
    message += fmt::format("\n{} has the rule '{}'.", column_label(rule), words[1]);
  }
  return branch.store(rules, message.substr(1));
}

Status unset_masking_rule(const BranchRules& branch, const MaskingArguments& arguments) {
  HELIUM_ASSIGN(const json rules, branch.load());
  HELIUM_ASSIGN(const json rule, pick_column(rules, arguments.column, "rule for"));
  return branch.store(without_rule_for(rules, rule), fmt::format("{} has no rule.", column_label(rule)));
}

Status keep_remaining_columns(const BranchRules& branch, const MaskingArguments&) {
  HELIUM_ASSIGN(const json listing, branch.columns());
  HELIUM_ASSIGN(json rules, branch.load());
  std::string labels;
  for (const json& column : listing.at("columns")) {
    if (column.at("needs_rule") != true) continue;
    rules.emplace_back(column_fields(column))["kind"] = "keep";
    labels += "\n  " + column_label(column);
  }
  return branch.store(rules,
                      labels.empty() ? "All columns have a rule." : "These columns are copied unchanged:" + labels);
}

Status export_masking_rules(const BranchRules& branch, const MaskingArguments&) {
  HELIUM_ASSIGN(const json rules, branch.load());
  print_line("{}", json{{"masking_rules", rules}}.dump(2));
  return {};
}

Status import_masking_rules(const BranchRules& branch, const MaskingArguments& arguments) {
  HELIUM_ASSIGN(const json rules, read_rules_file(arguments.file));
  return branch.store(rules, fmt::format("Stored the masking rules ({}).", rules.size()));
}

// Returns the path of the newest copy with this name or id. The branch of a failed copy no longer exists.
Result<std::string> find_copy_path(const ProjectClient& project, const std::string& name) {
  HELIUM_ASSIGN(const json listing, project.api.get(project.path + "/branch_copies"));
  for (const json& each : listing.at("copies")) {
    if (each.at("branch_name") == name || each.at("branch_id") == name)
      return project.path + "/branch_copies/" + field_text(each, "branch_id");
  }
  return fail(ErrorCode::kNotFound, fmt::format("the project has no schema-only or anonymized branch '{}'", name));
}

std::string describe_refresh_schedule(const json& refresh) {
  std::string text;
  for (const json& item : refresh.at("schedule")) {
    text += ", " + field_text(item, "frequency");
    if (item.contains("hour")) text += fmt::format(" at {:02}:00 UTC", item.value("hour", 0));
  }
  return text.empty() ? "only on request" : text.substr(2);
}

std::string describe_generation(const json& generation) {
  const auto names = generation.at("branch_names").get<std::vector<std::string>>();
  std::string text = fmt::format("{} from {}", field_text(generation, "number"), field_time(generation, "created_at"));
  if (generation.at("weaker_rules") == true) text += ", made with weaker rules";
  if (generation.contains("expires_at")) text += ", expires " + field_time(generation, "expires_at");
  return text +
         (names.empty() ? ", used only by deleted branches" : fmt::format(", used by {}", fmt::join(names, ", ")));
}

Status refresh_branch_copy(const ProjectClient& project, const MaskingArguments& arguments) {
  HELIUM_ASSIGN(const json branch, project.find_branch(arguments.branch));
  HELIUM_TRY(project.api.change("POST", project.path_of(branch) + "/refresh",
                                {{"allow_unmasking", arguments.allows_unmasking}}));
  HELIUM_ASSIGN(const json response, project.api.get(project.path + "/branch_copies/" + field_text(branch, "id")));
  return print_result(response.at("copy"),
                      fmt::format("Refreshed branch '{}'. 'helium branch reset CHILD' gives a child the new data.",
                                  field_text(branch, "name")));
}

Status schedule_branch_copy(const ProjectClient& project, const MaskingArguments& arguments) {
  HELIUM_ASSIGN(const json branch, project.find_branch(arguments.branch));
  HELIUM_ASSIGN(const std::string copy_path, find_copy_path(project, field_text(branch, "id")));
  HELIUM_ASSIGN(json current, project.api.get(copy_path));
  HELIUM_ASSIGN(const json body, arguments.refresh.request(current["copy"]["refresh"]["schedule"]));
  HELIUM_ASSIGN(const json response, project.api.change("PATCH", project.path_of(branch) + "/refresh", body));
  return print_result(response.at("copy"), fmt::format("Branch '{}' refreshes {}.", field_text(branch, "name"),
                                                       describe_refresh_schedule(response.at("copy").at("refresh"))));
}

Status show_copy(const ProjectClient& project, const std::string& name) {
  HELIUM_ASSIGN(const std::string path, find_copy_path(project, name));
  HELIUM_ASSIGN(const json response, project.api.get(path));
  const json &copy = response.at("copy"), report = copy.value("report", json::object());
  std::vector<std::pair<std::string, std::string>> fields{
      {"Branch", field_text(copy, "branch_name")},
      {"Kind", field_text(copy, "kind")},
      {"Source", field_text(copy, "source_branch_name")},
      {"Status", field_text(copy, "status")},
      {"Progress", field_text(copy.value("progress", json::object()), "message")},
      {"Error", field_text(copy.value("error", json::object()), "message")},
      {"Rows", field_text(report, "rows")}};
  if (copy.contains("refresh")) {
    fields.emplace_back("Refresh", describe_refresh_schedule(copy["refresh"]));
    for (const json& each : copy["refresh"].at("generations"))
      fields.emplace_back("Generation", describe_generation(each));
  }
  for (const json& each : report.value("masked_columns", json::array()))
    fields.emplace_back("Masked", fmt::format("{} ({})", field_text(each, "column"), field_text(each, "kind")));
  for (const json& each : report.value("warnings", json::array())) fields.emplace_back("Note", each.get<std::string>());
  return print_fields(copy, fields);
}

Status cancel_branch_copy(const ProjectClient& project, const std::string& name) {
  HELIUM_ASSIGN(const std::string path, find_copy_path(project, name));
  HELIUM_ASSIGN(const json response, project.api.change("POST", path + "/cancel", json::object()));
  if (response.at("copy").at("status") != "running")
    return fail(ErrorCode::kInvalid, fmt::format("the copy '{}' is not running", name));
  return print_result(response["copy"], fmt::format("The copy '{}' is being canceled.", name));
}

}  // namespace

void RefreshOptions::add_to(const Command& command, const std::string& frequency_option, int traits) {
  command
      .option(
          frequency_option, frequency,
          "How often the anonymized branch is copied again. With 'manual', only 'helium masking refresh' does that.",
          traits)
      .check(CLI::IsMember({"manual", "hourly", "daily", "weekly", "monthly"}))
      .option("--hour", hour, "Hour of the refresh in UTC. Default: that of the existing schedule, or 0.")
      .needs(frequency_option)
      .nonempty(
          "--max-age", max_age,
          "Delete the child branches that are not reset this long after a refresh, for example 14d. 0 means never.")
      .needs(frequency_option);
}

Result<json> RefreshOptions::request(const json& current) const {
  json fields{{"schedule", json::array()}};
  json& schedule = fields["schedule"];
  for (json item : current) {
    if (hour) item["hour"] = *hour;
    if (item.at("frequency") == frequency) schedule.push_back(std::move(item));
  }
  if (schedule.empty() && frequency != "manual") {
    const int current_hour = current.empty() ? 0 : current[0].value("hour", 0);
    schedule.push_back({{"frequency", frequency}, {"hour", hour.value_or(current_hour)}});
  }
  if (!max_age.empty()) {
    HELIUM_ASSIGN(fields["max_age_seconds"], parse_duration(max_age));
  }
  return fields;
}

Status create_branch_copy(const ProjectClient& project, const json& request, const CopyOptions& options) {
  if (!options.is_schema_only && !options.is_anonymized)
    return fail(ErrorCode::kInvalid, "--to-project needs --schema-only or --anonymized");
  json body{{"kind", options.is_anonymized ? "anonymized" : "schema_only"},
            {"endpoints", request.value("endpoints", json::array())}};
  for (const auto& item : request.at("branch").items()) {
    const std::string& name = item.key();
    body[name == "parent_id"           ? "source_branch_id"
         : name.starts_with("parent_") ? "source" + name.substr(6)
                                       : name] = item.value();
  }
  if (!options.rules_file.empty()) {
    HELIUM_ASSIGN(body["masking_rules"], read_rules_file(options.rules_file));
  }
  if (!options.refresh.frequency.empty()) {
    HELIUM_ASSIGN(body["refresh"], options.refresh.request());
    body["refresh"].update({{"writable", options.is_writable}, {"stable_pseudonyms", options.has_stable_pseudonyms}});
  }
  std::string path = project.path;
  if (!options.to_project.empty()) {
    HELIUM_ASSIGN(const ProjectClient target, open_project(project.api, options.to_project));
    body["source_project_id"] = path.substr(path.rfind('/') + 1);
    path = target.path;
  }
  HELIUM_ASSIGN(json response, project.api.change("POST", path + "/branch_copies", body));
  const std::string id = field_text(response.at("copy"), "branch_id");
  for (const std::string& part : {"/branch_copies/" + id, "/branches/" + id}) {
    HELIUM_ASSIGN(const json current, project.api.get(path + part));
    response.update(current);
  }
  for (const json& warning : response["copy"].at("report").at("warnings"))
    print_progress("note: {}", warning.get<std::string>());
  return print_creation(response, "branch");
}

void add_masking_commands(CommandLine& line) {
  static MaskingArguments arguments;
  const Command group = line.group("masking", "Manage the rules with which anonymized branches are masked.");
  const auto add = [&](const char* name, const char* description,
                       Status (*action)(const BranchRules&, const MaskingArguments&)) {
    const Command command = add_command(group, name, description, [action](const ProjectClient& project) -> Status {
      HELIUM_ASSIGN(const json branch, project.find_branch(arguments.branch));
      return action({project, project.path_of(branch)}, arguments);
    });
    return command.nonempty("--branch", arguments.branch, "Branch that has the rules. Default: the default branch.");
  };
  const char* const column_help = "Column, as [[DATABASE.]SCHEMA.]TABLE.COLUMN. TABLE.* is a whole table.";

  add("columns", "List the columns of all databases with their masking rules.", show_masking_columns)
      .flag("--missing", arguments.only_missing, "List only the columns that need a rule.");
  add("set", "Set the masking rules of columns or tables.", set_masking_rules)
      .option(
          "rule", arguments.rule_words,
          "COLUMN KIND [VALUE], or COLUMN=KIND for each of several columns. COLUMN is [[DATABASE.]SCHEMA.]TABLE.COLUMN. "
          "KIND is keep, null, constant, expression, email, name, number or uuid. TABLE.* is a whole table, with the kind "
          "keep or empty. VALUE is the constant, or the SQL expression.",
          kRequired)
      .nonempty("--join-group", arguments.join_group,
                "Name of a group of columns that must join although no foreign key connects them.");
  add("unset", "Remove the masking rule of a column or a table.", unset_masking_rule)
      .nonempty("column", arguments.column, column_help, kRequired);
  add("keep-remaining", "Give the rule 'keep' to each column that needs a rule.", keep_remaining_columns);
  add("export", "Print the masking rules as JSON.", export_masking_rules);
  add("import", "Replace the masking rules with those of a file.", import_masking_rules)
      .nonempty("file", arguments.file, "File from 'helium masking export', or - for standard input.", kRequired);

  const auto add_for_copy = [&](const char* name, const char* description, auto action) {
    add_command(group, name, description, [action](const ProjectClient& project) {
      return action(project, arguments.branch);
    }).nonempty("branch", arguments.branch, "Name or ID of the schema-only or anonymized branch.", kRequired);
  };
  add_for_copy("status", "Show the progress or the report of a schema-only or anonymized branch.", show_copy);
  add_for_copy("cancel", "Stop the creation or the refresh of a schema-only or anonymized branch.", cancel_branch_copy);

  const auto add_for_refresh = [&](const char* name, const char* description, auto action) {
    return add_command(group, name, description,
                       [action](const ProjectClient& project) { return action(project, arguments); })
        .nonempty("branch", arguments.branch, "Name or ID of a branch that was created with --refresh.", kRequired);
  };
  add_for_refresh("refresh", "Replace the data of an anonymized branch with a new copy of its origin.",
                  refresh_branch_copy)
      .flag("--allow-unmasking", arguments.allows_unmasking,
            "Go on although a column that was masked is now copied unchanged.");
  arguments.refresh.add_to(
      add_for_refresh("schedule", "Set when an anonymized branch refreshes.", schedule_branch_copy), "frequency",
      kRequired);
}

}  // namespace helium::cli
