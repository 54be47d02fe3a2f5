// Performs the side effects of schema-only and anonymized copies (copy_rules.h). The functions block. The caller must
// not hold the cluster lock.
#pragma once

#include "common/state/endpoint.h"
#include "control/core/operations/operation.h"
#include "control/features/copies/masking_rules.h"
#include "control/store/cluster.h"

namespace helium::control {

// Performs the operation's next step, which is a kCopy step: helium_transfer builds a cluster from a read-only endpoint
// on the source, and the pageserver imports it. Returns the start LSN of the new timeline. Before it returns, it stores
// the outcome in the CopyRecord, and removes the endpoint and all temporary files. Reloads the cluster.
Result<Lsn> build_copied_timeline(state::Cluster& cluster, const Operation& operation);

// Lists the columns of all databases of a running endpoint, with the masks that `rules` give them. The result is the
// API's response.
Result<nlohmann::json> list_masking_columns(const state::Cluster& cluster, const Endpoint& endpoint,
                                            const std::vector<MaskingRule>& rules);

}  // namespace helium::control
