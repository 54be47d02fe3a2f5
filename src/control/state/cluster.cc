#include "control/state/cluster.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <thread>

#include "control/state/branch_records.h"
#include "common/base/failpoint.h"
#include "control/state/keys.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"

namespace helium::state {
namespace {

namespace fs = std::filesystem;

constexpr auto kLockTimeout = std::chrono::seconds(30);

void assign_ids_and_times(ClusterConfig& config) {
  const UnixMillis now = unix_millis();
  for (TenantConfig& tenant : config.tenants) {
    if (tenant.project.created_at == 0) tenant.project.created_at = tenant.project.updated_at = now;
    for (TimelineConfig& timeline : tenant.timelines) {
      if (timeline.branch.id.empty()) timeline.branch.id = readable_id("br", to_string(timeline.id));
      if (timeline.branch.created_at == 0) timeline.branch.created_at = timeline.branch.updated_at = now;
    }
  }
}

// Merges the tenants from an old-format config.json, which stay valid until the next store() moves them to control.db.
// If that move was interrupted, control.db is newer and takes precedence.
void import_tenants(const ClusterConfig& file_config, ClusterConfig& config) {
  if (config.tenants.empty() && config.deletions.empty()) {
    config.default_tenant = file_config.default_tenant;
    config.deletions = file_config.deletions;
  }
  for (const TenantConfig& tenant : file_config.tenants) {
    if (config.find_tenant(tenant.id) == nullptr) config.tenants.push_back(tenant);
  }
  assign_ids_and_times(config);
}

}  // namespace

Result<Cluster> Cluster::locate() {
  const char* chosen = std::getenv("HELIUM_REPO_DIR");
  std::string display_path = chosen != nullptr && *chosen != '\0' ? chosen : ".helium";
  std::error_code error;
  fs::path dir = fs::absolute(display_path, error).lexically_normal();
  if (error) return fail(ErrorCode::kIo, fmt::format("could not resolve path '{}': {}", display_path, error.message()));
  if (!dir.has_filename()) dir = dir.parent_path();  // Strip a trailing slash.
  if (::access((dir / "config.json").c_str(), F_OK) != 0 && errno == EACCES)
    return fail(ErrorCode::kInvalid, fmt::format("'{}' belongs to another user", display_path),
                "Run helium as its owner, for example with sudo.");
  return Cluster(std::move(dir), std::move(display_path));
}

Result<Cluster> Cluster::open() {
  HELIUM_ASSIGN(Cluster cluster, locate());
  if (!cluster.exists()) {
    return fail(ErrorCode::kNotFound, fmt::format("there is no cluster in '{}'", cluster.display_path()),
                "Create one with 'helium init', or set HELIUM_REPO_DIR to the directory of a cluster.");
  }
  HELIUM_TRY(cluster.load());
  return cluster;
}

Result<ClusterLock> Cluster::take_lock() const {
  is_unmodified_ = false;
  HELIUM_ASSIGN(Fd lock, open_file(dir_ / "lock", O_CREAT | O_RDWR));
  std::error_code ignored;
  fs::permissions(dir_, fs::perms::owner_all, ignored);  // Earlier releases left it open to all users.
  const auto begin = std::chrono::steady_clock::now();
  const auto deadline = begin + kLockTimeout;
  bool printed_notice = false;
  // Serializes the threads of this process, so that only one of them polls the file lock.
  static std::timed_mutex thread_mutex;
  std::unique_lock thread_lock(thread_mutex, std::chrono::system_clock::now() + kLockTimeout);
  while (flock(lock.get(), LOCK_EX | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK && errno != EINTR) return fail_errno(fmt::format("lock '{}'", display_path_), errno);
    if (std::chrono::steady_clock::now() >= deadline) {
      return fail(
          ErrorCode::kTimeout, "timed out waiting for the cluster lock",
          fmt::format("Another helium command has locked '{}'. Wait for it to finish, or stop it.", display_path_));
    }
    if (!printed_notice && std::chrono::steady_clock::now() >= begin + std::chrono::seconds(1)) {
      print_progress("Waiting for another helium command that has locked '{}' ...", display_path_);
      printed_notice = true;
    }
    std::this_thread::sleep_for(std::chrono::microseconds(printed_notice ? 5000 : 500));
  }
  return ClusterLock{std::move(thread_lock), std::move(lock)};
}

Status Cluster::update(const std::function<Status(ClusterConfig&)>& change,
                       const std::function<void(const Status&)>& after_store) {
  const bool was_unmodified = is_unmodified_;
  HELIUM_ASSIGN(const ClusterLock lock, take_lock());
  HELIUM_TRY(read(was_unmodified));
  HELIUM_TRY(change(config));
  const Status stored = store();
  if (after_store) after_store(stored);
  is_unmodified_ = stored.has_value();
  return stored;
}

Status Cluster::load() { return read(false); }

Status Cluster::refresh() {
  HELIUM_TRY(read(is_unmodified_));
  is_unmodified_ = true;
  return {};
}

Status Cluster::read(bool was_unmodified) {
  // is_as_stored is true if the tenants in `config` equal what was last read from or written to control.db, so that
  // only changes need to be loaded. That is not the case with an old-format config.json, whose tenants are in `config`
  // but not yet in control.db.
  const bool is_as_stored = was_unmodified && !has_legacy_format();
  is_unmodified_ = false;
  HELIUM_ASSIGN(const std::string text, read_text_file(config_file()));
  if (text != file_text_ || text.empty()) {
    Result<ClusterConfig> decoded = decode_config(text);
    if (!decoded) return fail(std::move(decoded).error().context(fmt::format("read '{}/config.json'", display_path_)));
    file_config_ = std::move(*decoded);
    file_text_ = text;
  }
  HELIUM_TRY(open_state(has_legacy_format()));
  staged_.clear();
  // Reuse the vector, so that reloading rarely allocates.
  std::vector<TenantConfig> tenants_buffer = std::move(config.tenants);
  config = file_config_;
  config.tenants = std::move(tenants_buffer);
  HELIUM_TRY(state_->load(config, is_as_stored));
  if (has_legacy_format()) import_tenants(file_config_, config);
  for (const TenantConfig& tenant : config.tenants) {
    for (const uint64_t id : {tenant.pageserver, tenant.moving_to.value_or(tenant.pageserver)})
      HELIUM_TRY(config.find_pageserver(id));
  }
  set_own_cluster(identity());  // From now on, this process includes the cluster's identity in its requests to daemons.
  authenticate_as_control(*this);
  return {};
}

Status Cluster::ensure_id() {
  if (!config.cluster_id.empty()) return {};
  config.cluster_id = new_cluster_id();
  set_own_cluster(identity());
  return store();
}

Status Cluster::open_state(bool may_create) {
  if (state_ && state_->can_write()) return {};
  auto opened = std::make_unique<StateStore>();
  HELIUM_TRY(opened->open(dir_ / "control.db", may_create));
  state_ = std::move(opened);
  return {};
}

// Writes control.db before config.json. This order ensures that a crash between the two writes neither leaves a tenant
// that refers to a removed pageserver, nor loses a tenant that is being moved out of an old-format config.json.
Status Cluster::store() {
  hit_cli_failpoint();
  if (!state_) {  // This is a new cluster, possibly with leftovers of an interrupted init.
    ClusterConfig left;
    HELIUM_TRY(open_state(true));
    HELIUM_TRY(state_->load(left));
    if (!left.tenants.empty())
      return fail(ErrorCode::kExists, "control.db has tenants, but config.json is missing",
                  fmt::format("Restore '{}/config.json' from a backup.", display_path_));
  }
  assign_ids_and_times(config);
  HELIUM_ASSIGN(const StateChanges changes, state_->store(config, std::exchange(staged_, {})));
  update_branch_records(*this, changes);
  if (on_change != nullptr) on_change(*this, changes);
  if (const std::string text = encode_config(config); text != file_text_) {
    HELIUM_TRY(write_durable(config_file(), as_bytes(text)));
    HELIUM_ASSIGN(file_config_, decode_config(text));
    file_text_ = text;
  }
  hit_cli_failpoint();
  return {};
}

process::DaemonFiles Cluster::pageserver_files(uint64_t id) const {
  const fs::path dir = dir_ / fmt::format("pageserver_{}", id);
  return {dir, dir / "pageserver.pid", dir / "pageserver.log"};
}

process::DaemonFiles Cluster::safekeeper_files(uint64_t id) const {
  const fs::path dir = dir_ / "safekeepers" / fmt::format("sk{}", id);
  return {dir, dir / "safekeeper.pid", dir / "safekeeper.log"};
}

process::DaemonFiles Cluster::broker_files() const {
  return {dir_, dir_ / "storage_broker.pid", dir_ / "storage_broker.log"};
}

process::DaemonFiles Cluster::endpoint_files(const std::string& name) const {
  const fs::path dir = endpoints_dir() / name;
  return {dir, dir / "compute_ctl.pid", dir / "compute.log"};
}

Result<fs::path> sibling_program(std::string_view name) {
  std::error_code error;
  const fs::path self = fs::read_symlink("/proc/self/exe", error);
  if (error) return fail(ErrorCode::kIo, fmt::format("could not find the path of this program: {}", error.message()));
  fs::path program = self.parent_path() / name;
  if (!fs::exists(program, error)) {
    return fail(ErrorCode::kNotFound, fmt::format("the program '{}' is missing", name),
                fmt::format("It must be in the same directory as '{}'. Build it with 'cmake --build --preset "
                            "release'.",
                            self.string()));
  }
  return program;
}

Status exec_sibling_program(std::string_view name, std::vector<std::string> arguments) {
  HELIUM_ASSIGN(const std::filesystem::path program, sibling_program(name));
  arguments.insert(arguments.begin(), program.string());
  std::vector<char*> argv;
  for (std::string& argument : arguments) argv.push_back(argument.data());
  argv.push_back(nullptr);
  std::fflush(nullptr);
  ::execv(argv[0], argv.data());
  return fail_errno(fmt::format("run '{}'", program.string()), errno);
}

}  // namespace helium::state
