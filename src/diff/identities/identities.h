// Maps the objects of one state of a database to those of another (docs/internals/merge.md). It is pure.

#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <string>

namespace helium::diff {

// A function from each address that state A has used to the address of the same object in state B. An address is "OID",
// or "OID:attnum" for a column, and the database has one too. The default value maps each address to itself, which is
// right if B descends from A.
struct Identities {
  // Results that are not addresses.
  static constexpr const char* kAbsent = "";  // B does not have the object.
  static constexpr const char* kNew = "new";  // A migration has just created it, so only its name can identify it.

  // The OIDs below this were given out before A and B parted. An address that is not listed stays the same if it has
  // such an OID and is not a column of a listed relation. Otherwise it is kAbsent.
  uint32_t shared_below = UINT32_MAX;
  std::map<std::string, std::string> listed{};

  // Returns kAbsent and kNew unchanged.
  std::string find(const std::string& address) const;
  // Lists the pair, unless find() gives that result anyway. Set a relation before its columns.
  void set(const std::string& from, const std::string& to);

  bool operator==(const Identities&) const = default;
};

// `second` must start at the state at which `first` ends, or at a later state of that branch. It is associative.
Identities compose(const Identities& first, const Identities& second);

// What a merge has paired. Only the transaction in the target knows it, because it creates some of the objects.
struct MergedIdentities {
  Identities source_to_target{};
  // The base is that of the diff. If the target is a copy of the base, it is that copy after the merge.
  Identities base_to_source{};
  // The addresses in the base and in the target of the objects that the source has dropped or created again, and that
  // the target still has because the merge took only a part of the source.
  std::map<std::string, std::string> retained{};
};

// Reading throws nlohmann::json::exception.
void to_json(nlohmann::json& out, const Identities& identities);
void from_json(const nlohmann::json& in, Identities& identities);
void to_json(nlohmann::json& out, const MergedIdentities& identities);
void from_json(const nlohmann::json& in, MergedIdentities& identities);

}  // namespace helium::diff
