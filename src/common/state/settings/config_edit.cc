#include "common/state/settings/config_edit.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "common/base/text/fields.h"
#include "common/base/text/json.h"
#include "common/state/config.h"
#include "common/state/unknown_fields.h"
#include "common/state/settings/settings.h"

namespace helium::state {
namespace {

using nlohmann::json;

}  // namespace

Status check_config_edit(std::string_view stored_text, std::string_view edited_text) {
  HELIUM_ASSIGN(ClusterConfig edited, decode_config(edited_text));
  const Result<ClusterConfig> stored = decode_config(stored_text);
  // A higher revision is no edit: an older copy of control.db has been put back.
  if (!stored || edited.revision > stored->revision) return {};
  edited.unknown_fields = stored->unknown_fields;
  const json written = parse_json(edited_text), understood = parse_json(encode_config(edited));
  const json unknown = find_unknown_fields(written, understood);
  if (!unknown.is_null()) return fail(ErrorCode::kInvalid, "it has unknown keys: " + unknown.dump());
  const json stored_values = parse_json(stored_text).flatten();
  for (const auto& each : stored_values.items()) {
    if (const json::json_pointer key(each.key()); understood.contains(key) && !written.contains(key))
      return fail(ErrorCode::kInvalid, fmt::format("the key {} is missing", each.key()));
  }
  const auto are_same = [](const auto& a, const auto& b) { return a.id == b.id && a.node == b.node; };
  for (const auto& [is_followed, rule] :
       {std::pair{edited.cluster_id == stored->cluster_id, "cluster_id cannot change"},
        {std::ranges::includes(stored->postgres.settings, edited.postgres.settings),
         "use 'helium config set postgres.NAME VALUE', which tries the setting in PostgreSQL"},
        {edited.last_node_id >= stored->last_node_id && edited.last_pageserver_id >= stored->last_pageserver_id,
         "ids cannot be used again"},
        {edited.auth == stored->auth, "authentication cannot be turned off, and 'helium auth enable' turns it on"},
        {edited.isolation.enabled == stored->isolation.enabled,
         "only 'helium cluster isolate' changes isolation.enabled"},
        {edited.compute_limits.enabled || !edited.isolation.enabled, "sandboxes need compute_limits.enabled"},
        {edited.nodes == stored->nodes && edited.cluster_version == stored->cluster_version,
         "only 'helium node' and 'helium cluster' change the nodes and cluster_version"},
        {std::ranges::equal(edited.pageservers, stored->pageservers, are_same) &&
             std::ranges::equal(edited.safekeepers, stored->safekeepers, are_same),
         "only 'helium admin' adds and removes pageservers and safekeepers"}}) {
    if (!is_followed) return fail(ErrorCode::kInvalid, rule);
  }
  for (const Setting& setting : all_settings()) {
    if (setting.get(edited) == setting.get(*stored)) continue;
    ClusterConfig trial = edited;
    if (const Status valid = setting.set(trial, setting.get(edited)); !valid)
      return fail(ErrorCode::kInvalid, fmt::format("setting '{}': {}", setting.name, valid.error().message));
  }
  for (const PageserverConfig& each : edited.pageservers) HELIUM_TRY(ClusterConfig(edited).add_pageserver(each));
  return check_ports_differ(*stored) ? check_ports_differ(edited) : Status();
}

}  // namespace helium::state
