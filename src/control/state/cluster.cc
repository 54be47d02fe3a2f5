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

namespace helium::cluster {
namespace {

namespace fs = std::filesystem;

constexpr auto kLockTimeout = std::chrono::seconds(30);

void give_ids_and_times(ClusterConfig& config) {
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
void import_tenants(const ClusterConfig& in_file, ClusterConfig& config) {
  if (config.tenants.empty() && config.deletions.empty()) {
    config.default_tenant = in_file.default_tenant;
    config.deletions = in_file.deletions;
  }
  for (const TenantConfig& tenant : in_file.tenants) {
    if (config.find_tenant(tenant.id) == nullptr) config.tenants.push_back(tenant);
  }
  give_ids_and_times(config);
}

}  // namespace

Result<Cluster> Cluster::at_default_place() {
  const char* chosen = std::getenv("HELIUM_REPO_DIR");
  std::string shown = chosen != nullptr && *chosen != '\0' ? chosen : ".helium";
  std::error_code error;
  fs::path folder = fs::absolute(shown, error).lexically_normal();
  if (error) return fail(ErrorCode::kIo, fmt::format("could not resolve path '{}': {}", shown, error.message()));
  if (!folder.has_filename()) folder = folder.parent_path();  // Strip a trailing slash.
  if (::access((folder / "config.json").c_str(), F_OK) != 0 && errno == EACCES)
    return fail(ErrorCode::kInvalid,
                fmt::format("'{}' belongs to another user", shown),
                "Run helium as its owner, for example with sudo.");
  return Cluster(std::move(folder), std::move(shown));
}

Result<Cluster> Cluster::open() {
  HELIUM_ASSIGN(Cluster cluster, at_default_place());
  if (!cluster.exists()) {
    return fail(ErrorCode::kNotFound,
                fmt::format("there is no cluster in '{}'", cluster.shown()),
                "Create one with 'helium init', or set HELIUM_REPO_DIR to the directory of a cluster.");
  }
  HELIUM_TRY(cluster.load());
  return cluster;
}

Result<ClusterLock> Cluster::take_lock() const {
  is_untouched_ = false;
  HELIUM_ASSIGN(Fd lock, open_file(folder_ / "lock", O_CREAT | O_RDWR));
  std::error_code ignored;
  fs::permissions(folder_, fs::perms::owner_all, ignored);  // Earlier releases left it open to all users.
  const auto begin = std::chrono::steady_clock::now();
  const auto deadline = begin + kLockTimeout;
  bool said = false;
  // Serializes the threads of this process, so that only one of them polls the file lock.
  static std::timed_mutex threads;
  std::unique_lock turn(threads, std::chrono::system_clock::now() + kLockTimeout);
  while (flock(lock.get(), LOCK_EX | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK && errno != EINTR) return fail_errno(fmt::format("lock '{}'", shown_), errno);
    if (std::chrono::steady_clock::now() >= deadline) {
      return fail(ErrorCode::kTimeout,
                  "timed out waiting for the cluster lock",
                  fmt::format("Another helium command has locked '{}'. Wait for it to finish, or stop it.", shown_));
    }
    if (!said && std::chrono::steady_clock::now() >= begin + std::chrono::seconds(1)) {
      tell("Waiting for another helium command that has locked '{}' ...", shown_);
      said = true;
    }
    std::this_thread::sleep_for(std::chrono::microseconds(said ? 5000 : 500));
  }
  return ClusterLock{std::move(turn), std::move(lock)};
}

Status Cluster::update(const std::function<Status(ClusterConfig&)>& change, const std::function<void(const Status&)>& then) {
  const bool was_untouched = is_untouched_;
  HELIUM_ASSIGN(const ClusterLock lock, take_lock());
  HELIUM_TRY(read(was_untouched));
  HELIUM_TRY(change(config));
  const Status stored = store();
  if (then) then(stored);
  is_untouched_ = stored.has_value();
  return stored;
}

Status Cluster::load() { return read(false); }

Status Cluster::refresh() {
  HELIUM_TRY(read(is_untouched_));
  is_untouched_ = true;
  return {};
}

Status Cluster::read(bool was_untouched) {
  // With the earlier format, `config` also holds tenants that state_ does not have.
  const bool is_as_stored = was_untouched && !has_earlier_format();
  is_untouched_ = false;
  HELIUM_ASSIGN(const std::string text, read_text_file(config_file()));
  if (text != file_text_ || text.empty()) {
    Result<ClusterConfig> decoded = decode_config(text);
    if (!decoded) return fail(std::move(decoded).error().context(fmt::format("read '{}/config.json'", shown_)));
    in_file_ = std::move(*decoded);
    file_text_ = text;
  }
  HELIUM_TRY(open_state(has_earlier_format()));
  staged_.clear();
  std::vector<TenantConfig> room = std::move(config.tenants);  // Reuse the vector, so that reloading rarely allocates.
  config = in_file_;
  config.tenants = std::move(room);
  HELIUM_TRY(state_->load(config, is_as_stored));
  if (has_earlier_format()) import_tenants(in_file_, config);
  for (const TenantConfig& tenant : config.tenants) {
    for (const uint64_t id : {tenant.pageserver, tenant.moving_to.value_or(tenant.pageserver)})
      HELIUM_TRY(config.find_pageserver(id));
  }
  set_own_cluster(identity());  // From now on, this process's requests name the cluster.
  become_control(*this);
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
  HELIUM_TRY(opened->open(folder_ / "control.db", may_create));
  state_ = std::move(opened);
  return {};
}

// Writes control.db before config.json. After a crash in between, no tenant refers to a removed pageserver, and no
// tenant from an old-format config.json is lost.
Status Cluster::store() {
  may_die_here();
  if (!state_) {  // This is a new cluster, possibly with leftovers of an interrupted init.
    ClusterConfig left;
    HELIUM_TRY(open_state(true));
    HELIUM_TRY(state_->load(left));
    if (!left.tenants.empty())
      return fail(ErrorCode::kExists,
                  "control.db has tenants, but config.json is missing",
                  fmt::format("Restore '{}/config.json' from a backup.", shown_));
  }
  give_ids_and_times(config);
  HELIUM_ASSIGN(const StateChanges changes, state_->store(config, std::exchange(staged_, {})));
  update_branch_records(*this, changes);
  if (on_change != nullptr) on_change(*this, changes);
  if (const std::string text = encode_config(config); text != file_text_) {
    HELIUM_TRY(write_durable(config_file(), as_bytes(text)));
    HELIUM_ASSIGN(in_file_, decode_config(text));
    file_text_ = text;
  }
  may_die_here();
  return {};
}

DaemonFiles Cluster::pageserver_files(uint64_t id) const {
  const fs::path folder = folder_ / fmt::format("pageserver_{}", id);
  return {folder, folder / "pageserver.pid", folder / "pageserver.log"};
}

DaemonFiles Cluster::safekeeper_files(uint64_t id) const {
  const fs::path folder = folder_ / "safekeepers" / fmt::format("sk{}", id);
  return {folder, folder / "safekeeper.pid", folder / "safekeeper.log"};
}

DaemonFiles Cluster::broker_files() const {
  return {folder_, folder_ / "storage_broker.pid", folder_ / "storage_broker.log"};
}

DaemonFiles Cluster::endpoint_files(const std::string& name) const {
  const fs::path folder = endpoints_folder() / name;
  return {folder, folder / "compute_ctl.pid", folder / "compute.log"};
}

Result<fs::path> sibling_program(std::string_view name) {
  std::error_code error;
  const fs::path self = fs::read_symlink("/proc/self/exe", error);
  if (error) return fail(ErrorCode::kIo, fmt::format("could not find the path of this program: {}", error.message()));
  fs::path program = self.parent_path() / name;
  if (!fs::exists(program, error)) {
    return fail(ErrorCode::kNotFound,
                fmt::format("the program '{}' is missing", name),
                fmt::format("It must be in the same directory as '{}'. Build it with 'cmake --build --preset "
                            "release'.", self.string()));
  }
  return program;
}

Status become_sibling(std::string_view name, std::vector<std::string> arguments) {
  HELIUM_ASSIGN(const std::filesystem::path program, sibling_program(name));
  arguments.insert(arguments.begin(), program.string());
  std::vector<char*> argv;
  for (std::string& argument : arguments) argv.push_back(argument.data());
  argv.push_back(nullptr);
  std::fflush(nullptr);
  ::execv(argv[0], argv.data());
  return fail_errno(fmt::format("run '{}'", program.string()), errno);
}

}  // namespace helium::cluster
