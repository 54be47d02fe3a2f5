// Estimates the shared memory that PostgreSQL allocates at its start for a set of settings. Does no I/O.
//
// The estimate is rough. It only has to distinguish settings that fit a machine from settings that exhaust its memory.
// Source: the *ShmemSize() functions of PostgreSQL 14 to 18.
#pragma once

#include <map>
#include <string>

namespace helium::control {

// Returns bytes. A missing setting counts as its default, and so does a value that is not a positive number.
double estimate_shared_memory(const std::map<std::string, std::string>& settings);

}  // namespace helium::control
