// The environments of the programs that tenants can reach. A tenant with a superuser can read the environment of every
// process of PostgreSQL's user, and the operator's shell may hold secrets under any name. So these programs inherit
// only the variables on a fixed list, and those that the operator names in HELIUM_PASS_VARIABLES.
// docs/reference/configuration.md has the same lists.
//
// The results are "NAME=value" entries for SpawnOptions::environment. The functions are thread safe as long as no
// thread changes the environment.

#pragma once

#include <initializer_list>
#include <string>
#include <string_view>
#include <vector>

namespace helium::process {

// Returns the environment for a program of PostgreSQL. The entries of `own` take precedence over all others.
std::vector<std::string> postgres_environment(const std::vector<std::string>& own = {});

// Returns the environment for one of Helium's programs that starts PostgreSQL or runs as its user. The program also
// inherits the variables whose names start with one of `prefixes`.
std::vector<std::string> restricted_environment(std::initializer_list<std::string_view> prefixes = {});

// Returns the variables that tune an agent. No other part of the environment enters its sandbox.
std::vector<std::string> sandbox_environment();

}  // namespace helium::process
