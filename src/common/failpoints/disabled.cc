// Implements failpoints for installed programs: none is ever set, and no bug is ever planted.

#include "common/base/failpoint.h"
#include "common/base/testing/planted_bugs.h"

namespace helium {

bool failpoint_is_set(Failpoint) { return false; }
std::optional<uint64_t> failpoint_number(Failpoint) { return std::nullopt; }
void hit_failpoint(Failpoint) {}
void hit_failpoint(Failpoint, std::string_view) {}
void pass_failpoints(FailpointScope, std::vector<std::string>&) {}
void set_failpoints(std::string_view) {}

bool planted(Bug) { return false; }
void set_planted_bug(Bug) {}

}  // namespace helium
