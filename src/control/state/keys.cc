#include "control/state/keys.h"

#include <algorithm>

#include "common/auth/identity.h"
#include "common/auth/random.h"
#include "common/base/output.h"
#include "control/state/pgpass.h"
#include "control/state/state_files.h"

namespace helium::state {
namespace {

std::set<std::string> safekeeper_addresses(const ClusterConfig& config) {
  std::set<std::string> addresses;
  for (const SafekeeperConfig& each : config.safekeepers) {
    for (const SafekeeperAddress& at :
         {config.advertised_address(each), SafekeeperAddress{config.host, each.pg_port, each.http_port}})
      addresses.insert({to_string(at.pg()), to_string(at.http())});
  }
  return addresses;
}

}  // namespace

std::filesystem::path credentials_file(const Cluster& cluster, const std::string& principal) {
  return cluster.config.auth ? auth::Keyring::credentials_path(keys_dir(cluster), principal) : "";
}

Status create_keys(const Cluster& cluster) {
  const char* chosen = std::getenv("HELIUM_ADMIN_PASSWORD");
  const std::string password = chosen != nullptr && *chosen != '\0' ? chosen : auth::random_password();
  if (std::ranges::any_of(password, [](char c) { return c < ' ' || c > '~'; }))
    return fail(ErrorCode::kInvalid, "HELIUM_ADMIN_PASSWORD must contain only printable ASCII characters",
                "Change it, or unset it to get a random password.");
  HELIUM_TRY(auth::Keyring::create(keys_dir(cluster), password));
  if (cluster.has_state()) HELIUM_TRY(load_file(cluster, kKeyringFile));  // Stores the new keyring in control.db.
  print_progress(
      "Authentication is on. Run 'helium auth password' to see the password of cloud_admin{}.",
      cluster.config.pgpass
          ? fmt::format(". Starting an endpoint also writes it to '{}', where psql finds it", pgpass_file().string())
          : "");
  return {};
}

Result<auth::Keyring> open_keys(const Cluster& cluster) {
  if (!cluster.config.auth)
    return fail(ErrorCode::kInvalid, "authentication is off", "Turn it on with 'helium auth enable'.");
  // An error here is reported below, because the file is then missing or damaged.
  if (cluster.has_state()) (void)load_file(cluster, kKeyringFile);
  Result<auth::Keyring> keys = auth::Keyring::open(keys_dir(cluster));
  // The keyring may outlive `cluster`, so it opens control.db itself.
  if (keys && cluster.has_state()) {
    keys->write_keyring = [dir = cluster.dir()](const std::string& text) -> Status {
      StateStore store;
      HELIUM_TRY(store.open(dir / "control.db", false));
      return StateFiles(dir, store).store(kKeyringFile, text);
    };
  }
  if (keys || (keys.error().code != ErrorCode::kNotFound && keys.error().code != ErrorCode::kCorrupt)) return keys;
  return fail(ErrorCode::kCorrupt, keys.error().message,
              "Remove keys/keyring, so that it is written again from control.db, or create new keys with 'helium auth "
              "enable'.");
}

void authenticate_as_control(const Cluster& cluster) {
  const std::filesystem::path file = credentials_file(cluster, auth::kControlCredentialsName);
  if (auth::load_credentials(file)) return;
  const Result<auth::Keyring> keys = open_keys(cluster);
  if (keys && keys->issue(auth::kControlCredentialsName, {.role = auth::Role::kControl}))
    std::ignore = auth::load_credentials(file);
}

Status issue_daemon_credentials(const Cluster& cluster, const auth::Claims& claims, std::vector<std::string>& argv) {
  if (!cluster.config.auth) return {};
  HELIUM_ASSIGN(auth::Keyring keys, open_keys(cluster));
  HELIUM_TRY(keys.set_safekeepers(safekeeper_addresses(cluster.config)));
  const std::string principal =
      claims.role == auth::Role::kBroker ? "broker" : fmt::format("{}-{}", role_name(claims.role), claims.number);
  HELIUM_ASSIGN(const std::filesystem::path file, keys.issue(principal, claims));
  argv.insert(argv.end(), {"--credentials", file.string()});
  return {};
}

}  // namespace helium::state
