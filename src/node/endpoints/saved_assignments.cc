#include "node/endpoints/saved_assignments.h"

#include <csignal>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/auth/keyring.h"
#include "common/base/log.h"
#include "common/base/text/fields.h"
#include "common/io/durable_file.h"
#include "common/io/entry_names.h"
#include "common/state/json_documents.h"
#include "common/state/names.h"

namespace helium::node {

HELIUM_FIELDS(SavedAssignment, start_number, is_ended, registration)

namespace {

std::filesystem::path saved_assignments_dir(const state::ClusterDir& cluster) { return cluster.dir() / "assignments"; }

Result<auth::Credentials> read_credentials_of(const state::ClusterDir& cluster, const std::string& holder) {
  HELIUM_ASSIGN(const std::string text, read_text_file(state::credentials_file(cluster, holder)));
  return auth::decode_credentials(text);
}

}  // namespace

std::filesystem::path saved_assignment_file(const state::ClusterDir& cluster, const std::string& name) {
  return saved_assignments_dir(cluster) / (name + ".json");
}

std::filesystem::path removed_endpoints_dir(const state::ClusterDir& cluster) {
  return cluster.dir() / "removed_endpoints";
}

Result<state::WorkLock> lock_saved_assignment(const state::ClusterDir& cluster, const std::string& name) {
  return state::WorkLock::acquire(cluster, "the saved assignment of endpoint " + name);
}

Result<SavedAssignment> read_saved_assignment(const state::ClusterDir& cluster, const std::string& name) {
  HELIUM_TRY(state::check_name("endpoint", name));
  const Result<std::string> text = read_text_file(saved_assignment_file(cluster, name));
  if (text) return decode_document<SavedAssignment>("assignment", *text);
  if (text.error().code == ErrorCode::kNotFound) return SavedAssignment();
  return fail(text.error());
}

Status save_assignment(const state::ClusterDir& cluster, const std::string& name, const SavedAssignment& saved) {
  HELIUM_TRY(make_dirs(saved_assignments_dir(cluster)));
  return write_durable(saved_assignment_file(cluster, name), as_bytes(json_text(saved)));
}

std::vector<std::string> saved_assignment_names(const state::ClusterDir& cluster) {
  std::vector<std::string> names;
  for (const std::filesystem::path file : entry_names(saved_assignments_dir(cluster)))
    if (file.extension() == ".json") names.push_back(file.stem());
  return names;
}

state::Endpoint saved_endpoint(const state::ClusterDir& cluster, const std::string& name,
                               const std::string& registration) {
  state::Endpoint endpoint = state::decode_endpoint(registration).value_or(state::Endpoint());
  endpoint.name = name;
  endpoint.node = cluster.config.own_node;
  return endpoint;
}

Result<auth::Credentials> read_compute_credentials(const state::ClusterDir& cluster, const std::string& name) {
  return read_credentials_of(cluster, compute_credentials_name(name));
}

Status save_compute_credentials(const state::ClusterDir& cluster, const std::string& name,
                                const auth::Credentials& credentials) {
  return auth::write_credentials(state::keys_dir(cluster), compute_credentials_name(name), credentials,
                                 auth::Durability::kSynced);
}

Status update_compute_trust(const state::ClusterDir& cluster, const std::string& name) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_saved_assignment(cluster, name));
  HELIUM_ASSIGN(const auth::Credentials own,
                read_credentials_of(cluster, state::credentials_name({.role = auth::Role::kNode})));
  HELIUM_ASSIGN(auth::Credentials credentials, read_compute_credentials(cluster, name));
  if (std::exchange(credentials.trust, own.trust) == own.trust) return {};
  if (!cluster.config.runs_role(state::NodeRole::kControl)) return save_compute_credentials(cluster, name, credentials);
  // On a control node, the keyring may be rewriting all these files at this moment.
  HELIUM_ASSIGN(const auth::Keyring keys, state::read_keys(cluster));
  if (const std::optional<auth::Claims> claims = auth::unverified_claims(credentials.token))
    HELIUM_TRY(keys.issue(compute_credentials_name(name), *claims));
  return {};
}

void delete_removed_endpoints(const state::ClusterDir& cluster) {
  std::error_code ignored;
  for (const std::string& name : entry_names(removed_endpoints_dir(cluster)))
    std::filesystem::remove_all(removed_endpoints_dir(cluster) / name, ignored);
}

}  // namespace helium::node
