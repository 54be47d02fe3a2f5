#include "control/features/merges/identities.h"

namespace helium::merges {

Identities compose(const Identities& first, const Identities& second) {
  Identities both = second;
  for (const auto& [from, between] : first) both.erase(between);
  for (const auto& [from, between] : first) both[from] = second.contains(between) ? second.at(between) : between;
  return both;
}

Identities invert(const Identities& identities) {
  Identities inverse;
  for (const auto& [from, to] : identities)
    if (!to.empty()) inverse[to] = from;
  return inverse;
}

}  // namespace helium::merges
