// Upgrades a cluster that an earlier release wrote, when a command first loads it.
#pragma once

#include <utility>

#include "common/base/output.h"
#include "control/core/endpoints/endpoint_records.h"
#include "control/node/front.h"

namespace helium::cli {

// Meant to be installed as Cluster::on_upgrade. The helium_control of the earlier release cannot read the new format,
// so it is replaced if it is running. Computes and the other daemons keep running.
inline Status upgrade_and_restart_control(state::Cluster& cluster) {
  const auto control_daemon = [&] { return node::front_daemons(cluster).front(); };
  if (!node::find_daemon(control_daemon())) return control::upgrade_cluster(cluster);
  // Standard output belongs to the command that the user ran.
  const bool was_logging = std::exchange(output_to_log, true);
  Status done = node::stop_daemons({control_daemon()}, node::StopMode::kImmediate);
  if (done) done = control::upgrade_cluster(cluster);
  if (done) done = node::start_daemons({control_daemon()});
  output_to_log = was_logging;
  if (done)
    print_progress(
        "note: the cluster was upgraded while it was running. Run 'helium restart' to upgrade its other daemons.");
  return done;
}

}  // namespace helium::cli
