// Checks all tables and B-tree indexes of a running primary with PostgreSQL's amcheck.
//
// It changes the catalogs, so use it only on a scratch copy. The session is a superuser's, but it fires no event
// trigger and evaluates no index expression. amcheck calls operator classes as the table's owner.

#pragma once

#include <functional>
#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::verification {

// Calls `report` with one line for each database. It blocks, and returns kCorrupt with PostgreSQL's message for the
// first problem. Both texts may contain any bytes.
Status run_amcheck(const state::Cluster& cluster, const state::Endpoint& endpoint,
                   const std::function<void(const std::string&)>& report);

}  // namespace helium::verification
