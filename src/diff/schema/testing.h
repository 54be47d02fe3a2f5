// Builds small catalogs for the unit tests.

#pragma once

#include <string>
#include <utility>

#include "diff/schema/matching.h"

namespace helium::diff::schema::testing {

inline const Fork kFork{.next_oid = 20000, .next_xid = 1000};

inline ObjectId add(Catalog& catalog, Object object) {
  catalog.objects.push_back(std::move(object));
  return catalog.size() - 1;
}

inline ObjectId add_column(Catalog& catalog, ObjectId table, int number, std::string name, int xmin = 2000) {
  return add(catalog, {.kind = Kind::kColumn,
                       .oid = catalog[table].oid,
                       .number = number,
                       .parent = table,
                       .name = std::move(name),
                       .properties = {{"type", "integer"}},
                       .fingerprints = {{"type", "23:-1"}},
                       .details = {{"xmin", std::to_string(xmin)}}});
}

// The state at kFork has the schema public, a table t (id, price) and a view v of t.price.
enum : ObjectId { kPublic, kTable, kId, kPrice, kView };

inline Catalog shop() {
  Catalog catalog{.major_version = 17};
  add(catalog, {.kind = Kind::kSchema, .oid = 2200, .name = "public"});
  add(catalog, {.kind = Kind::kTable, .oid = 16400, .parent = kPublic, .name = "t", .details = {{"file", "16400"}}});
  add_column(catalog, kTable, 1, "id", 900);
  add_column(catalog, kTable, 2, "price", 900);
  add(catalog, {.kind = Kind::kView,
                .oid = 16410,
                .parent = kPublic,
                .name = "v",
                .properties = {{"definition", "SELECT price FROM public.t"}},
                .fingerprints = {{"definition", "1"}},
                .dependencies = {kPrice}});
  return catalog;
}

inline Comparison compare(Catalog a, Catalog b) {
  Matching matching = match(a, b, kFork);
  return {std::move(a), std::move(b), std::move(matching)};
}

}  // namespace helium::diff::schema::testing
