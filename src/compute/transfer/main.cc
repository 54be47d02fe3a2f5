// helium_transfer does the work of 'helium timeline import', 'helium timeline export', major version upgrades, and
// schema-only and anonymized branches. They run it with these arguments:
//
//   stage path|server SOURCE PGDATA PG_DISTRIB_DIR PG_RECORDS_DIR
//       Turns the empty directory PGDATA into a cluster that the pageserver can import. Prints to stdout one line of
//       JSON with its roles and databases, then notes for the user. On failure, prints the error and exits with 1.
//   export[-source] DIR ROUTES HTTP TENANT TIMELINE PG_VERSION LSN RENEWAL_LSN CREDENTIALS
//       Exports a timeline. ROUTES is a JSON object with the field "shard_routes". Its output goes directly to the
//       user.
//   upgrade DIR ROUTES ... CREDENTIALS OLD_BIN_DIR NEW_BIN_DIR NEW_PG_VERSION strict|forced|dry-run
//       Exports a timeline as above, and leaves its upgraded form in DIR/new. Reads a JSON object with the settings
//       of preloaded libraries from stdin. Prints progress to stderr. Prints to stdout a JSON object with the warnings,
//       or with the error if it exits with 1.
//   copy
//       Runs the job on stdin (copy/copy_job.h). Prints progress to stderr, as lines of JSON. Prints to stdout a JSON
//       object with the field "result", or with the error if it exits with 1.
//
// With --sandbox before the command, the steps that run a tenant's code are isolated (sandboxed_step.h). They have the
// commands stage-step, upgrade-step and copy, and read their input from stdin.

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/prctl.h>
#include <sys/stat.h>

#include <csignal>
#include <iostream>

#include "common/auth/identity.h"
#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/io/pg_distribution.h"
#include "common/io/privileges.h"
#include "common/pg/files/data_dir.h"
#include "compute/transfer/copy/copy_job.h"
#include "compute/transfer/export.h"
#include "compute/transfer/import_report.h"
#include "compute/transfer/prepare_cluster.h"
#include "compute/transfer/sources.h"
#include "compute/transfer/upgrade.h"
#include "compute/transfer/sandboxed_step.h"
#include "common/base/text/json.h"
#include "common/base/output.h"

