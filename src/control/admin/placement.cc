// Implements `helium cluster placement`.

#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/http/client.h"
#include "control/admin/commands.h"
#include "control/admin/nodes.h"
#include "control/controller/records.h"

namespace helium::admin {
namespace {

Status change_placement_time(const std::string& text, uint64_t& seconds) {
  if (text.empty()) return {};
  HELIUM_ASSIGN(seconds, parse_duration(text));
  if (seconds > 365 * 86400) return fail(ErrorCode::kInvalid, fmt::format("'{}' is longer than a year", text));
  return {};
}

}  // namespace

Status configure_placement(state::Cluster& cluster, const PlacementOptions& options) {
  HELIUM_TRY(check_has_network(cluster));
  controller::Settings settings;
  HELIUM_TRY(cluster.update([&](state::ClusterConfig&) -> Status {
    HELIUM_ASSIGN(settings, controller::load_settings(cluster));
    const state::Document before = controller::settings_document(settings);
    HELIUM_TRY(change_placement_time(options.replace_after, settings.replace_after_seconds));
    HELIUM_TRY(change_placement_time(options.return_delay, settings.return_delay_seconds));
    HELIUM_TRY(change_placement_time(options.failover_window, settings.failover_window_seconds));
    if (options.pause || options.resume) settings.is_paused = options.pause;
    if (state::Document after = controller::settings_document(settings); after != before)
      cluster.stage(std::move(after));
    return {};
  }));
  if (options.as_json) {
    const HostPort control{cluster.config.host, cluster.config.control.listen.http_port};
    const Result<std::string> status = http::expect_ok(http::request(control, "GET", "/v1/placement"));
    if (!status)
      return fail(ErrorCode::kUnavailable, "the control plane does not respond: " + status.error().message,
                  "Start it with 'helium start'.");
    print_line("{}", *status);
    return {};
  }
  print_line("automatic moves  {}", settings.is_paused ? "paused" : "on");
  print_line("replace after    {}", format_duration(settings.replace_after_seconds));
  print_line("return delay     {}", format_duration(settings.return_delay_seconds));
  print_line("failover window  {}", format_duration(settings.failover_window_seconds));
  return {};
}

}  // namespace helium::admin
