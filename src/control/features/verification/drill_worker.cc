#include "control/features/verification/drill_worker.h"

#include <poll.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <csignal>
#include <iostream>
#include "common/base/daemon.h"
#include "common/io/durable_file.h"
#include "common/io/process_tree.h"
#include "common/object_store/open_store.h"
#include "common/object_store/read_only_store.h"
#include "common/state/json_documents.h"
#include "common/state/postgres_builds.h"
#include "common/state/work_lock.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/registration.h"
#include "control/features/verification/amcheck.h"
#include "control/features/verification/scratch_config.h"
#include "control/restore/backup_check.h"
#include "control/restore/cluster_restore.h"
#include "control/store/endpoint_records.h"
#include "control/store/state_files.h"
#include "node/daemons/daemons.h"
#include "node/daemons/disk_reserve.h"
#include "node/endpoints/isolation.h"
#include "node/endpoints/local_limits.h"
#include "common/object_store/stored_wal_reader.h"

namespace helium::verification {
namespace {

namespace fs = std::filesystem;

constexpr const char* kScratchLock = "the directory of the drill";

fs::path scratch_dir(const state::ClusterDir& live) { return live.dir() / "drill"; }

// The texts come partly from a tenant's server, and end up on the operator's terminal and in the state.
void send_to_leader(DrillMessage message) {
  static const Fd* const socket = new Fd(STDIN_FILENO);
  for (std::string* text : {&message.progress, &message.error}) {
    text->resize(std::min<size_t>(text->find_last_not_of('\n') + 1, 1000));
    std::ranges::replace_if(*text, [](unsigned char each) { return each < ' ' || each == 0x7F; }, ' ');
  }
  (void)send_all(*socket, as_bytes(json_text(message) + "\n"));
}

// It avoids the ports that a stopped daemon or endpoint of the live cluster may need.
Result<ScratchPorts> choose_scratch_ports(const state::ClusterConfig& live) {
  constexpr int kEndpointPorts = 4000;
  ScratchPorts ports;
  std::vector<Fd> listeners;
  for (size_t count = 0; count < ports.size();) {
    HELIUM_ASSIGN(listeners.emplace_back(), tcp_listen({"127.0.0.1", 0}));
    const uint16_t port = local_port(listeners.back());
    if (!state::port_owner(live, port) && (port < live.endpoint_port || port > live.endpoint_port + kEndpointPorts))
      ports[count++] = port;
  }
  return ports;
}

Status find_lost_wal(ObjectStore& store, const state::ClusterConfig& uploaded, const DrillRequest& request,
                     restore::BackupCheck& check) {
  for (const auto& [id, found] : check.timelines) {
    const state::TimelineConfig* const timeline = uploaded.find_timeline(id);
    const auto expected = request.uploaded_lsns.find(to_string(id.timeline));
    if (timeline == nullptr || timeline->creation || !timeline->branch.is_listed() || timeline->branch.is_purging ||
        expected == request.uploaded_lsns.end())
      continue;
    HELIUM_ASSIGN(const auto reader, StoredWalReader::open(store, id, found.end_lsn));
    const Lsn stored_lsn = reader.unfinished_upload_from(found.end_lsn).value_or(reader.stored_lsn());
    if (std::max(stored_lsn, found.end_lsn) < Lsn(expected->second))
      check.problems.push_back(fmt::format("the store has lost the newest WAL of branch '{}'", timeline->branch_name));
  }
  return {};
}

// Fills a new store with the backup of a cluster that has only this tenant. No other part of a drill opens the live
// store.
Status copy_project_backup(const state::ClusterDir& live, const backup::ClusterKey& key, const DrillRequest& request,
                           const StoreLocation& target) {
  const TenantId& id = request.target.tenant;
  const StoreLocation location = live.object_store().value();
  HELIUM_ASSIGN(const auto store, open_read_only_store(location));
  const auto download = [&](state::StateStore& documents) -> Result<state::ClusterConfig> {
    HELIUM_ASSIGN(const backup::DownloadedState downloaded, backup::download_state(*store, key));
    return restore::load_downloaded_state(downloaded, documents);
  };
  state::StateStore documents, later_documents;
  HELIUM_ASSIGN(state::ClusterConfig uploaded, download(documents));
  if (uploaded.find_tenant(id) == nullptr)
    return fail(ErrorCode::kNotFound, "the uploaded state does not have the project");
  HELIUM_TRY(restore::check_markers(*store, key.cluster_id, uploaded));
  // Twice the reserve stays free, so that the copy does not make the live cluster refuse writes.
  HELIUM_ASSIGN(const nlohmann::json timelines,
                restore::read_tenant_backup(
                    id, location, *store, restore::CheckDepth::kContent,
                    {"--check-drops-root", "--check-copy-to=" + target.text,
                     fmt::format("--disk-reserve-bytes={}", 2 * node::disk_reserve_at(live, live.dir()))}));
  HELIUM_ASSIGN(const state::ClusterConfig later, download(later_documents));
  restore::mark_later_purges(*uploaded.find_tenant(id), later);
  restore::BackupCheck check;
  HELIUM_TRY(restore::add_tenant_backup(uploaded, id, timelines, check));
  if (check.problems.empty()) HELIUM_TRY(find_lost_wal(*store, uploaded, request, check));
  if (!check.problems.empty())
    return fail(ErrorCode::kCorrupt, "the backup is incomplete or damaged: " + check.problems.front());

  HELIUM_ASSIGN(const ScratchPorts ports, choose_scratch_ports(live.config));
  const state::ClusterConfig config = scratch_config(uploaded, id, ports);
  std::vector<state::Document> writes{state::file_document(state::kConfigFile, state::encode_config(config))};
  for (const char* kind : {state::kEndpointKind, control::kAssignmentKind}) {
    HELIUM_ASSIGN(const std::vector<state::Document> unwanted, documents.list_all(kind));
    for (const state::Document& each : unwanted) writes.push_back({kind, each.id});
  }
  HELIUM_TRY(documents.put(writes));
  HELIUM_TRY(documents.store(config, {}));
  HELIUM_ASSIGN(const auto copy, open_store(target));
  HELIUM_TRY(backup::StateWriter().upload(*copy, key, 1, documents.records(), state::unix_millis()));
  return {};
}

Status check_restored_branch(state::Cluster& cluster, const state::Endpoint& endpoint) {
  HELIUM_TRY(control::store_endpoint(cluster, endpoint, cluster.identity()));
  HELIUM_TRY(control::start_one_endpoint(cluster, endpoint.name, control::IfBranchInUse::kRefuse));
  HELIUM_TRY(run_amcheck(cluster, endpoint, [&](const std::string& line) {
    send_to_leader({fmt::format("branch '{}', {}", endpoint.branch_name, line)});
  }));
  HELIUM_TRY(control::stop_compute(cluster, endpoint.name, node::StopMode::kImmediate));
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, endpoint.timeline));
  return control::destroy_endpoint(cluster, endpoint);
}

