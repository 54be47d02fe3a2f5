#include "control/features/copies/transfer.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <csignal>
#include <thread>

#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/process/spawn.h"
#include "common/state/error_codes.h"
#include "common/state/json_documents.h"
#include "control/clients/storage_api.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/disk_reserve.h"
#include "node/endpoints/launcher.h"

namespace helium::control {
namespace {

namespace fs = std::filesystem;

// Returns the complete lines that the file has gained after `offset`, newest first. Advances `offset`.
std::vector<std::string> read_new_lines(const Fd& file, uint64_t& offset) {
  std::string text(64 << 10, '\0');
  text.resize(std::max<ssize_t>(::pread(file.get(), text.data(), text.size(), static_cast<off_t>(offset)), 0));
  std::vector<std::string> lines;
  for (size_t start = 0, end = 0; (end = text.find('\n', start)) != text.npos; start = end + 1)
    offset += lines.emplace_back(text, start, end - start).size() + 1;
  return {lines.rbegin(), lines.rend()};
}

// Sends SIGQUIT to the PostgreSQL processes that work in `dir`, and returns true if there are any. They can outlive the
// program that has started them, so they are found by their directory.
bool signal_servers_in(const fs::path& dir) {
  std::error_code error, ignored;
  const std::string prefix = fs::weakly_canonical(dir, ignored).string() + "/";
  if (prefix.size() == 1) return false;
  bool has_servers = false;
  for (fs::directory_iterator it("/proc", error), end; !error && it != end; it.increment(error)) {
    const pid_t pid = std::atoi(it->path().filename().c_str());
    if (pid > 0 && fs::read_symlink(it->path() / "cwd", ignored).native().starts_with(prefix) &&
        fs::read_symlink(it->path() / "exe", ignored).filename() == "postgres")
      has_servers |= ::kill(pid, SIGQUIT) == 0;
  }
  return has_servers;
}

}  // namespace

Result<nlohmann::json> run_transfer(const state::Cluster& cluster, const clients::ImportDir& dir,
                                    const Transfer& transfer) {
  constexpr Timeout kExitPollInterval{50};
  HELIUM_ASSIGN(const fs::path program, state::sibling_program("helium_transfer"));
  HELIUM_ASSIGN(const Fd input, open_file(dir.path / "job", O_CREAT | O_TRUNC | O_RDWR, 0600));
  ::unlink((dir.path / "job").c_str());  // A job can contain a key.
  HELIUM_TRY(pwrite_all(input, as_bytes(json_text(transfer.input)), 0));
  HELIUM_ASSIGN(const Fd report, open_file(dir.path / "report", O_CREAT | O_TRUNC | O_WRONLY, 0600));
  HELIUM_ASSIGN(const Fd progress, open_file(dir.path / "progress", O_CREAT | O_TRUNC | O_RDWR, 0600));
  process::SpawnOptions options{.argv = transfer.arguments,
                                .stdin_fd = input.get(),
                                .stdout_fd = report.get(),
                                .stderr_fd = progress.get(),
                                .close_other_fds = true,
                                .die_with_parent = true,
                                .unblock_signals = true,
                                .default_sigpipe = transfer.default_sigpipe};
  options.argv.insert(options.argv.begin(), program.string());
  HELIUM_ASSIGN(const wire::ComputeUnits units, temporary_units(cluster, dir.id.tenant));
  HELIUM_ASSIGN(const pid_t child, node::spawn_transfer(cluster, units, options));

  int status = -1;
  for (uint64_t polls = 1, offset = 0; ::waitpid(child, &status, WNOHANG) == 0; ++polls) {
    std::this_thread::sleep_for(kExitPollInterval);
    if (polls % (transfer.poll_interval / kExitPollInterval) != 0) continue;
    const Status polled = transfer.on_poll(read_new_lines(progress, offset));
    // A tenant's expression or view can produce any amount of data, which must not fill the safekeepers' disk.
    std::error_code ignored;
    if (polled && fs::space(dir.path, ignored).available > node::disk_reserve_at(cluster, dir.path)) continue;
    signal_servers_in(dir.path);  // With SIGQUIT, PostgreSQL removes its shared memory.
    ::kill(child, SIGKILL);
    ::waitpid(child, nullptr, 0);
    return fail(polled ? transfer.if_disk_is_full : polled.error());
  }
  HELIUM_ASSIGN(const std::string text, read_text_file(dir.path / "report"));
  Result<nlohmann::json> result = decode_transfer_report(text, transfer.result_field, transfer.if_killed);
  return result && status != 0 ? fail(transfer.if_killed) : std::move(result);
}

Result<nlohmann::json> decode_transfer_report(const std::string& text, const char* field, const Error& if_missing) {
  try {
    nlohmann::json report = parse_json(text);
    if (report.contains(field)) return std::move(report[field]);
    return fail(Error{.code = report.at("is_public") ? kNotAllowed : ErrorCode(report.at("code").get<int>()),
                      .message = report.at("message").get<std::string>(),
                      .detail = report.at("detail").get<std::string>(),
                      .hint = report.at("hint").get<std::string>()});
  } catch (const nlohmann::json::exception&) {
    return fail(if_missing);
  }
}

Result<Lsn> import_transferred(state::Cluster& cluster, const clients::ImportDir& dir,
                               const std::function<bool()>& is_canceled,
                               const std::function<void(const std::string&)>& on_progress) {
  if (::rename((dir.path / "work/new").c_str(), (dir.path / "pgdata").c_str()) != 0)
    return fail_errno("move the copy", errno);
  const state::ClusterConfig config = cluster.config;  // A copy, because storing the progress reloads the cluster.
  HELIUM_TRY(clients::store_import(config, dir, is_canceled, on_progress));
  HELIUM_ASSIGN(const nlohmann::json created, clients::call_pageserver(config, "GET", clients::timeline_path(dir.id)));
  HELIUM_TRY(cluster.update(dir.id.tenant, [&](state::ClusterConfig& current) {
    if (state::TimelineConfig* timeline = current.find_timeline(dir.id))
      timeline->system_id = created.value("system_identifier", "");
    return Status();
  }));
  return clients::lsn_field(created, "initdb_lsn");
}

void remove_import_files(state::Cluster& cluster, const TenantTimelineId& id, bool may_have_servers) {
  const fs::path dir = clients::import_dir_path(cluster, id);
  Status removed;
  // The removal fails if a process of a killed program still creates or deletes files.
  for (int attempt = 0; attempt < 3 && (attempt == 0 || !removed); ++attempt) {
    if (attempt > 0) std::this_thread::sleep_for(std::chrono::seconds(1));
    for (int polls = 0; polls < 50 && may_have_servers && signal_servers_in(dir); ++polls)
      std::this_thread::sleep_for(Timeout(100));
    removed = clients::remove_import(cluster, id, dir);
  }
  if (!removed)
    log::info("could not remove the files of an import", {{"timeline", id.timeline}, {"why", removed.error()}});
}

}  // namespace helium::control
