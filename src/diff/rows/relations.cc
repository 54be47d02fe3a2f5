#include "diff/rows/relations.h"

#include <algorithm>
#include <set>
#include <sstream>

#include "common/base/text/json.h"
#include "diff/base/quote.h"

namespace helium::diff::rows {
namespace {

// 16384 is FirstNormalObjectId. A partition whose concurrent detachment has begun is no longer read with its parent.
constexpr const char* kRelationsQuery = R"(
  SELECT c.oid, n.nspname, c.relname, c.relkind, c.relpersistence = 'u', c.relam = 2, c.reltablespace, c.relfilenode,
         c.relnatts,
         (SELECT inhparent FROM pg_inherits WHERE inhrelid = c.oid AND c.relispartition AND NOT inhdetachpending),
         EXISTS (SELECT FROM pg_depend WHERE classid = 1259 AND objid = c.oid AND deptype = 'e' OFFSET 0),
         EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid OFFSET 0) OR
           EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid OFFSET 0),
         (SELECT json_agg(inhparent::int8) FROM pg_inherits WHERE inhrelid = c.oid AND c.relkind = 'f')
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE c.oid >= 16384 AND c.relkind IN ('r', 'p', 'f', 'm', 'S') AND c.relpersistence <> 't'
    AND n.nspname NOT IN ('helium', 'pg_catalog', 'information_schema')
  ORDER BY c.oid)";

constexpr const char* kColumnsQuery = R"(
  SELECT attrelid, attnum, attname, atttypid, format_type(atttypid, atttypmod),
         CASE WHEN atthasmissing THEN array_to_string(attmissingval, '') END, attgenerated, attidentity = 'a', attnotnull
  FROM pg_attribute WHERE attrelid = ANY ($1::oid[]) AND attnum > 0 AND NOT attisdropped ORDER BY attrelid, attnum)";

constexpr const char* kKeysQuery = R"(
  SELECT indrelid, indisprimary, indnkeyatts, indkey FROM pg_index
  WHERE indrelid = ANY ($1::oid[]) AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL
  ORDER BY indrelid, NOT indisprimary, indnkeyatts, indkey::text)";

// 1259 is pg_class, and 2604 is pg_attrdef.
constexpr const char* kSequenceUsesQuery = R"(
  SELECT refobjid, refobjsubid, objid FROM pg_depend
  WHERE classid = 1259 AND objid = ANY ($1::oid[]) AND refclassid = 1259 AND deptype IN ('a', 'i')
  UNION ALL
  SELECT a.adrelid, a.adnum, d.refobjid FROM pg_depend d JOIN pg_attrdef a ON a.oid = d.objid
  WHERE d.classid = 2604 AND d.refclassid = 1259 AND d.refobjid = ANY ($1::oid[]))";

// Returns one row for each type, and further rows for its parts and labels.
constexpr const char* kTypesQuery = R"(
  SELECT t.oid, t.typoutput::text, x.number, x.oid, x.label
  FROM pg_type t LEFT JOIN LATERAL (
    SELECT 0, t.typelem, NULL::name WHERE t.typelem <> 0
    UNION ALL SELECT 0, t.typbasetype, NULL WHERE t.typbasetype <> 0
    UNION ALL SELECT 0, rngsubtype, NULL FROM pg_range WHERE t.typtype IN ('r', 'm') AND t.oid IN (rngtypid, rngmultitypid)
    UNION ALL SELECT attnum, atttypid, NULL FROM pg_attribute
              WHERE t.typtype = 'c' AND attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped
    UNION ALL SELECT 0, oid, enumlabel FROM pg_enum WHERE t.typtype = 'e' AND enumtypid = t.oid
  ) x (number, oid, label) ON true
  WHERE t.oid = ANY ($1::oid[]) ORDER BY 1, 3, 4)";

// A type that is nested deeper than this stays unknown, so the tables that use it are compared completely.
constexpr int kMaxTypeDepth = 16;

Values oid_array(const std::set<uint32_t>& oids) {
  std::vector<std::string> texts;
  for (const uint32_t oid : oids) texts.push_back(std::to_string(oid));
  return {array_text(texts)};
}

class FactsReader {
 public:
  explicit FactsReader(Session& session) : session_(session) {}

  Result<StateFacts> read() && {
    HELIUM_TRY(read_relations());
    if (!tables_.empty()) {
      HELIUM_TRY(read_columns());
      HELIUM_TRY(read_keys());
      HELIUM_TRY(read_types());
      if (!sequences_.empty()) HELIUM_TRY(read_sequence_uses());
    }
    return std::move(facts_);
  }

 private:
  RelationFacts* find_relation(uint32_t oid) {
    const auto found = facts_.relations.find(oid);
    return found == facts_.relations.end() ? nullptr : &found->second;
  }

