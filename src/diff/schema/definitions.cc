#include "diff/schema/definitions.h"

#include <fmt/format.h>

#include <algorithm>

#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

// Returns `text` and the value of the property, or nothing if the object does not have it.
std::string clause(const Object& object, std::string_view property, std::string_view text) {
  return object.has(property) ? std::string(text) + object.get(property) : "";
}
std::string_view word_if(const Object& object, std::string_view property, std::string_view word) {
  return object.has(property) ? word : "";
}

std::string column_list(const std::vector<std::string>& columns) {
  return columns.empty() ? "()" : "(\n    " + join(columns, ",\n    ") + "\n)";
}

std::string create_table(const CatalogIndex& index, ObjectId id, const std::vector<bool>* defaults) {
  const Catalog& catalog = index.catalog;
  const Object& table = catalog[id];
  std::vector<std::string> columns;
  for (const ObjectId column : index.parts_of(id, Kind::kColumn)) {
    if (table.has("inherits") && catalog[column].has_detail("only inherited")) continue;
    std::string text = column_definition(catalog[column]);
    const ObjectId value = index.find_part(column, Kind::kDefault, "");
    if (value != kNone && (!defaults || (*defaults)[value])) text += " DEFAULT " + catalog[value].get("definition");
    columns.push_back(text + not_null_clause(catalog[column]));
  }
  // In a merge, the parent of a new partition can have columns that only the target has added.
  if (table.link != kNone) {
    for (const ObjectId column : index.parts_of(catalog.root_of(id), Kind::kColumn))
      if (index.find_part(id, Kind::kColumn, catalog[column].name) == kNone)
        columns.push_back(column_definition(catalog[column]) + not_null_clause(catalog[column]));
  }
  return fmt::format("CREATE {}TABLE {} {}{}{}{}", word_if(table, "unlogged", "UNLOGGED "), catalog.full_name(id),
                     column_list(columns), table.has("inherits") ? " INHERITS (" + table.get("inherits") + ")" : "",
                     clause(table, "partition key", " PARTITION BY "), clause(table, "access method", " USING "));
}

std::string create_view(const Catalog& catalog, ObjectId id) {
  const Object& view = catalog[id];
  return fmt::format("CREATE {}{} AS\n{}{}", object_clause(catalog, id), clause(view, "access method", " USING "),
                     view.get("definition"), view.kind == Kind::kMaterializedView ? "\n  WITH NO DATA" : "");
}

}  // namespace

std::string column_definition(const Object& column) {
  std::string text = identifier(column.name) + " " + column.get("type") + clause(column, "collation", " COLLATE ");
  if (column.has("generated"))
    text += fmt::format(" GENERATED ALWAYS AS ({}) {}", column.get("generated"),
                        column.has("virtual") ? "VIRTUAL" : "STORED");
  return text;
}

std::string not_null_clause(const Object& column) {
  if (!column.has("not null") || column.has("not null options")) return "";
  if (!column.has_detail("not null name")) return " NOT NULL";
  return " CONSTRAINT " + identifier(column.detail("not null name")) + " NOT NULL";
}

std::string sequence_options(const Object& sequence) {
  return fmt::format("START WITH {} INCREMENT BY {} MINVALUE {} MAXVALUE {} CACHE {} {}", sequence.get("start"),
                     sequence.get("increment"), sequence.get("minimum"), sequence.get("maximum"), sequence.get("cache"),
                     sequence.has("cycle") ? "CYCLE" : "NO CYCLE");
}

std::string object_clause(const Catalog& catalog, ObjectId id) {
  const Object& object = catalog[id];
  std::string keyword = catalog.kind_name(id);
  std::ranges::transform(keyword, keyword.begin(), [](char c) -> char {
    return c == '-' ? ' ' : c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
  });
  switch (object.kind) {
    case Kind::kEnum: keyword = "TYPE"; break;
    case Kind::kOther:
      if (keyword == "AGGREGATE" && object.name.ends_with("()"))
        return keyword + " " + catalog.full_name(id).insert(catalog.full_name(id).size() - 1, "*");
      break;
    case Kind::kStatistics: keyword = "STATISTICS"; break;
    case Kind::kConstraint:
    case Kind::kTrigger:
    case Kind::kRule:
    case Kind::kPolicy:
      return fmt::format("{} {} ON {}{}", keyword, identifier(object.name),
                         catalog[object.parent].kind == Kind::kDomain ? "DOMAIN " : "",
                         catalog.full_name(object.parent));
    default: break;
  }
  return keyword + " " + catalog.full_name(id);
}

std::string alter_column(const Catalog& catalog, ObjectId column, bool only) {
  return fmt::format("ALTER TABLE {}{} ALTER COLUMN {}", only ? "ONLY " : "", catalog.full_name(catalog[column].parent),
                     identifier(catalog[column].name));
}

