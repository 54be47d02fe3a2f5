#include "common/state/nodes.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/text/fields.h"
#include "common/auth/base64.h"

namespace helium::state {
namespace {

constexpr std::pair<std::string_view, NodeRole> kNodeRoleNames[] = {{"control", NodeRole::kControl},
                                                                    {"safekeeper", NodeRole::kSafekeeper},
                                                                    {"pageserver", NodeRole::kPageserver},
                                                                    {"compute", NodeRole::kCompute},
                                                                    {"proxy", NodeRole::kProxy}};

template <typename T>
T node_field(Result<T> parsed) {
  if (!parsed) throw std::invalid_argument(parsed.error().message);
  return *std::move(parsed);
}

}  // namespace

NodeRoles all_node_roles() {
  NodeRoles roles;
  for (const auto& [name, role] : kNodeRoleNames) roles.insert(role);
  return roles;
}

std::string format_node_roles(const NodeRoles& roles) {
  std::string list;
  for (const auto& [name, role] : kNodeRoleNames) {
    if (roles.contains(role)) list += fmt::format("{}{}", list.empty() ? "" : ",", name);
  }
  return list;
}

Result<NodeRoles> parse_node_roles(std::string_view list) {
  if (list == "all") return all_node_roles();
  NodeRoles roles;
  do {
    const std::string_view name = list.substr(0, list.find(','));
    list.remove_prefix(std::min(list.size(), name.size() + 1));
    const auto* found = std::ranges::find(kNodeRoleNames, name, &std::pair<std::string_view, NodeRole>::first);
    if (found == std::end(kNodeRoleNames))
      return fail(ErrorCode::kInvalid, fmt::format("'{}' is not a role of a node", name),
                  fmt::format("Use 'all', or some of {}.", format_node_roles(all_node_roles())));
    roles.insert(found->second);
  } while (!list.empty());
  return roles;
}

std::string format_node_key(const auth::PublicKey& key) { return auth::to_base64(std::as_bytes(std::span(key.bytes))); }

Result<auth::PublicKey> parse_node_key(std::string_view text) {
  const std::optional<Bytes> bytes = auth::from_base64(text);
  if (!bytes || bytes->size() != sizeof(auth::PublicKey)) return fail(ErrorCode::kInvalid, "a node's key is malformed");
  return load<auth::PublicKey>(bytes->data());
}

void to_json(nlohmann::json& out, const NodeConfig& node) {
  out = {{"id", node.id},
         {"name", node.name},
         {"host", node.host},
         {"port", node.port},
         {"zone", node.zone},
         {"roles", format_node_roles(node.roles)},
         {"labels", node.labels},
         {"keys", nlohmann::json::array()},
         {"status", node.status == NodeStatus::kDraining ? "draining" : "active"}};
  if (node.is_added_control) out["is_added_control"] = true;
  for (const auth::PublicKey& key : node.keys) out["keys"].push_back(format_node_key(key));
  if (node.is_excluded) out["excluded"] = true;
  if (node.exclusions != 0) out["exclusions"] = node.exclusions;
}

void from_json(const nlohmann::json& in, NodeConfig& node) {
  node = {.id = in.at("id").get<NodeId>(),
          .name = in.at("name").get<std::string>(),
          .host = in.at("host").get<std::string>(),
          .port = get_field<uint16_t>(in, "port"),
          .zone = in.at("zone").get<std::string>(),
          .roles = node_field(parse_node_roles(in.at("roles").get<std::string>())),
          .labels = in.at("labels").get<std::map<std::string, std::string>>(),
          .status = in.at("status") == "draining" ? NodeStatus::kDraining : NodeStatus::kActive};
  node.is_added_control = in.value("is_added_control", false);
  for (const nlohmann::json& key : in.at("keys"))
    node.keys.push_back(node_field(parse_node_key(key.get<std::string>())));
  node.is_excluded = in.value("excluded", false);
  node.exclusions = get_field<uint64_t>(in, "exclusions", 0);
}

}  // namespace helium::state
