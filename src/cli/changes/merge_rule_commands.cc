#include "cli/changes/merge_commands.h"

#include "cli/changes/diff_text.h"
#include "cli/remote/api_command.h"
#include "common/base/output.h"

namespace helium::cli {
namespace {

struct MergeRuleArguments {
  std::string column, rule;
} merge_rule_arguments;

Status print_merge_rules(const json& rules) {
  std::vector<std::vector<std::string>> rows;
  for (const json& each : rules) {
    rows.push_back({safe_field(each, "table"), safe_field(each, "column"), field_text(each, "rule")});
  }
  return print_rows(rules, {"TABLE", "COLUMN", "RULE"}, rows);
}

Status list_merge_rules(const ProjectClient& project) {
  HELIUM_ASSIGN(const json response, project.api.get(project.path + "/merge_rules"));
  return print_merge_rules(response.at("merge_rules"));
}

// An empty `rule` deletes the column's rule.
Status change_merge_rule(const ProjectClient& project, const std::string& rule) {
  const std::string& name = merge_rule_arguments.column;
  const size_t dot = name.rfind('.');
  if (dot == std::string::npos || dot == 0 || dot + 1 == name.size()) {
    return fail(ErrorCode::kInvalid, fmt::format("'{}' does not name a table and a column", name),
                "Write TABLE.COLUMN, SCHEMA.TABLE.COLUMN, or '*.COLUMN' for all tables.");
  }
  const std::string table = name.substr(0, dot), column = name.substr(dot + 1);
  HELIUM_ASSIGN(const json current, project.api.get(project.path + "/merge_rules"));
  json rules = json::array();
  for (const json& each : current.at("merge_rules"))
    if (each.at("table") != table || each.at("column") != column) rules.push_back(each);
  if (!rule.empty()) {
    rules.push_back({{"table", table}, {"column", column}, {"rule", rule}});
  } else if (rules.size() == current.at("merge_rules").size()) {
    return fail(ErrorCode::kNotFound, fmt::format("there is no rule for '{}'", name),
                "'helium merge-rule list' shows the rules.");
  }
  HELIUM_ASSIGN(const json response,
                project.api.request("PUT", project.path + "/merge_rules", {{"merge_rules", rules}}));
  return print_merge_rules(response.at("merge_rules"));
}

}  // namespace

void add_merge_rule_commands(CommandLine& line) {
  CLI::App& group =
      *add_group(line.app, "merge-rule", "Say how merges decide a column that both branches have changed.");
  const auto add_column = [](CLI::App* command) {
    command
        ->add_option("column", merge_rule_arguments.column,
                     "TABLE.COLUMN, SCHEMA.TABLE.COLUMN, or '*.COLUMN' for all tables.")
        ->required();
  };
  add_project_command(line, group, "list", "List the merge rules of a project.", list_merge_rules);
  CLI::App* command = add_project_command(
      line, group, "set", "Set the rule for a column.",
      [](const ProjectClient& project) { return change_merge_rule(project, merge_rule_arguments.rule); });
  add_column(command);
  command
      ->add_option("rule", merge_rule_arguments.rule,
                   "once takes an equal change once, sum adds both differences, and the others take that value.")
      ->check(CLI::IsMember({"once", "sum", "greatest", "source", "target"}))
      ->required();
  add_column(add_project_command(line, group, "delete", "Delete the rule for a column.",
                                 [](const ProjectClient& project) { return change_merge_rule(project, ""); }));
}

}  // namespace helium::cli
