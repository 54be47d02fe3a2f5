#include "common/state/cluster_dir.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>
#include "common/auth/credentials.h"
#include "common/auth/identity.h"
#include "common/auth/node_identity.h"
#include "common/io/durable_file.h"
#include "common/state/release.h"

namespace helium::state {
namespace {

namespace fs = std::filesystem;

Result<std::string> choose_cluster_dir() {
  if (const char* chosen = std::getenv("HELIUM_REPO_DIR"); chosen != nullptr && *chosen != '\0') return chosen;
  const std::optional<fs::path> packaged = packaged_cluster_dir();
  if (::geteuid() != 0 || !packaged) return ".helium";
  struct stat status{};
  if (::lstat(".helium", &status) != 0) return packaged->string();
  if (status.st_uid == 0) return ".helium";
  // Root runs the package's command from any directory, such as /tmp. Another user could put a cluster there whose
  // configuration makes root run that user's programs.
  return fail(ErrorCode::kInvalid, "'.helium' belongs to another user",
              fmt::format("To use this machine's cluster in '{}', run helium from another directory. To use '.helium', "
                          "run helium as its owner.",
                          packaged->string()));
}

}  // namespace

Result<ClusterDir> ClusterDir::locate() {
  HELIUM_ASSIGN(std::string display_path, choose_cluster_dir());
  std::error_code error;
  fs::path dir = fs::absolute(display_path, error).lexically_normal();
  if (error) return fail(ErrorCode::kIo, fmt::format("could not resolve path '{}': {}", display_path, error.message()));
  if (!dir.has_filename()) dir = dir.parent_path();  // Strip a trailing slash.
  if (::access((dir / "config.json").c_str(), F_OK) != 0 && errno == EACCES)
    return fail(ErrorCode::kInvalid, fmt::format("'{}' belongs to another user", display_path),
                "Run helium as its owner, for example with sudo.");
  return ClusterDir(std::move(dir), std::move(display_path));
}

Result<ClusterDir> ClusterDir::open() {
  HELIUM_ASSIGN(ClusterDir dir, locate());
  HELIUM_TRY(dir.refresh());
  return dir;
}

Status ClusterDir::refresh() {
  const Result<std::string> text = read_text_file(dir_ / kNodeConfigFile);
  // If the file is lost or damaged, the last configuration stays in effect, because the node must still restart the
  // control plane that writes the file.
  if (!text && node_config_text_.empty()) return fail(text.error().code, text.error().message, "Run 'helium start'.");
  if (text && (node_config_text_.empty() || (*text != node_config_text_ && decode_config(*text)))) {
    node_config_text_.clear();
    HELIUM_ASSIGN(config, decode_config(*text));
    HELIUM_TRY(identify_own_node());
    node_config_text_ = *text;
  }
  set_own_cluster(identity());
  authenticate_process(*this);
  return {};
}

Status ClusterDir::identify_own_node() {
  if (!config.has_network()) return {};
  HELIUM_TRY(check_release_fits(own_release(), config.cluster_version, "this machine"));
  if (own_node_ == 0) {
    HELIUM_ASSIGN(const std::optional<auth::NodeIdentity> identity, auth::read_node_identity(keys_dir(*this)));
    own_node_ = identity ? identity->id : 0;
  }
  const NodeConfig* const own = config.find_node(own_node_);
  if (own == nullptr)
    return fail(ErrorCode::kInvalid, fmt::format("'{}' does not belong to any node of its cluster", display_path_),
                "Remove the directory, and run 'helium node join' to make this machine a new node.");
  config.own_node = own_node_;
  config.host = own->host;
  return {};
}

process::DaemonFiles ClusterDir::pageserver_files(uint64_t id) const {
  const fs::path dir = dir_ / fmt::format("pageserver_{}", id);
  return {dir, dir / "pageserver.pid", dir / "pageserver.log"};
}

Status ClusterDir::create_safekeeper_dir(uint64_t id, const fs::path& parent) const {
  const fs::path name = safekeeper_files(id).dir, target = parent / name.filename();
  std::error_code error;
  fs::remove(name, error);  // An interrupted attempt may have left a link or an empty directory.
  if (parent.empty()) return make_dirs(name);
  HELIUM_TRY(make_dirs(target));
  HELIUM_TRY(make_dirs(name.parent_path()));

  fs::create_directory_symlink(target, name, error);
  if (error) return fail_errno(fmt::format("could not create the link '{}'", name.string()), error.value());
  return sync_dir(name.parent_path());
}

process::DaemonFiles ClusterDir::safekeeper_files(uint64_t id) const {
  const fs::path dir = dir_ / "safekeepers" / fmt::format("sk{}", id);
  return {dir, dir / "safekeeper.pid", dir / "safekeeper.log"};
}

process::DaemonFiles ClusterDir::broker_files() const {
  return {dir_, dir_ / "storage_broker.pid", dir_ / "storage_broker.log"};
}

process::DaemonFiles ClusterDir::endpoint_files(const std::string& name) const {
  const fs::path dir = endpoints_dir() / name;
  return {dir, dir / "compute_ctl.pid", dir / "compute.log"};
}

std::optional<fs::path> packaged_cluster_dir() {
  std::error_code error;
  const fs::path self = fs::read_symlink("/proc/self/exe", error);
  const fs::path dir = error ? fs::path() : fs::read_symlink(self.parent_path() / "cluster", error);
  return dir.is_absolute() ? std::optional(dir) : std::nullopt;
}

Result<fs::path> sibling_program(std::string_view name) {
  std::error_code error;
  const fs::path self = fs::read_symlink("/proc/self/exe", error);
  if (error) return fail(ErrorCode::kIo, fmt::format("could not find the path of this program: {}", error.message()));
  fs::path program = self.parent_path() / name;
  if (!fs::exists(program, error)) {
    return fail(ErrorCode::kNotFound, fmt::format("the program '{}' is missing", name),
                fmt::format("It must be in the same directory as '{}'. Build it with 'scripts/build release programs'.",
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

std::filesystem::path credentials_file(const ClusterDir& cluster, const std::string& principal) {
  return cluster.config.auth ? auth::Keyring::credentials_path(keys_dir(cluster), principal) : "";
}

std::string credentials_name(const auth::Claims& claims) {
  switch (claims.role) {
    case auth::Role::kControl: return auth::kControlCredentialsName;
    case auth::Role::kBroker: return "broker";
    case auth::Role::kNode: return "node";
    default: return fmt::format("{}-{}", role_name(claims.role), claims.number);
  }
}

void authenticate_process(const ClusterDir& cluster) {
  const bool is_node = ClusterDir::acts_as_node || !cluster.config.runs_role(NodeRole::kControl);
  const auth::Claims claims{.role = is_node ? auth::Role::kNode : auth::Role::kControl};
  const std::filesystem::path file = credentials_file(cluster, credentials_name(claims));
  if (auth::load_credentials(file)) return;
  const Result<auth::Keyring> keys = read_keys(cluster);
  if (keys && keys->issue(credentials_name(claims), claims)) std::ignore = auth::load_credentials(file);
}

Result<auth::Keyring> read_keys(const ClusterDir& cluster) {
  if (!cluster.config.auth)
    return fail(ErrorCode::kInvalid, "authentication is off", "Turn it on with 'helium auth enable'.");
  Result<auth::Keyring> keys = auth::Keyring::open(keys_dir(cluster));
  if (keys || (keys.error().code != ErrorCode::kNotFound && keys.error().code != ErrorCode::kCorrupt)) return keys;
  return fail(ErrorCode::kCorrupt, keys.error().message,
              "Remove keys/keyring, so that it is written again from control.db, or create new keys with 'helium auth "
              "enable'.");
}

Status follow_keyring(const ClusterDir& cluster, const auth::Keyring& keys) {
  std::error_code error;
  for (std::filesystem::directory_iterator it(keys_dir(cluster) / "holders", error), end; !error && it != end;
       it.increment(error)) {
    const Result<auth::Credentials> present = auth::decode_credentials(read_text_file(it->path()).value_or(""));
    const std::optional<auth::Claims> claims = present ? auth::unverified_claims(present->token) : std::nullopt;
    if (!claims) continue;
    auth::Credentials wanted = keys.credentials_for(*claims);
    wanted.node_key = present->node_key;
    if (auth::encode_credentials(wanted) != auth::encode_credentials(*present))
      HELIUM_TRY(keys.issue(it->path().filename(), *claims));
  }
  return error ? fail_errno("list the credentials files", error.value()) : Status();
}

}  // namespace helium::state
