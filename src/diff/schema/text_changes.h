// Finds the schema changes that change the text of existing values, although they write no row. Diffs and merges
// compare and copy values as text, so they must take these into account. It is pure.

#pragma once

#include <string>
#include <vector>

#include "diff/schema/matching.h"

namespace helium::diff::schema {

struct TextChange {
  enum class Cause {
    kLabel,      // A value of an enum was renamed.
    kAttribute,  // A composite type, or the row type of a table or a view, gained or lost an attribute.
    kName,       // A name passed to another object. Types such as regclass print that name.
  };
  Cause cause = Cause::kLabel;
  ObjectId object = kNone;  // of A: the enum, the row type, or the object that had the name
  Kind kind = Kind::kEnum;  // of that object
  // The old text now means another value, so a diff cannot see a change from one meaning to the other. That is so if a
  // label or a name has passed to something else, or if a new attribute has taken the place of a dropped one.
  bool is_ambiguous = false;
  std::string reason{};  // a clause, such as "the label 'a' of enum public.e passed to another value"
};

// Lists the changes from A to B, whether or not a column has such values. It leaves out a change that affects the same
// values in the same way as a listed one.
std::vector<TextChange> find_text_changes(const Comparison& comparison);

// These return the columns, domains and ranges that contain affected values at any depth, and the row types that those
// columns belong to. The second function accepts any comparison with the A that the change was found in.
std::vector<ObjectId> find_containers_in_a(const CatalogIndex& a_index, const TextChange& change);
std::vector<ObjectId> find_containers_in_b(const Comparison& comparison, const CatalogIndex& b_index,
                                           const TextChange& change);

// Returns the qualified name by which a value of a type such as regclass can refer to the object, or an empty string.
std::string printed_name(const Catalog& catalog, ObjectId id);

// Returns whether the column has values of a type such as regclass, at any depth. Their text depends on the search
// path.
bool prints_names(const CatalogIndex& index, ObjectId column);

}  // namespace helium::diff::schema