  Status read_relations() {
    HELIUM_ASSIGN(const Row database,
                  session_.query_one("SELECT oid, dattablespace, EXISTS (SELECT FROM pg_largeobject_metadata) "
                                     "FROM pg_database WHERE datname = current_database()"));
    facts_.database = database.oid(0);
    facts_.has_large_objects = database.boolean(2);
    HELIUM_ASSIGN(const std::vector<Row> rows, session_.query(kRelationsQuery));
    for (const Row& row : rows) {
      RelationFacts relation{.name = {.oid = row.oid(0), .schema = row.text(1), .name = row.text(2)},
                             .kind = row.text(3).c_str()[0],
                             .is_unlogged = row.boolean(4),
                             .is_heap = row.boolean(5),
                             .is_in_extension = row.boolean(10),
                             .is_in_tree = row.boolean(11),
                             .file = {row.oid(6) != 0 ? row.oid(6) : database.oid(1), facts_.database, row.oid(7)},
                             .column_count = static_cast<int>(row.number(8)),
                             .parent = row.oid(9)};
      if (row.value(12)) parse_json(row.text(12)).get_to(relation.foreign_parents);
      if (relation.is_table()) tables_.insert(row.oid(0));
      if (relation.kind == 'S') sequences_.insert(row.oid(0));
      facts_.relations[row.oid(0)] = relation;
    }
    for (auto& [oid, relation] : facts_.relations) {
      if (RelationFacts* const parent = find_relation(relation.parent)) {
        parent->partitions.push_back(oid);
      } else {
        relation.parent = 0;
      }
    }
    return {};
  }

  Status read_columns() {
    HELIUM_ASSIGN(const std::vector<Row> rows, session_.query(kColumnsQuery, oid_array(tables_)));
    for (const Row& row : rows) {
      RelationFacts* const table = find_relation(row.oid(0));
      if (table == nullptr) continue;
      table->columns.push_back({.number = static_cast<int>(row.number(1)),
                                .name = row.text(2),
                                .type = row.oid(3),
                                .type_name = row.text(4),
                                .missing_value = row.value(5),
                                .is_stored_generated = row.text(6) == "s",
                                .is_virtual = row.text(6) == "v",
                                .is_identity_always = row.boolean(7)});
      if (row.boolean(8) && row.text(6) != "v") key_columns_.emplace(row.oid(0), row.number(1));
      unread_types_.insert(row.oid(3));
    }
    return {};
  }

  Status read_keys() {
    HELIUM_ASSIGN(const std::vector<Row> rows, session_.query(kKeysQuery, oid_array(tables_)));
    for (const Row& row : rows) {
      KeyFacts key{.is_primary = row.boolean(1)};
      std::istringstream numbers(row.text(3));
      bool is_usable = true;
      for (int64_t i = 0, number = 0; i < row.number(2) && numbers >> number; ++i) {
        is_usable = is_usable && key_columns_.contains({row.oid(0), number});
        if (std::ranges::count(key.columns, number) == 0) key.columns.push_back(static_cast<int>(number));
      }
      RelationFacts* const table = find_relation(row.oid(0));
      if (table != nullptr && is_usable && !key.columns.empty()) table->keys.push_back(std::move(key));
    }
    return {};
  }

  Status read_sequence_uses() {
    HELIUM_ASSIGN(const std::vector<Row> rows, session_.query(kSequenceUsesQuery, oid_array(sequences_)));
    for (const Row& row : rows) {
      RelationFacts* const table = find_relation(row.oid(0));
      if (table == nullptr) continue;
      for (ColumnFacts& column : table->columns) {
        if (column.number == row.number(1)) column.sequences.push_back(row.oid(2));
      }
    }
    return {};
  }

  Status read_types() {
    for (int depth = 0; depth < kMaxTypeDepth && !unread_types_.empty(); ++depth) {
      HELIUM_ASSIGN(const std::vector<Row> rows, session_.query(kTypesQuery, oid_array(unread_types_)));
      unread_types_.clear();
      for (const Row& row : rows) {
        TypeFacts& type = facts_.types[row.oid(0)];
        type.output_function = row.text(1);
        if (!row.is_null(4)) {
          type.labels[row.oid(3)] = row.text(4);
        } else if (!row.is_null(3)) {
          type.parts.emplace_back(row.number(2), row.oid(3));
          unread_types_.insert(row.oid(3));
        }
      }
      std::erase_if(unread_types_, [&](uint32_t oid) { return facts_.types.contains(oid); });
    }
    return {};
  }

  Session& session_;
  StateFacts facts_;
  std::set<uint32_t> tables_, sequences_, unread_types_;
  std::set<std::pair<uint32_t, int64_t>> key_columns_;  // the table and attnum of each column that a key may have
};

}  // namespace

const ColumnFacts* RelationFacts::column_named(std::string_view column_name) const {
  const auto found = std::ranges::find(columns, column_name, &ColumnFacts::name);
  return found == columns.end() ? nullptr : &*found;
}

const ColumnFacts* RelationFacts::column_numbered(int number) const {
  const auto found = std::ranges::find(columns, number, &ColumnFacts::number);
  return found == columns.end() ? nullptr : &*found;
}

std::vector<const RelationFacts*> StateFacts::leaves_of(const RelationFacts& table) const {
  // Each relation has one parent, so the walk ends if it starts at a table that has none.
  std::vector<const RelationFacts*> tree = {&table};
  for (size_t i = 0; i < tree.size() && tree.size() <= relations.size(); ++i) {
    for (const uint32_t partition : tree[i]->partitions) tree.push_back(&relations.at(partition));
  }
  std::erase_if(tree, [](const RelationFacts* relation) { return relation->kind == 'p'; });
  return tree;
}

Result<StateFacts> read_state_facts(Session& session) { return FactsReader(session).read(); }

}  // namespace helium::diff::rows
