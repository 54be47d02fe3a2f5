#include "diff/identities/identities.h"

#include <algorithm>
#include <charconv>

#include "common/base/text/fields.h"

namespace helium::diff {
namespace {

bool is_shared(const Identities& identities, const std::string& address) {
  uint32_t oid = UINT32_MAX;
  std::from_chars(address.data(), address.data() + address.size(), oid);
  return oid < identities.shared_below && !identities.listed.contains(std::to_string(oid));
}

}  // namespace

std::string Identities::find(const std::string& address) const {
  if (address == kAbsent || address == kNew) return address;
  if (const auto found = listed.find(address); found != listed.end()) return found->second;
  return is_shared(*this, address) ? address : kAbsent;
}

void Identities::set(const std::string& from, const std::string& to) {
  listed.erase(from);
  if (find(from) != to) listed[from] = to;
}

Identities compose(const Identities& first, const Identities& second) {
  Identities both{.shared_below = std::min(first.shared_below, second.shared_below)};
  for (const auto& [from, between] : first.listed) both.listed[from] = second.find(between);
  for (const auto& [from, to] : second.listed)
    if (is_shared(first, from)) both.listed.emplace(from, to);
  return both;
}

void to_json(nlohmann::json& out, const Identities& identities) {
  out = {{"shared_below", identities.shared_below}, {"listed", identities.listed}};
}

void from_json(const nlohmann::json& in, Identities& identities) {
  identities.shared_below = get_field<uint32_t>(in, "shared_below");
  in.at("listed").get_to(identities.listed);
}

void to_json(nlohmann::json& out, const MergedIdentities& identities) {
  out = {{"source_to_target", identities.source_to_target},
         {"base_to_source", identities.base_to_source},
         {"retained", identities.retained}};
}

void from_json(const nlohmann::json& in, MergedIdentities& identities) {
  in.at("source_to_target").get_to(identities.source_to_target);
  in.at("base_to_source").get_to(identities.base_to_source);
  in.at("retained").get_to(identities.retained);
}

}  // namespace helium::diff
