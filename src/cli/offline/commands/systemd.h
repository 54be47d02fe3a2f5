// Works with systemd, which runs the cluster of the Debian package as helium.service.
#pragma once

#include "common/base/result.h"
#include "node/daemons/daemons.h"

namespace helium::cli {

// These functions implement `helium start` and `helium stop`. For the package's cluster on a machine with systemd, they
// also start and stop the unit, so that the daemons belong to the service and not to the user's login session.
Status start_cluster_and_unit(bool with_endpoints);
Status stop_cluster_and_unit(node::StopMode mode);

// Tells systemd that a service of Type=notify has started. Source: sd_notify(3), systemd 252.
class ReadyNotification {
 public:
  // Takes $NOTIFY_SOCKET out of the environment, because PostgreSQL would send its own notifications there. Construct
  // the object before any thread or process is started.
  ReadyNotification();
  Status send() const;  // Does nothing if the variable was not set.

 private:
  std::string socket_name_;
};

}  // namespace helium::cli
