#include "control/nodes/join_tokens.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/auth/random.h"
#include "common/base/text/fields.h"
#include "control/nodes/node_rules.h"
#include "control/nodes/releases.h"

namespace helium::nodes {

HELIUM_FIELDS(JoinToken, secret, roles, expires_at, is_reusable, used_by, name)

namespace {

constexpr const char* kJoinTokenKind = "join_token";
// The ids of revoked reusable tokens are stored, because a pod registers the tokens of its Secret at each start.
constexpr const char* kRevokedTokenKind = "revoked_join_token";
constexpr const char* kNewTokenHint = "Create a token with 'helium node token' on a control node.";

state::Document document_of(const JoinToken& token) {
  return {kJoinTokenKind, node::join_token_id(token.secret), "", node::encode_message(token)};
}

bool has_expired(const JoinToken& token) { return token.expires_at != 0 && state::unix_millis() > token.expires_at; }

auto fail_for_unknown_token() {
  return fail(ErrorCode::kInvalid, "the join token is not valid for this cluster, or has expired or been revoked",
              kNewTokenHint);
}

Result<JoinToken> load_join_token(const state::Cluster& cluster, const std::string& id) {
  const Result<state::Document> document = cluster.state().find(kJoinTokenKind, id);
  if (!document && document.error().code == ErrorCode::kNotFound) return fail_for_unknown_token();
  if (!document) return fail(document.error());
  return node::decode_message<JoinToken>(document->body);
}

// Returns the documents that delete the tokens which match. A token that cannot be decoded has default values.
template <typename Predicate>
Result<std::vector<state::Document>> plan_removals(const state::Cluster& cluster, Predicate matches) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(kJoinTokenKind));
  std::vector<state::Document> removals;
  for (const state::Document& each : documents) {
    const JoinToken token = node::decode_message<JoinToken>(each.body).value_or(JoinToken());
    if (!matches(token)) continue;
    removals.push_back({kJoinTokenKind, each.id, "", ""});
    if (token.is_reusable && !has_expired(token)) removals.push_back({kRevokedTokenKind, each.id, "", "{}"});
  }
  return removals;
}

Result<state::NodeConfig> node_for(const JoinToken& token, const node::JoinRequest& request,
                                   const auth::PublicKey& key) {
  if (!token.is_reusable && !token.used_by.empty())
    return fail(ErrorCode::kInvalid, "the join token has been used already", kNewTokenHint);
  if (has_expired(token)) return fail(ErrorCode::kInvalid, "the join token has expired", kNewTokenHint);
  HELIUM_ASSIGN(const state::NodeRoles allowed, state::parse_node_roles(token.roles));
  HELIUM_ASSIGN(const state::NodeRoles roles,
                state::parse_node_roles(request.roles.empty() ? token.roles : request.roles));
  if (!std::ranges::includes(allowed, roles))
    return fail(ErrorCode::kInvalid, fmt::format("the join token allows only the roles {}", token.roles),
                kNewTokenHint);
  return state::NodeConfig{.name = request.name,
                           .host = request.host,
                           .port = request.port,
                           .zone = request.zone,
                           .roles = roles,
                           .labels = request.labels,
                           .keys = {key}};
}

}  // namespace

Result<std::string> create_join_token(const state::Cluster& cluster, JoinToken token) {
  // Without the lock, a concurrent join could store a token again after it was revoked.
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  if (token.secret.empty()) token.secret = "helium_join_" + auth::to_base64(auth::random_bytes(32), auth::Base64::kUrl);
  if (cluster.state().find(kRevokedTokenKind, node::join_token_id(token.secret)))
    return fail(ErrorCode::kInvalid, "this join token has been revoked", "Use a new token.");
  const Result<JoinToken> existing = load_join_token(cluster, node::join_token_id(token.secret));
  if (existing) token.used_by = existing->used_by;
  const auto is_replaced = [&](const JoinToken& other) {
    return !token.name.empty() && other.name == token.name && other.secret != token.secret;
  };
  HELIUM_ASSIGN(std::vector<state::Document> changes, plan_removals(cluster, is_replaced));
  if (!existing || document_of(*existing) != document_of(token)) changes.push_back(document_of(token));
  if (!changes.empty()) HELIUM_TRY(cluster.state().put(changes));
  return token.secret;
}

