#include "cli/changes/diff_command.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <utility>

#include "cli/changes/job_wait.h"
#include "cli/changes/state_argument.h"
#include "common/base/output.h"

namespace helium::cli {
namespace {

constexpr uint64_t kRowsShownByDefault = 100;
constexpr int kDifferentExitStatus = 3;

struct LoginArguments {
  std::string database, role;
};

struct DiffArguments {
  std::string first, second, base_with;
  LoginArguments login;
  std::vector<std::string> tables;
  std::optional<uint64_t> limit;
  bool is_full = false, is_schema_only = false, as_summary = false, as_sql = false, as_markdown = false;
  bool sets_exit_status = false;
};

struct RowHistoryArguments {
  std::string table, branch;
  std::vector<std::string> key;
  LoginArguments login;
  int limit = 10;
};

void add_login_options(CLI::App* command, LoginArguments& login) {
  not_empty(command->add_option("--database", login.database, "Database to read. Default: the oldest one."));
  not_empty(command->add_option("--role", login.role,
                                "Role to read as. A superuser needs sandboxes. Default: the database's owner."));
}

void add_login_fields(json& body, const LoginArguments& login) {
  if (!login.database.empty()) body["database_name"] = login.database;
  if (!login.role.empty()) body["role_name"] = login.role;
}

// Unlike print_line(), this reports a full disk or a closed pipe, so that a cut script is never taken for a whole one.
Status write_output(std::string_view text) {
  if (std::fwrite(text.data(), 1, text.size(), stdout) == text.size() && std::fflush(stdout) == 0) return {};
  return fail_errno("could not write the output", errno);
}

std::string diff_path(const ProjectClient& project, const json& diff) {
  return project.path + "/diffs/" + field_text(diff, "id");
}

// Prints format(row) for up to `limit` rows of the table, page by page. Returns true if it has more rows.
Result<bool> print_table_rows(const ProjectClient& project, const json& diff, const json& table, uint64_t limit,
                              int value_bytes, const std::function<std::string(const json&)>& format) {
  for (std::string cursor; limit > 0;) {
    HELIUM_ASSIGN(const json page, project.api.get(fmt::format("{}/rows?table={}&limit={}&value_bytes={}&cursor={}",
                                                               diff_path(project, diff), field_text(table, "id"),
                                                               std::min<uint64_t>(limit, 1000), value_bytes, cursor)));
    std::string text;
    for (const json& row : page.at("rows")) text += format(row);
    HELIUM_TRY(write_output(text));
    limit -= std::min<uint64_t>(limit, page.at("rows").size());
    cursor = field_text(page.at("pagination"), "next");
    if (cursor.empty()) return false;
  }
  return true;
}

// Prints the diff with a field "rows" in each table. Only one page of rows is in memory at a time.
Status print_diff_json(const ProjectClient& project, const json& diff, uint64_t limit) {
  json head = diff;
  head.erase("tables");
  std::string text = terminal_json(head, 2);
  text.replace(text.size() - 2, 2, ",\n  \"tables\": [");
  for (const json& table : diff.at("tables")) {
    text += "\n    " + terminal_json(table);
    text.replace(text.size() - 1, 1, ",\"rows\":[");
    HELIUM_TRY(write_output(text));
    const char* separator = "";
    HELIUM_TRY(print_table_rows(project, diff, table, limit, 0, [&](const json& row) {
      return fmt::format("{}\n      {}", std::exchange(separator, ","), terminal_json(row));
    }));
    text = &table == &diff.at("tables").back() ? "]}" : "]},";
  }
  return write_output(text + "]\n}\n");
}

// A file or a pipe gets the exact script. A terminal gets it with control characters escaped, except line ends and
// tabs.
Status print_diff_sql(const ProjectClient& project, const json& diff) {
  const bool is_terminal = ::isatty(STDOUT_FILENO) != 0;
  std::string cursor;
  do {
    HELIUM_ASSIGN(const json page, project.api.get(diff_path(project, diff) + "/sql?cursor=" + cursor));
    std::string text = page.at("sql").get<std::string>();
    if (is_terminal) {
      const std::string exact = std::exchange(text, "");
      for (size_t start = 0, end = 0; start < exact.size(); start = end + 1) {
        end = std::min(exact.find_first_of("\n\t", start), exact.size());
        text += terminal_text(std::string_view(exact).substr(start, end - start)) + exact.substr(end, 1);
      }
    }
    HELIUM_TRY(write_output(text));
    cursor = field_text(page.at("pagination"), "next");
  } while (!cursor.empty());
  for (const json& each : diff.at("not_compared")) {
    if (const std::string name = field_text(each, "name"); !name.empty())
      print_progress("warning: {}", terminal_text(name + " was not compared: " + field_text(each, "reason")));
  }
  return {};
}

Result<json> diff_request(const ProjectClient& project, const DiffArguments& arguments) {
  json body{{"tables", arguments.tables}, {"full", arguments.is_full}, {"schema_only", arguments.is_schema_only}};
  add_login_fields(body, arguments.login);
  HELIUM_ASSIGN(body[arguments.second.empty() ? "to" : "from"], parse_state(project, arguments.first));
  if (!arguments.second.empty()) {
    HELIUM_ASSIGN(body["to"], parse_state(project, arguments.second));
  }
  if (!arguments.base_with.empty()) {
    HELIUM_ASSIGN(const json other, project.find_branch(arguments.base_with));
    body["merge_base_with"] = other.at("id");
  }
  return body;
}

Status print_chosen_form(const ProjectClient& project, const json& diff, const DiffArguments& arguments) {
  const uint64_t all = UINT64_MAX, limit = arguments.limit == 0u ? all : arguments.limit.value_or(0);
  if (arguments.as_sql) return print_diff_sql(project, diff);
  if (arguments.as_markdown) return write_output(format_markdown(diff) + "\n");
  if (api_options().as_json && arguments.as_summary) return write_output(terminal_json(diff, 2) + "\n");
  if (api_options().as_json) return print_diff_json(project, diff, arguments.limit ? limit : all);
  if (arguments.as_summary) return write_output(format_heading(diff) + "\n" + format_summary(diff) + "\n");
  return print_diff(project, diff, arguments.limit ? limit : kRowsShownByDefault);
}

Status run_diff_command(const ProjectClient& project, const DiffArguments& arguments) {
  HELIUM_ASSIGN(const json body, diff_request(project, arguments));
  Result<json> finished = run_job(project.api, project.path + "/diffs", "diff", body);
  if (!finished && finished.error().message.contains("has no parent") && body.at("to").size() > 1) {
    const std::string& first = arguments.first;  // It has the form BRANCH@TIME.
    return fail(ErrorCode::kInvalid, fmt::format("'{}' needs a second state to be compared with", first),
                fmt::format("To see what has changed since then, run: helium diff '{}' '{}'", first,
                            first.substr(0, first.rfind('@'))));
  }
  HELIUM_ASSIGN(const json diff, std::move(finished));
  HELIUM_TRY(print_chosen_form(project, diff, arguments));
  if (arguments.sets_exit_status && has_differences(diff)) std::_Exit(kDifferentExitStatus);
  return {};
}

Status run_row_history_command(const ProjectClient& project, const RowHistoryArguments& arguments) {
  json key = json::object();
  for (const std::string& part : arguments.key) {
    const size_t equals = part.find('=');
    if (equals == 0 || equals == part.npos) {
      return fail(ErrorCode::kInvalid, fmt::format("'{}' does not have the form COLUMN=VALUE", part),
                  "Name the row by its key, for example: helium row-history product id=12");
    }
    key[part.substr(0, equals)] = part.substr(equals + 1);
  }
  HELIUM_ASSIGN(json body, parse_state(project, arguments.branch));
  body.update({{"table", arguments.table}, {"key", key}, {"limit", arguments.limit}});
  add_login_fields(body, arguments.login);
  HELIUM_ASSIGN(const json history, run_job(project.api, project.path + "/row_histories", "row_history", body));
  return write_output((api_options().as_json ? terminal_json(history, 2) : format_row_history(history)) + "\n");
}

void add_row_history_command(CommandLine& line) {
  static RowHistoryArguments arguments;
  CLI::App* command = add_project_command(
      line, line.app, "row-history", "List the versions of one row, with the time and the transaction of each change.",
      [](const ProjectClient& project) { return run_row_history_command(project, arguments); });
  not_empty(command->add_option("table", arguments.table, "Name of the table, as in SQL."))->required();
  command->add_option("key", arguments.key, "COLUMN=VALUE for each column of the row's key.")->required();
  not_empty(command->add_option("--branch", arguments.branch,
                                "Branch, or BRANCH@TIME to start earlier. Default: the default branch."));
  add_login_options(command, arguments.login);
  command->add_option("--limit", arguments.limit, "Number of versions, up to 100. Default: 10.");
}

}  // namespace

Status print_diff(const ProjectClient& project, const json& diff, uint64_t rows_per_table) {
  constexpr int kValueBytesFetched = 100'000;
  std::string text = format_heading(diff) + "\n";
  if (!diff.at("schema_changes").empty()) text += "\nSchema\n";
  for (const json& change : diff.at("schema_changes")) text += format_schema_change(change) + "\n";
  for (const json& table : diff.at("tables")) {
    HELIUM_TRY(write_output(text + "\n" + safe_field(table, "name") + "\n"));
    HELIUM_ASSIGN(const bool has_more,
                  print_table_rows(project, diff, table, rows_per_table, kValueBytesFetched,
                                   [&](const json& row) { return format_row(table, row) + "\n"; }));
    text = has_more ? "  More rows differ. 'helium diff' with --limit 0 shows all of them.\n" : "";
  }
  if (!diff.at("sequences").empty()) text += "\n";
  for (const json& sequence : diff.at("sequences")) text += format_sequence(sequence) + "\n";
  return write_output(text + (has_differences(diff) ? "\n" : "") + format_summary(diff) + "\n");
}

Status print_repair_script(const ProjectClient& project, const json& body) {
  HELIUM_ASSIGN(const json diff, run_job(project.api, project.path + "/diffs", "diff", body));
  HELIUM_TRY(print_diff_sql(project, diff));
  print_progress("{}\nNothing was changed. Review the script, and run it with psql.", format_summary(diff));
  return {};
}

void add_diff_commands(CommandLine& line) {
  static DiffArguments arguments;
  CLI::App* command = add_project_command(
      line, line.app, "diff", "Show how the schema and the rows of two branches, or of two points in time, differ.",
      [](const ProjectClient& project) { return run_diff_command(project, arguments); });
  not_empty(
      command->add_option("first", arguments.first,
                          "Branch or snapshot, or BRANCH@TIME or BRANCH@LSN. Alone, it is compared with the merge "
                          "base that it has with its parent."))
      ->required();
  CLI::Option* second = not_empty(command->add_option(
      "second", arguments.second, "Another state. The diff shows what turns the first state into this one."));
  not_empty(command->add_option("--base-with", arguments.base_with,
                                "Use the merge base with this branch instead of that with the parent."))
      ->excludes(second);
  add_login_options(command, arguments.login);
  command->add_option("--table", arguments.tables, "Compare only this table. Can be repeated.")
      ->allow_extra_args(false);
  command->add_flag("--schema-only", arguments.is_schema_only, "Compare only the schema.");
  command->add_flag("--full", arguments.is_full, "Read all rows instead of only the changed blocks.");
  command->add_option("--limit", arguments.limit,
                      "Rows to print for each table, or 0 for all. Default: 100, and all with --json.");
  CLI::Option* summary = command->add_flag("--summary", arguments.as_summary, "Print only the numbers of changes.");
  CLI::Option* sql =
      command->add_flag("--sql", arguments.as_sql, "Print a psql script that turns the first state into the second.")
          ->excludes(summary, "--json", "--limit");
  command
      ->add_flag("--markdown", arguments.as_markdown,
                 "Print the schema changes and the numbers of rows as Markdown, for a comment on a pull request.")
      ->excludes(summary, sql, "--json", "--limit");
  command->add_flag("--exit-code", arguments.sets_exit_status, "Exit with status 3 if there are differences.");
  add_row_history_command(line);
}

}  // namespace helium::cli
