#include "control/features/verification/drill.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <thread>
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/process/spawn.h"
#include "common/state/json_documents.h"
#include "common/state/notice.h"
#include "common/state/work_lock.h"
#include "control/clients/timelines.h"
#include "control/features/backup/state_upload.h"
#include "control/features/verification/drill_worker.h"
#include "control/clients/recovery_point.h"

namespace helium::verification {
namespace {

constexpr std::chrono::hours kProjectDrillTimeout{24};

// A branch that was created a moment ago is not in the backup yet.
void wait_for_state_upload(const state::Cluster& cluster) {
  const state::UnixMillis begin = state::unix_millis();
  for (int attempt = 0; attempt < 400; ++attempt, std::this_thread::sleep_for(Timeout(100))) {
    const backup::UploadStatus upload = backup::upload_status(cluster);
    if (upload.is_current || upload.is_late() || upload.uploaded_at > begin + 1000) return;
  }
}

// Prints the worker's progress until it closes the socket. Returns the number of branches that it has checked.
Result<uint64_t> follow_worker(const Fd& socket) {
  const auto deadline = std::chrono::steady_clock::now() + kProjectDrillTimeout;
  Result<uint64_t> outcome =
      fail(ErrorCode::kInternal, "the drill's process has ended without a result (see drill.log)");
  for (std::string unread; std::chrono::steady_clock::now() < deadline;) {
    HELIUM_TRY(state::check_not_interrupted());
    if (pollfd ready{socket.get(), POLLIN, 0}; ::poll(&ready, 1, 200) <= 0) continue;
    char buffer[4096];
    const ssize_t size = ::read(socket.get(), buffer, sizeof buffer);
    if (size <= 0) return outcome;
    unread.append(buffer, static_cast<size_t>(size));
    for (size_t end; (end = unread.find('\n')) != unread.npos; unread.erase(0, end + 1)) {
      HELIUM_ASSIGN(const DrillMessage message, decode_document<DrillMessage>("drill message", unread.substr(0, end)));
      if (!message.error.empty()) return fail(ErrorCode::kCorrupt, message.error);
      if (!message.progress.empty()) print_line("  {}", message.progress);
      if (message.checked_branches) outcome = *message.checked_branches;
    }
  }
  return fail(ErrorCode::kTimeout, fmt::format("the drill took longer than {} hours", kProjectDrillTimeout.count()));
}

Result<uint64_t> run_worker(const state::Cluster& cluster, const DrillRequest& request) {
  HELIUM_ASSIGN(const std::filesystem::path program, state::sibling_program("helium_control"));
  HELIUM_ASSIGN(const Fd log, open_file(cluster.dir() / "drill.log", O_CREAT | O_TRUNC | O_WRONLY, 0600));
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return fail_errno("could not create a socket pair", errno);
  Fd socket(ends[0]), worker_socket(ends[1]);
  HELIUM_ASSIGN(const pid_t pid, process::spawn({.argv = {program.string(), "--drill", cluster.dir().string()},
                                                 .stdin_fd = worker_socket.get(),
                                                 .stdout_fd = log.get(),
                                                 .stderr_fd = log.get(),
                                                 .close_other_fds = true,
                                                 .new_session = true}));
  worker_socket.reset();
  const Status sent = send_all(socket, as_bytes(json_text(request) + "\n"));
  const Result<uint64_t> outcome = sent ? follow_worker(socket) : fail(sent.error());
  socket.reset();
  while (::waitpid(pid, nullptr, 0) < 0 && errno == EINTR) {
  }
  (void)remove_abandoned_drill(
      cluster);  // The worker may have been killed. After an error, the reconciler tries again.
  return outcome;
}

}  // namespace

Status run_drill(state::Cluster& cluster, const TenantId& only_tenant) {
  const Result<state::WorkLock> lock = state::WorkLock::acquire(cluster, kDrillLock, std::chrono::seconds(1));
  if (!lock)
    return fail(ErrorCode::kExists, "another drill is running",
                "'helium status' shows its result when it has ended. 'helium control stop' interrupts it.");
  HELIUM_ASSIGN(const backup::ClusterKey key, backup::load_cluster_key(cluster));
  HELIUM_ASSIGN(backup::DrillRecord record, backup::load_drill_record(cluster));
  backup::DrillRecord advanced = record;  // The branches keep their turn if the drill is interrupted.
  std::vector<backup::DrillTarget> targets = backup::choose_drill_targets(cluster.config, advanced, only_tenant);
  if (targets.empty()) return fail(ErrorCode::kNotFound, "there is no branch to check", "Create a project first.");
  wait_for_state_upload(cluster);
  if (!only_tenant.is_valid()) record.started_at = state::unix_millis();
  HELIUM_TRY(backup::store_record(cluster, record));

  const clients::RecoveryPoint uploads = clients::fetch_recovery_point(cluster);
  uint64_t checked_branches = 0;
  Status outcome;
  for (size_t number = 0; backup::DrillTarget& target : targets) {
    const std::string project = "project " + clients::project_label(cluster.config, target.tenant);
    print_line("Restoring {} ({} of {}) ...", project, ++number, targets.size());
    DrillRequest request{backup::format_cluster_key(key), target};
    for (const auto& [id, point] : uploads.timelines)
      if (id.tenant == target.tenant) request.uploaded_lsns[to_string(id.timeline)] = point.uploaded_lsn.bytes();
    const Result<uint64_t> count = run_worker(cluster, request);
    HELIUM_TRY(state::check_not_interrupted());
    HELIUM_TRY(cluster.refresh());
    checked_branches += count.value_or(0);
    if (!count || *count > 0)
      std::erase_if(record.failed, [&](const backup::DrillTarget& each) { return each.tenant == target.tenant; });
    if (const auto* tenant = std::as_const(cluster.config).find_tenant(target.tenant);
        !count && tenant && !tenant->project.deleted) {
      target.error = project + ": " + count.error().message;
      record.failed.push_back(target);
      record.failed_at = state::unix_millis();
      keep_first_error(outcome, fail(ErrorCode::kCorrupt, "the drill failed for " + target.error,
                                     "See docs/operations/verify-backups.md."));
    }
    HELIUM_TRY(backup::store_record(cluster, record));
  }
  record.default_position = advanced.default_position;
  record.other_position = advanced.other_position;
  // One project of several does not stand for the cluster.
  if (outcome && checked_branches > 0 && (!only_tenant.is_valid() || cluster.config.tenants.size() == 1)) {
    record.succeeded_at = state::unix_millis();
    record.checked_branches = checked_branches;
  }
  HELIUM_TRY(backup::store_record(cluster, record));
  HELIUM_TRY(outcome);
  if (checked_branches == 0)
    return fail(ErrorCode::kNotFound, "the uploaded state has none of the chosen branches", "Try again.");
  print_line("The drill succeeded. It restored and checked {} branch{}.", checked_branches,
             checked_branches == 1 ? "" : "es");
  return {};
}

}  // namespace helium::verification