namespace helium::transfer {
namespace {

namespace fs = std::filesystem;

std::atomic<bool> interrupted{false};
bool uses_sandbox = false;

// The input of a step is CBOR, because names and paths need not be valid UTF-8.
std::string encode_step(const nlohmann::json& input) {
  std::string bytes;
  nlohmann::json::to_cbor(input, bytes);
  return bytes;
}

nlohmann::json read_json_from_stdin() {
  return try_parse_json(std::string(std::istreambuf_iterator<char>(std::cin), {}));
}

// The step has printed its own report.
Error exit_after_step(const Result<int>& status) {
  if (status) std::exit(*status);
  return status.error();
}

Status copy_path(const fs::path& source, const CheckVersion& check_version, ScratchCopy& copy) {
  if (::access(source.c_str(), R_OK) != 0) {
    return fail(ErrorCode::kInvalid, fmt::format("could not read '{}': {}", source.string(), std::strerror(errno)),
                "Specify a data directory or backup that this user can read, or use --from-server.");
  }
  return path_exists(source / "PG_VERSION") ? copy_dir(source, check_version, copy) : copy_tars(source, copy);
}

Status enter_as_postgres_user(const fs::path& pgdata) {
  if (::chdir(pgdata.c_str()) != 0) return fail_errno(fmt::format("change to directory '{}'", pgdata.string()), errno);
  HELIUM_ASSIGN(const auto user, choose_postgres_user());
  if (user) {
    HELIUM_TRY(chown_tree(".", *user));
    HELIUM_TRY(drop_privileges(*user));
  }
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);  // Set this again, because changing the user has cleared it.
  ::prctl(PR_SET_DUMPABLE, 0);         // Hide the environment, with root's secrets, from the new user.
  return {};
}

Status prepare_staged_copy(const fs::path& pgdata, const fs::path& bin_dir, int pg_version, const Locations& locations,
                           const std::vector<std::string>& config_notes) {
  HELIUM_ASSIGN(const PostgresLauncher postgres, PostgresLauncher::open(bin_dir));
  HELIUM_TRY(enter_as_postgres_user(pgdata));
  HELIUM_ASSIGN(const auto notes, prepare_cluster(postgres, pg_version, locations));
  HELIUM_ASSIGN(const ImportReport report, report_on_copy(postgres));
  helium::print_to(stdout, "{}\n", report.catalog_json);
  for (const auto& part : {report.notes, notes, config_notes}) {
    for (const std::string& note : part) helium::print_to(stdout, "- {}\n", note);
  }
  return {};
}

Status stage(bool from_server, const std::string& source, const fs::path& pgdata, const fs::path& distrib_dir,
             const fs::path& records_dir) {
  fs::path bin_dir;
  const auto find_programs = [&](int pg_version) -> Status {
    HELIUM_ASSIGN(bin_dir, find_pg_bin_dir(distrib_dir, pg_version, records_dir));
    return {};
  };
  ScratchCopy copy(pgdata);
  HELIUM_TRY(from_server ? copy_server(source, find_programs, copy) : copy_path(source, find_programs, copy));
  HELIUM_ASSIGN(const Locations locations, copy.finish());
  HELIUM_ASSIGN(const std::string version, read_text_file(pgdata / "PG_VERSION"));
  HELIUM_ASSIGN(const int pg_version, pg::parse_version_file(version));
  HELIUM_TRY(find_programs(pg_version));
  const std::vector<std::string> notes = notes_on_config(copy.config());
  if (!uses_sandbox) return prepare_staged_copy(pgdata, bin_dir, pg_version, locations, notes);
  sandbox::Sandbox sandbox;
  sandbox.add_postgres(bin_dir);
  const nlohmann::json input{
      {"bin_dir", bin_dir.string()}, {"pg_version", pg_version}, {"locations", locations}, {"notes", notes}};
  return fail(exit_after_step(run_sandboxed_step(sandbox, "stage-step", encode_step(input), pgdata, ".")));
}

Status stage_step() {
  const nlohmann::json input = nlohmann::json::from_cbor(std::cin);
  return prepare_staged_copy(kSandboxWorkDir, input.at("bin_dir").get<std::string>(), input.at("pg_version"),
                             input.at("locations"), input.at("notes"));
}

Result<ExportSource> open_export_source(const std::vector<std::string>& args) {
  HELIUM_TRY(auth::load_credentials(args[9]));
  ExportSource source;
  HELIUM_ASSIGN(source.routes, agent::parse_shard_routes(args[2]));
  HELIUM_ASSIGN(source.http, parse_host_port(args[3]));
  HELIUM_ASSIGN(source.timeline.tenant, parse_tenant_id(args[4]));
  HELIUM_ASSIGN(source.timeline.timeline, parse_timeline_id(args[5]));
  HELIUM_ASSIGN(source.pg_version, pg::parse_version_file(args[6]));
  HELIUM_ASSIGN(source.lsn, parse_lsn(args[7]));
  HELIUM_ASSIGN(source.renewal_lsn, parse_lsn(args[8]));
  return source;
}

Result<UpgradeRequest> read_upgrade_request(const std::vector<std::string>& args,
                                            const nlohmann::json& library_settings) {
  if (!library_settings.is_object()) return fail(ErrorCode::kInvalid, "the settings of the upgrade are malformed");
  HELIUM_ASSIGN(const ExportSource source, open_export_source(args));
  HELIUM_ASSIGN(const int new_pg_version, pg::parse_version_file(args[12]));
  return UpgradeRequest{.source = source,
                        .work_dir = fs::absolute(args[1]),
                        .old_bin_dir = args[10],
                        .new_bin_dir = args[11],
                        .new_pg_version = new_pg_version,
                        .is_dry_run = args[13] == "dry-run",
                        .accepts_losses = args[13] != "strict",
                        .library_settings = library_settings.get<LibrarySettings>()};
}

Result<std::vector<std::string>> upgrade(std::vector<std::string> args) {
  const nlohmann::json library_settings = read_json_from_stdin();
  HELIUM_ASSIGN(const UpgradeRequest request, read_upgrade_request(args, library_settings));
  HELIUM_ASSIGN(const ExportedTimeline exported, export_for_upgrade(request));
  if (!uses_sandbox) return upgrade_export(request, exported);
  sandbox::Sandbox sandbox;
  sandbox.add_postgres(request.old_bin_dir);
  sandbox.add_postgres(request.new_bin_dir);
  args[1] = kSandboxWorkDir;
  args[9].clear();  // The step gets no credentials.
  const nlohmann::json input{{"arguments", args},
                             {"library_settings", library_settings},
                             {"tablespaces", exported.tablespaces},
                             {"has_checksums", exported.has_checksums},
                             {"warnings", exported.warnings}};
  return fail(
      exit_after_step(run_sandboxed_step(sandbox, "upgrade-step", encode_step(input), request.work_dir, "new")));
}

Result<std::vector<std::string>> upgrade_step() {
  const nlohmann::json input = nlohmann::json::from_cbor(std::cin);
  HELIUM_ASSIGN(const UpgradeRequest request,
                read_upgrade_request(input.at("arguments"), input.at("library_settings")));
  return upgrade_export(request, {input.at("tablespaces"), input.at("has_checksums"), input.at("warnings")});
}

std::string json_line(const nlohmann::json& value) {
  return value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

// Prints the result as the field `name` of a JSON object, or else the error. Returns the exit status.
template <typename T>
int print_report(const char* name, const Result<T>& result) {
  nlohmann::json report;
  if (result) {
    report[name] = *result;
  } else {
    const Error& error = result.error();
    report = {{"code", static_cast<int>(error.code)},
              {"is_public", error.code == kUpgradeRefused || error.code == kCopyRefused},
              {"message", error.message},
              {"detail", error.detail},
              {"hint", error.hint}};
  }
  helium::print_to(stdout, "{}\n", json_line(report));
  return result ? 0 : 1;
}

Result<int> copy_in_sandbox(nlohmann::json job) {
  HELIUM_ASSIGN(const Fd sockets, open_file(job.at("socket_dir").get<std::string>(), O_RDONLY | O_DIRECTORY));
  sandbox::Sandbox sandbox;
  sandbox.add_socket_dir(sockets);
  job["socket_dir"] = sandbox::Sandbox::socket_dir_path(sockets);
  const std::string work_dir = job.value("work_dir", "");
  if (!work_dir.empty()) {
    sandbox.add_postgres(job.at("bin_dir").get<std::string>());
    job["work_dir"] = kSandboxWorkDir;
  }
  return run_sandboxed_step(sandbox, "copy", json_line(job), work_dir, "new");
}

Result<nlohmann::json> copy_branch() {
  const nlohmann::json job = read_json_from_stdin();
  if (uses_sandbox) return fail(exit_after_step(copy_in_sandbox(job)));
  CopyProgress progress{[&](const std::string& message, uint64_t done, uint64_t total) {
    if (job.at("action") == "columns") return;
    helium::print_to(stderr, "{}\n", json_line({{"message", message}, {"done", done}, {"total", total}}));
  }};
  return run_copy_job(job, progress);
}

// The command is "export-source" for a state that an outside server wrote, which has no cloud_admin.
Status export_to(const std::vector<std::string>& args) {
  const bool has_source_roles = args[0] == "export-source";
  HELIUM_ASSIGN(const ExportSource source, open_export_source(args));
  for (const int signal : {SIGINT, SIGTERM}) std::signal(signal, [](int) { interrupted = true; });
  HELIUM_ASSIGN(const std::string owner, export_timeline(source, args[1], interrupted));
  helium::print_to(stdout,
                   "Exported timeline '{0}' at Lsn {1} to '{2}'\n"
                   "As user {3}, with PostgreSQL {4}: pg_ctl -D '{2}' -o '-k /tmp' start; psql {5} postgres\n",
                   args[5], to_string(source.lsn), args[1], owner, source.pg_version,
                   has_source_roles ? "-h 127.0.0.1 -U ROLE" : "-h /tmp -U cloud_admin");
  if (has_source_roles)
    helium::print_to(stdout,
                     "The data has the roles, passwords and jobs of the source. Replace ROLE with one of its roles.\n");
  return {};
}

int run(std::vector<std::string> args) {
  uses_sandbox = !args.empty() && args[0] == "--sandbox";
  if (uses_sandbox) args.erase(args.begin());
  if (args.size() == 1 && args[0] == "upgrade-step") return print_report("warnings", upgrade_step());
  if (const bool is_step = args.size() == 1 && args[0] == "stage-step";
      is_step || (args.size() == 6 && args[0] == "stage")) {
    const Status done = is_step ? stage_step() : stage(args[1] == "server", args[2], args[3], args[4], args[5]);
    if (!done) helium::print_to(stdout, "{}", done.error().full_text());
    return done ? 0 : 1;
  }
  if (args.size() == 10 && (args[0] == "export" || args[0] == "export-source")) {
    const Status done = export_to(args);
    if (!done) helium::print_to(stderr, "error: {}\n", done.error().full_text());
    return done ? 0 : 1;
  }
  if (args.size() == 14 && args[0] == "upgrade") return print_report("warnings", upgrade(args));
  if (args.size() == 1 && args[0] == "copy") return print_report("result", copy_branch());
  helium::print_to(stderr, "error: this program is run by 'helium timeline import' and 'helium timeline export'\n");
  return 2;
}

}  // namespace
}  // namespace helium::transfer

int main(int argc, char** argv) {
  if (argc == 2 && std::string_view(argv[1]) == "--version") return std::puts("helium_transfer " HELIUM_VERSION) < 0;
  ::umask(0077);
  helium::log::set_level(helium::log::Level::kError);
  return helium::transfer::run({argv + 1, argv + argc});
}