std::string alter_publication(const Catalog& catalog, ObjectId member, std::string_view action) {
  const ObjectId published = catalog[member].link;
  return fmt::format("ALTER {} {} {} {}", object_clause(catalog, catalog[member].parent), action,
                     catalog[published].kind == Kind::kSchema ? "TABLES IN SCHEMA" : "TABLE ONLY",
                     catalog.full_name(published));
}

std::string create_statement(const CatalogIndex& index, ObjectId id, const std::vector<bool>* defaults) {
  const Catalog& catalog = index.catalog;
  const Object& object = catalog[id];
  const std::string name = identifier(object.name), &definition = object.get("definition");
  const auto create = [&] { return "CREATE " + object_clause(catalog, id); };
  const auto alter_parent = [&] { return "ALTER " + object_clause(catalog, object.parent); };
  std::vector<std::string> items;
  switch (object.kind) {
    case Kind::kSchema: return create();
    case Kind::kExtension:
      return fmt::format("{} WITH SCHEMA {} VERSION {}", create(),
                         object.parent == kNone ? "pg_catalog" : catalog.full_name(object.parent),
                         quote_literal(object.get("version")));
    case Kind::kEnum:
      for (const ObjectId value : index.parts[id]) items.push_back(quote_literal(catalog[value].name));
      return create() + " AS ENUM (" + join(items) + ")";
    case Kind::kEnumValue: return alter_parent() + " ADD VALUE " + quote_literal(object.name);
    case Kind::kDomain:
      return fmt::format("{} AS {}{}{}{}", create(), object.get("type"), clause(object, "collation", " COLLATE "),
                         clause(object, "default", " DEFAULT "), word_if(object, "not null", " NOT NULL"));
    case Kind::kComposite:
      for (const ObjectId column : index.parts[id]) items.push_back(column_definition(catalog[column]));
      return create() + " AS " + column_list(items);
    case Kind::kSequence:
      if (!object.has("identity")) return create() + " AS " + object.get("type") + " " + sequence_options(object);
      return fmt::format("{} ADD GENERATED {} AS IDENTITY (SEQUENCE NAME {} {})", alter_column(catalog, object.link),
                         object.get("identity"), catalog.full_name(id), sequence_options(object));
    case Kind::kFunction:
    case Kind::kProcedure:
      return fmt::format("CREATE OR REPLACE {} {}.{}{}", object.kind == Kind::kFunction ? "FUNCTION" : "PROCEDURE",
                         object.parent == kNone ? "pg_catalog" : catalog.full_name(object.parent), name, definition);
    case Kind::kTable: return create_table(index, id, defaults);
    case Kind::kColumn:
      return alter_parent() + (catalog[object.parent].kind == Kind::kComposite ? " ADD ATTRIBUTE " : " ADD COLUMN ") +
             column_definition(object);
    case Kind::kDefault: return alter_column(catalog, object.parent, true) + " SET DEFAULT " + definition;
    case Kind::kConstraint:
      return fmt::format("{} ADD CONSTRAINT {} {}{}", alter_parent(), name, definition,
                         word_if(object, "not valid", " NOT VALID"));
    case Kind::kIndex:
      return fmt::format("CREATE {}INDEX {} ON {} {}", word_if(object, "unique", "UNIQUE "), name,
                         catalog.full_name(object.parent), definition);
    case Kind::kView:
    case Kind::kMaterializedView: return create_view(catalog, id);
    case Kind::kStatistics:
    case Kind::kPolicy: return create() + " " + definition;
    case Kind::kTrigger:
      return fmt::format("CREATE {}TRIGGER {} {}", word_if(object, "constraint", "CONSTRAINT "), name, definition);
    case Kind::kRule: return "CREATE RULE " + name + " " + definition;
    case Kind::kPublication:
      if (object.has("all tables")) items.push_back("ALL TABLES");
      if (object.has("all sequences")) items.push_back("ALL SEQUENCES");
      return fmt::format("{}{}{} WITH ({})", create(), items.empty() ? "" : " FOR ", join(items),
                         object.get("parameters"));
    case Kind::kPublicationMember: return alter_publication(catalog, id, "ADD") + definition;
    case Kind::kOther: return object.detail("statement");
    case Kind::kDefaultPrivileges: break;
  }
  return "";
}

bool is_set_by_create(const Object& object, std::string_view property) {
  static constexpr std::string_view kProperties[] = {
      "definition", "version",    "type",       "collation",     "default",       "generated",
      "virtual",    "start",      "increment",  "minimum",       "maximum",       "cache",
      "cycle",      "identity",   "inherits",   "partition key", "access method", "not valid",
      "unique",     "constraint", "all tables", "all sequences", "parameters"};
  if (property == "unlogged") return object.kind == Kind::kTable;
  if (property == "not null") return object.kind == Kind::kDomain;
  return std::ranges::find(kProperties, property) != std::end(kProperties);
}

}  // namespace helium::diff::schema
