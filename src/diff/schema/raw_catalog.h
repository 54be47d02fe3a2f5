// A second view of a database's schema, with which a merge checks the result of its scripts.
//
// catalog_queries.h lists the properties that Helium knows, so a merge that trusted only that list would lose every
// other one. This code instead asks the server which system catalogs and columns it has, and reads all of them except
// those that are known to differ between equal schemas. It shares no query with catalog_queries.h, and identifies
// objects by their names. It leaves out the stored expressions, which contain OIDs.

#pragma once

#include <map>
#include <nlohmann/json_fwd.hpp>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/schema/migration.h"

namespace helium::diff::schema {

// The key is the type and the identity that pg_identify_object() returns, such as "table column" and "public.t.c". The
// value has the object's columns in the system catalogs, except for those that are NULL, false, 0 or -1.
using RawCatalog = std::map<std::pair<std::string, std::string>, Properties>;

// The session must have its fixed settings. Errors: those of the session.
Result<RawCatalog> read_raw_catalog(Session& session);

// The rest is pure.

struct RawMerge {
  const RawCatalog &base, &source, &target, &result;  // The result is the target after the scripts.
  // The quoted and qualified names of the tables whose changes are merged. If this is null, all changes are.
  const std::set<std::string>* tables = nullptr;
  // An identity that has one of these quoted names is not checked, because it can differ between the four states.
  std::set<std::string> renamed;
};

// Reports each object in which the result lacks a change of the source, or has a change that neither side made.
std::vector<Problem> check_raw_merge(const RawMerge& merge);

nlohmann::json raw_catalog_json(const RawCatalog& catalog);
RawCatalog parse_raw_catalog(const nlohmann::json& json);  // It throws the exceptions of nlohmann::json.

}  // namespace helium::diff::schema
