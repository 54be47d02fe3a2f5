// Follows objects from one state of a database to another. Does no I/O.
//
// After a fork, each branch gives its new tables and columns its own OIDs, also when a merge creates them. Each merge
// therefore reports which objects it has paired, so that a later merge still recognizes one that was renamed.
#pragma once

#include <map>
#include <string>

namespace helium::merges {

// Maps the address of an object in one state to its address in another, or to an empty string if it is not there. An
// object that is not listed has the same address in both. helium_diff defines the addresses (diff/schema/matching.h).
using Identities = std::map<std::string, std::string>;

// `second` must start at the state at which `first` ends.
Identities compose(const Identities& first, const Identities& second);
Identities invert(const Identities& identities);

}  // namespace helium::merges