// Returns the number of branches that it has checked.
Result<uint64_t> restore_and_check(const state::ClusterDir& live, const DrillRequest& request) {
  const TenantId& id = request.target.tenant;
  restore::RestoreOptions options{
      .machine = {{(scratch_dir(live) / "object_store").string(), {}}}, .accepts_loss = true, .encryption = "off"};
  HELIUM_ASSIGN(options.key, backup::parse_cluster_key(request.cluster_key));
  HELIUM_TRY(make_dirs(scratch_dir(live)));
  HELIUM_TRY(copy_project_backup(live, options.key, request, options.machine.store));
  send_to_leader({"its objects are intact"});
  HELIUM_TRY(restore::restore_cluster(options));

  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  // Another build of PostgreSQL could have other collations. Without records, the search path applies.
  std::error_code ignored;
  fs::copy(state::postgres_records_dir(live), state::postgres_records_dir(cluster),
           fs::copy_options::recursive | fs::copy_options::overwrite_existing, ignored);
  HELIUM_TRY(make_dirs(cluster.endpoints_dir()));
  HELIUM_TRY(node::start_daemons(node::storage_daemons(cluster)));
  const state::TenantConfig tenant = *cluster.config.find_tenant(id);
  uint64_t count = 0;
  for (const state::TimelineConfig& timeline : tenant.timelines) {
    const state::Branch& branch = timeline.branch;
    if (timeline.creation || !branch.is_listed() || branch.is_purging ||
        std::ranges::count(request.target.branch_ids, branch.id) == 0)
      continue;
    if (Status checked = check_restored_branch(cluster, scratch_endpoint(id, timeline)); !checked)
      return fail(std::move(checked).error().context(fmt::format("branch '{}'", timeline.branch_name)));
    ++count;
  }
  return count;
}

