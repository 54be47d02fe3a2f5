#include "control/store/cluster.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <set>
#include <thread>

#include "common/auth/node_identity.h"
#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/state/work_lock.h"
#include "control/store/branch_records.h"
#include "control/store/etcd/replica.h"
#include "control/store/state_files.h"
#include "common/base/text/fields.h"
#include "common/state/json_documents.h"

namespace helium::state {
namespace {

// The part of NodeOrders from which a lost kNodeConfigFile is written again.
struct OrderedConfig {
  std::string config;
};
HELIUM_FIELDS(OrderedConfig, config)

namespace fs = std::filesystem;

constexpr auto kLockTimeout = std::chrono::seconds(30);

void assign_ids_and_times(ClusterConfig& config, const TenantScope& scope) {
  const UnixMillis now = unix_millis();
  const auto is_new = [](const TimelineConfig& each) { return each.branch.id.empty() || each.branch.created_at == 0; };
  for (const TenantConfig* shared : tenants_in(config, scope)) {
    if (shared->project.created_at != 0 && std::ranges::none_of(shared->timelines, is_new)) continue;
    TenantConfig& tenant = *config.find_tenant(shared->id);
    if (tenant.project.created_at == 0) tenant.project.created_at = tenant.project.updated_at = now;
    for (TimelineConfig& timeline : tenant.timelines.change_if(is_new)) {
      if (timeline.branch.id.empty()) timeline.branch.id = readable_id("br", to_string(timeline.id));
      if (timeline.branch.created_at == 0) timeline.branch.created_at = timeline.branch.updated_at = now;
    }
  }
}

}  // namespace

Result<Cluster> Cluster::locate() {
  HELIUM_ASSIGN(ClusterDir dir, ClusterDir::locate());
  return Cluster(std::move(dir));
}

Result<Cluster> Cluster::open() {
  HELIUM_ASSIGN(Cluster cluster, locate());
  if (!cluster.exists()) {
    std::string hint = "Create one with 'helium init', or set HELIUM_REPO_DIR to the directory of a cluster.";
    if (const auto packaged = packaged_cluster_dir(); packaged && ::geteuid() != 0)
      hint += fmt::format(" To use this machine's cluster in '{}', run helium with sudo.", packaged->string());
    return fail(ErrorCode::kNotFound, fmt::format("there is no cluster in '{}'", cluster.display_path()), hint);
  }
  HELIUM_TRY(cluster.load());
  return cluster;
}

Result<ClusterLock> Cluster::take_lock() const {
  is_unmodified_ = false;
  HELIUM_ASSIGN(Fd lock, open_file(dir_ / "lock", O_CREAT | O_RDWR));
  std::error_code ignored;
  fs::permissions(dir_, fs::perms::owner_all, ignored);  // The directory holds the cluster's keys.
  const auto deadline = std::chrono::steady_clock::now() + kLockTimeout;
  // Serializes the threads of this process, so that only one of them polls the file lock.
  static std::timed_mutex thread_mutex;
  std::unique_lock thread_lock(thread_mutex, std::chrono::system_clock::now() + kLockTimeout);
  HELIUM_ASSIGN(bool is_locked, try_lock_file(lock, display_path_, std::chrono::seconds(1)));
  if (!is_locked) {
    print_progress("Waiting for another helium command that has locked '{}' ...", display_path_);
    HELIUM_ASSIGN(is_locked, try_lock_file(lock, display_path_, deadline - std::chrono::steady_clock::now()));
  }
  if (is_locked) return ClusterLock{std::move(thread_lock), std::move(lock)};
  return fail(ErrorCode::kTimeout, "timed out waiting for the cluster lock",
              fmt::format("Another helium command has locked '{}'. Wait for it to finish, or stop it.", display_path_));
}

bool Cluster::exists() const {
  if (std::error_code ignored; fs::exists(config_file(), ignored)) return true;
  if (std::error_code ignored; !fs::exists(dir_ / "control.db", ignored)) return false;
  // An interrupted init leaves a control.db without the configuration.
  StateStore store;
  if (!store.open(dir_ / "control.db", false)) return true;  // Loading the cluster reports the error.
  const Result<Document> found = store.find(kFileKind, kConfigFile);
  return found || found.error().code != ErrorCode::kNotFound;
}

Status Cluster::update(const std::function<Status(ClusterConfig&)>& change,
                       const std::function<void(const Status&)>& after_store) {
  return update_within(std::nullopt, change, after_store);
}

Status Cluster::update(const TenantId& tenant, const std::function<Status(ClusterConfig&)>& change,
                       const std::function<void(const Status&)>& after_store) {
  return update_within(std::set{tenant}, change, after_store);
}

Status Cluster::update_within(TenantScope writable, const std::function<Status(ClusterConfig&)>& change,
                              const std::function<void(const Status&)>& after_store) {
  const TenantScope modified = is_unmodified_ ? writable_ : std::nullopt;
  HELIUM_ASSIGN(const ClusterLock lock, take_lock());
  HELIUM_TRY(read(modified, std::move(writable)));
  HELIUM_TRY(change(config));
  const Status stored = store();
  if (after_store) after_store(stored);
  if (stored) writable_.emplace();
  is_store_limited_ = false;
  return stored;
}

Status Cluster::load() { return read(std::nullopt, std::nullopt); }

Status Cluster::load(const TenantId& tenant) { return read(TenantScope(writable_), std::set{tenant}); }

void Cluster::will_change(const TenantId& tenant) {
  if (writable_) writable_->insert(tenant);
}

Status Cluster::refresh() { return read(is_unmodified_ ? writable_ : std::nullopt, std::set<TenantId>()); }

Status Cluster::share_tenants_of(Cluster& source) {
  HELIUM_TRY(source.refresh());
  HELIUM_TRY(open_state(false));
  state_->share_cache_of(*source.state_);
  for (Cluster* each : {this, &source}) {
    each->config.tenants = SharedList(state_->cached_tenants());
    each->writable_.emplace();
    each->is_unmodified_ = true;
  }
  return {};
}

Status Cluster::read_config_file(bool is_first_read) {
  const auto decode = [&](const std::string& text) -> Status {
    if (text == file_text_ && !text.empty()) return {};
    Result<ClusterConfig> decoded = decode_config(text);
    if (!decoded) return fail(std::move(decoded).error().context(fmt::format("read '{}/config.json'", display_path_)));
    file_config_ = std::move(*decoded);
    file_text_ = text;
    return {};
  };
  // A node without the role control has no state. Its empty control.db lets the commands for this machine work.
  if (::access((dir_ / kOrdersFile).c_str(), F_OK) == 0) {
    HELIUM_TRY(open_state(true));
    if (decode(read_text_file(dir_ / kNodeConfigFile).value_or(""))) return {};
    HELIUM_ASSIGN(const std::string orders, read_text_file(dir_ / kOrdersFile));
    HELIUM_ASSIGN(const OrderedConfig ordered, decode_document<OrderedConfig>(kOrdersFile, orders));
    HELIUM_TRY(decode(ordered.config));
    return write_durable(dir_ / kNodeConfigFile, as_bytes(ordered.config));
  }
  if (is_first_read && !(ignores_invalid_edits && ::access((dir_ / "control.db").c_str(), F_OK) == 0)) {
    // Decode the file before control.db is opened, so that a directory in another format is left untouched.
    const Status decoded = decode(read_text_file(config_file()).value_or(""));
    if (!decoded && decoded.error().code == ErrorCode::kUnsupportedVersion) return decoded;
  }
  HELIUM_TRY(open_state(false));
  // Only a first read writes a missing file. A daemon would otherwise keep its directory from being removed.
  StateFiles files(dir_, *state_);
  HELIUM_ASSIGN(const std::string text, files.load(kConfigFile, is_first_read ? IfMissing::kWrite : IfMissing::kSkip));
  if (!files.config_edit() && is_first_read && !ignores_invalid_edits) {
    const Error& error = files.config_edit().error();
    return fail(error.code, fmt::format("'{}/config.json' is invalid: {}", display_path_, error.message),
                "Correct the file. To get the previous one back, delete it and run 'helium config get'. "
                "Running daemons ignore this edit.");
  }
  // The next read repeats a write that fails.
  if (text != published_text_ && files.publish_config()) published_text_ = text;
  return decode(text);
}

Status Cluster::read(const TenantScope& modified, TenantScope writable) {
  const bool is_first_read = state_ == nullptr;
  writable_.reset();
  is_store_limited_ = false;
  HELIUM_TRY(read_config_file(is_first_read));
  staged_.clear();
  // Reuse the list, so that reloading rarely allocates.
  SharedList<TenantConfig> tenants_buffer = std::move(config.tenants);
  config = file_config_;
  config.tenants = std::move(tenants_buffer);
  HELIUM_TRY(identify_own_node());
  HELIUM_TRY(state_->load(config, modified));
  for (const uint64_t id : state_->used_pageservers()) HELIUM_TRY(config.find_pageserver(id));
  set_own_cluster(identity());  // From now on, this process includes the cluster's identity in its requests to daemons.
  if (config.auth && ::access(credentials_file(*this, auth::kControlCredentialsName).c_str(), F_OK) != 0)
    (void)load_file(*this, kKeyringFile);  // The keys may have been deleted too.
  authenticate_process(*this);
  writable_ = std::move(writable);
  is_store_limited_ = writable_ && !writable_->empty();
  is_unmodified_ = true;
  return {};
}

Status Cluster::open_state(bool may_create) {
  if (state_ && state_->can_write()) return {};
  auto opened = std::make_unique<StateStore>();
  HELIUM_TRY(opened->open(dir_ / "control.db", may_create));
  state_ = std::move(opened);
  return {};
}

// Commits the tenants and the configuration together, and then writes config.json.
Status Cluster::store() {
  hit_cli_failpoint();
  if (!config.runs_role(NodeRole::kControl))
    return fail(ErrorCode::kInvalid, "this node has no control role, so it cannot change the cluster",
                "Run the command on a control node.");
  const bool is_new = !state_;
  if (is_new) {  // There may be leftovers of an interrupted init.
    ClusterConfig left;
    HELIUM_TRY(open_state(true));
    HELIUM_TRY(state_->load(left));
    if (!left.tenants.empty())
      return fail(ErrorCode::kExists, "control.db has tenants, but config.json is missing",
                  fmt::format("Restore '{}/config.json' from a backup.", display_path_));
  }
  // A promise to modify only some tenants ends when the lock is taken again.
  const TenantScope scope = is_store_limited_ && is_unmodified_ ? writable_ : std::nullopt;
  assign_ids_and_times(config, scope);
  const auto commit = [&](std::optional<Document> config_document) -> Status {
    if (config_document) staged_.push_back(std::move(*config_document));
    const auto derive = [&](const StateChanges& planned) {
      return documents_for_changes != nullptr ? documents_for_changes(*this, planned) : std::vector<Document>();
    };
    HELIUM_ASSIGN(const StateChanges changes, state_->store(config, std::exchange(staged_, {}), scope, derive));
    update_branch_records(dir_, changes);
    if (on_change != nullptr) on_change(*this, changes);
    return {};
  };
  if (encode_config(config) != file_text_) {
    config.revision = std::max(config.revision, file_config_.revision + 1);
    const std::string text = encode_config(config);
    HELIUM_TRY(StateFiles(dir_, *state_).store(kConfigFile, text, commit));
    HELIUM_TRY(StateFiles(dir_, *state_).publish_config());
    HELIUM_ASSIGN(file_config_, decode_config(text));
    file_text_ = text;
  } else {
    HELIUM_TRY(commit(std::nullopt));
  }
  if (is_new) HELIUM_TRY(sync_state_files(*this));
  hit_cli_failpoint();
  return {};
}

Result<std::string> load_file(const Cluster& cluster, const std::string& path) {
  return StateFiles(cluster.dir(), cluster.state()).load(path);
}

Status store_file(const Cluster& cluster, const std::string& path, const std::string& content) {
  return StateFiles(cluster.dir(), cluster.state()).store(path, content);
}

Status sync_state_files(const Cluster& cluster) {
  // The order of the set puts the CA's certificate before its key.
  std::set<std::string> paths{kCaCertificateFile, kCaKeyFile};
  paths.insert("proxy/secret");  // All proxies must give a role that does not exist the same salt.
  HELIUM_ASSIGN(const std::vector<Document> documents, cluster.state().list_all(kFileKind));
  for (const Document& document : documents) paths.insert(document.id);
  paths.erase(kConfigFile);  // Each load of the cluster does this file.
  std::error_code error;
  for (std::filesystem::directory_iterator entry(cluster.dir() / "keys", error), end; !error && entry != end;
       entry.increment(error)) {
    const std::string name = entry->path().filename();
    if (std::error_code ignored; entry->is_regular_file(ignored) && !name.ends_with(".tmp") &&
                                 !name.starts_with("cluster") && name != auth::kNodeIdentityFile &&
                                 name != auth::kNextNodeIdentityFile)
      paths.insert("keys/" + name);
  }
  const auto exists = [&](const std::string& path) { return ::access((cluster.dir() / path).c_str(), F_OK) == 0; };
  for (const std::string& path : paths) {
    // Deleting only the certificate is how an operator makes the proxy create a new CA.
    if (path == kCaCertificateFile && exists(kCaKeyFile) && !exists(path) && !etcd::is_replica(cluster.dir())) continue;
    HELIUM_ASSIGN(const std::optional<std::string> content, unless_missing(load_file(cluster, path)));
    // load() ignores a failed write. Repeat it to get the error, because a daemon would replace the missing file.
    if (content && !exists(path)) HELIUM_TRY(store_file(cluster, path, *content));
  }
  return {};
}

Result<auth::Keyring> open_keys(const Cluster& cluster) {
  // An error here is reported below, because the file is then missing or damaged.
  if (cluster.has_state()) (void)load_file(cluster, kKeyringFile);
  Result<auth::Keyring> keys = read_keys(cluster);
  // The keyring may outlive `cluster`, so it opens control.db itself.
  if (keys && cluster.has_state()) {
    keys->write_keyring = [dir = cluster.dir()](const std::string& text) -> Status {
      StateStore store;
      HELIUM_TRY(store.open(dir / "control.db", false));
      return StateFiles(dir, store).store(kKeyringFile, text);
    };
  }
  return keys;
}

}  // namespace helium::state