Result<JoinToken> find_join_token(const state::Cluster& cluster, const node::ProvenMessage& request,
                                  const node::JoinKeys& keys) {
  HELIUM_ASSIGN(const JoinToken token, load_join_token(cluster, request.token_id));
  if (!node::is_proven(request, token.secret, keys, node::JoinDirection::kRequest)) return fail_for_unknown_token();
  return token;
}

Result<state::NodeId> find_replaced_node(const state::ClusterConfig& config, const JoinToken& token,
                                         const node::JoinRequest& request, const auth::PublicKey& key) {
  const auto old = std::ranges::find(config.nodes, request.name, &state::NodeConfig::name);
  if (!request.replaces || request.node != 0 || old == config.nodes.end() || old->host != request.host ||
      old->port != request.port || std::ranges::count(old->keys, key) > 0)
    return 0;
  HELIUM_TRY(node_for(token, request, key));
  HELIUM_ASSIGN(const state::NodeRoles allowed, state::parse_node_roles(token.roles));
  if (std::ranges::includes(allowed, old->roles)) return old->id;
  return fail(ErrorCode::kInvalid,
              fmt::format("cannot replace node '{}', because the join token does not allow its roles {}", old->name,
                          state::format_node_roles(old->roles)),
              fmt::format("Use a token with those roles, or run 'helium node remove {}' first.", old->name));
}

Result<state::NodeId> plan_join(state::ClusterConfig& config, const JoinToken& token, const node::JoinRequest& request,
                                const auth::PublicKey& key) {
  HELIUM_TRY(check_node_release(config, {request.version, request.cluster_version}));
  for (const state::NodeConfig& each : config.nodes) {
    if (std::ranges::count(each.keys, key) > 0) return each.id;
  }
  if (request.node != 0)
    return fail(ErrorCode::kInvalid,
                "this machine's directory belongs to a node that was removed, or to another cluster",
                "To join as a new node, run 'helium stop', and delete the cluster directory first.");
  HELIUM_ASSIGN(state::NodeConfig added, node_for(token, request, key));
  return add_node(config, std::move(added));
}

Result<state::NodeId> join_with_token(state::Cluster& cluster, const std::string& token_id,
                                      const node::JoinRequest& request, const auth::PublicKey& key) {
  state::NodeId id = 0;
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    const state::NodeId last_id = config.last_node_id;
    HELIUM_ASSIGN(JoinToken token, load_join_token(cluster, token_id));
    HELIUM_ASSIGN(id, plan_join(config, token, request, key));
    if (id <= last_id) return {};
    token.used_by = state::format_node_key(key);
    cluster.stage(document_of(token));
    return {};
  }));
  return id;
}

Result<std::vector<JoinToken>> list_valid_join_tokens(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(kJoinTokenKind));
  std::vector<JoinToken> tokens;
  for (const state::Document& each : documents) {
    HELIUM_ASSIGN(JoinToken token, node::decode_message<JoinToken>(each.body));
    if (!has_expired(token) && (token.is_reusable || token.used_by.empty())) tokens.push_back(std::move(token));
  }
  return tokens;
}

Status revoke_join_tokens(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_ASSIGN(const std::vector<state::Document> removals,
                plan_removals(cluster, [](const JoinToken&) { return true; }));
  return removals.empty() ? Status() : cluster.state().put(removals);
}

Status remove_expired_join_tokens(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Document> removals, plan_removals(cluster, has_expired));
  return removals.empty() ? Status() : cluster.state().put(removals);
}

}  // namespace helium::nodes