// Unlike a kill, an immediate stop releases shared memory and the disk of a sandbox.
void stop_scratch_endpoints(const state::ClusterDir& live) {
  std::error_code error;
  for (fs::directory_iterator entry(scratch_dir(live) / "endpoints", error), end; !error && entry != end;
       entry.increment(error)) {
    const fs::path pid_file = entry->path() / "compute_ctl.pid";
    if (process::signal_daemon(pid_file, SIGINT)) process::wait_until_stopped(pid_file, std::chrono::seconds(10));
    node::unmount_sandbox(entry->path());
  }
}

// Does the work in a child, so that this process can clean up however the child or the leader ends.
Status supervise_drill() {
  std::string line;
  std::getline(std::cin, line);
  HELIUM_ASSIGN(const DrillRequest request, decode_document<DrillRequest>("drill request", line));
  HELIUM_ASSIGN(const state::ClusterDir live, state::ClusterDir::open());
  HELIUM_ASSIGN(const state::WorkLock lock, state::WorkLock::acquire(live, kScratchLock));
  HELIUM_TRY(remove_abandoned_drill(live));
  ::setenv("HELIUM_REPO_DIR", scratch_dir(live).c_str(), 1);
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
  const pid_t child = ::fork();
  if (child < 0) return fail_errno("could not start a process", errno);
  if (child == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    const Result<uint64_t> count = restore_and_check(live, request);
    send_to_leader(count ? DrillMessage{.checked_branches = *count}
                         : DrillMessage{.error = count.error().description()});
    std::_Exit(0);
  }
  for (pollfd leader{STDIN_FILENO, POLLIN, 0}; !process::has_exited(child);) {
    if (wait_for_stop(Timeout(100)) != 0 || ::poll(&leader, 1, 0) > 0) ::kill(child, SIGKILL);
  }
  stop_scratch_endpoints(live);
  kill_descendants(::getpid(), std::chrono::seconds(30));
  while (::waitpid(-1, nullptr, WNOHANG) > 0) {
  }
  if (const auto scratch = state::ClusterDir::open()) node::update_limits(*scratch, {});  // Removes its cgroups.
  return remove_abandoned_drill(live);
}

}  // namespace

int run_drill_worker() {
  const Status supervised = supervise_drill();
  if (!supervised) send_to_leader({.error = supervised.error().description()});
  return supervised ? 0 : 1;
}

Status remove_abandoned_drill(const state::ClusterDir& live) {
  std::error_code error;
  if (!fs::exists(scratch_dir(live), error)) return {};
  const Result<state::WorkLock> lock = state::WorkLock::acquire(live, kScratchLock, Timeout(0));
  if (!lock) return {};
  stop_scratch_endpoints(live);
  fs::remove_all(scratch_dir(live), error);
  return error ? fail_errno(fmt::format("could not remove '{}'", scratch_dir(live).string()), error.value()) : Status();
}

}  // namespace helium::verification
