// Executes the moves that placement::plan() returns.
//
// The functions block and reload the cluster. The caller must not hold the cluster lock. Each can be repeated after an
// error or a crash.

#pragma once

#include <optional>
#include <stop_token>

#include "common/wire/membership.h"
#include "control/controller/observation.h"

namespace helium::controller {

// Commits moves that are not requests. It stores a move that takes time, and performs one that only changes the state.
// Returns kExists, and changes nothing, if the state no longer allows one of them.
// Only failovers may share a commit.
Status commit_moves(state::Cluster& cluster, const std::vector<placement::Move>& moves);

// Performs a stored move or a request. For a change of members, it returns the final membership. A request on `stop`
// ends a move that has been superseded. `survey` is the one on which a request was planned.
Result<std::optional<wire::Membership>> perform_move(state::Cluster& cluster, const placement::Move& move,
                                                     const Survey& survey, const std::stop_token& stop);

// Stores the result of a stored move and removes the move, in one commit.
Status finish_move(state::Cluster& cluster, const placement::Move& move,
                   const std::optional<wire::Membership>& membership);

}  // namespace helium::controller
