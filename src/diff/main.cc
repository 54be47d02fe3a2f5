// helium_diff compares and merges the states of branches. The control plane runs it once for each job. It reads the job
// as JSON from standard input, and prints JSON lines (diff/base/job.h, docs/internals/diff.md).

#include <fmt/format.h>
#include <sys/stat.h>

#include <cstdio>
#include <new>
#include <string_view>
#include <utility>

#include "diff/base/job.h"
#include "diff/base/session.h"
#include "diff/file/database.h"
#include "diff/merge/merge_job.h"
#include "diff/merge/merge_log.h"
#include "diff/merge/migration.h"
#include "diff/merge/sequences.h"
#include "diff/row_read/row_job.h"
#include "diff/rows/diff_job.h"
#include "diff/schema/script/sql_script.h"
#include "common/base/text/json.h"

namespace helium::diff {
namespace {

constexpr std::pair<std::string_view, JobFunction> kJobs[] = {
    {"diff", rows::run_diff_job},        {"row", run_row_job},
    {"sql", schema::run_sql_job},        {"merge", merge::run_merge_job},
    {"merges", merge::run_merges_job},   {"reserve_ids", merge::run_reserve_ids_job},
    {"migrate", merge::run_migrate_job},
};

Result<nlohmann::json> run_job() try {
  // The parser's own message would quote the input, which has passwords.
  const nlohmann::json job = read_input_line();
  if (!job.is_object())
    return fail(ErrorCode::kInvalid, "read the job: the first line of standard input is not a JSON object");
  const std::string name = job.at("job");
  if (!job.value("allow_superuser", false)) Session::refuse_superusers();
  for (const auto& [known, function] : kJobs) {
    if (known == name) return function(job);
  }
  return fail(ErrorCode::kInvalid, fmt::format("read the job: there is no job '{}'", name));
} catch (const nlohmann::json::exception& error) {
  return fail(ErrorCode::kInvalid, fmt::format("read the job: {}", error.what()));
} catch (const std::bad_alloc&) {
  return fail(ErrorCode::kInternal, "run the job: there is not enough memory");
}

}  // namespace
}  // namespace helium::diff

int main(int argc, char** argv) {
  if (argc == 2 && std::string_view(argv[1]) == "--version") return std::puts("helium_diff " HELIUM_VERSION) < 0;
  if (argc != 1) {
    std::fputs("error: this program is run by the control plane, for 'helium diff' and 'helium merge'\n", stderr);
    return 2;
  }
  ::umask(0077);
  helium::diff::use_relative_database_paths();
  helium::diff::cancel_on_signals();
  const helium::Result<nlohmann::json> outcome = helium::diff::run_job();
  std::puts(helium::diff::outcome_line(outcome).c_str());
  return outcome ? 0 : 1;
}
