// Writes the statements that create objects. It is pure. No statement has a final semicolon.

#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "diff/schema/catalog.h"

namespace helium::diff::schema {

// Returns the statement that creates the object. A table, a type and an enum include their columns or values, and a
// table includes those of its defaults for which `defaults` is true, or all of them if it is null. A partition is
// created as an ordinary table. Returns an empty string for default privileges and for some objects of Kind::kOther.
std::string create_statement(const CatalogIndex& index, ObjectId id, const std::vector<bool>* defaults = nullptr);

// Returns whether create_statement() sets this property.
bool is_set_by_create(const Object& object, std::string_view property);

// Returns the name, the type, the collation and the generation expression.
std::string column_definition(const Object& column);
std::string not_null_clause(const Object& column);  // with a leading space
std::string sequence_options(const Object& sequence);

// Returns the object as ALTER, DROP and COMMENT name it, such as "TABLE public.t" or "TRIGGER g ON public.t".
std::string object_clause(const Catalog& catalog, ObjectId id);
// Returns the start of a statement that changes a column, such as "ALTER TABLE public.t ALTER COLUMN c".
std::string alter_column(const Catalog& catalog, ObjectId column, bool only = false);
// Returns the start of a statement that changes a publication's member. `action` is ADD or DROP.
std::string alter_publication(const Catalog& catalog, ObjectId member, std::string_view action);

}  // namespace helium::diff::schema
