#include "compute/transfer/copy/masking_plan.h"

#include <gtest/gtest.h>

#include <sstream>

#include "compute/transfer/copy/restore_log.h"

namespace helium::transfer {
namespace {

// The column `key` of table c refers to that of b, which refers to that of a.
SourceDatabase chain_of_tables() {
  SourceDatabase database{"db"};
  for (const char* name : {"a", "b", "c"})
    database.tables.push_back({"s", name, {{.name = "key", .type = ValueType::kText}}});
  database.foreign_keys = {{2, 1, "ONLY s.b", {{"key", "key", "="}}}, {1, 0, "ONLY s.a", {{"key", "key", "="}}}};
  return database;
}

MaskingRule key_rule(const char* table, MaskKind kind, const char* argument = "") {
  return {"db", "s", table, "key", {kind, argument}};
}

TEST(MaskingPlan, ForeignKeysInheritTheRuleAndShareTheFormat) {
  SourceDatabase database = chain_of_tables();
  database.tables[0].columns[0].format.is_unique = true;
  database.tables[2].columns[0].format.max_length = 25;
  EXPECT_TRUE(plan_masking(database, {key_rule("a", MaskKind::kEmail)}, false).empty());
  for (const SourceTable& table : database.tables) {
    EXPECT_EQ(table.columns[0].mask->kind, MaskKind::kEmail);
    EXPECT_EQ(table.columns[0].format, (HashFormat{25, true}));
  }
}

TEST(MaskingPlan, OnlyTheReferencedColumnNeedsARuleEvenInACycle) {
  for (const bool has_cycle : {false, true}) {
    SourceDatabase database = chain_of_tables();
    if (has_cycle) database.foreign_keys.push_back({0, 2, "ONLY s.c", {{"key", "key", "="}}});
    EXPECT_TRUE(plan_masking(database, {}, false).empty());
    for (const SourceTable& table : database.tables) {
      EXPECT_EQ(table.columns[0].needs_rule, table.name == "a");
      EXPECT_FALSE(table.columns[0].mask);
    }
  }
}

TEST(MaskingPlan, AForeignKeyCannotKeepAMaskedValue) {
  SourceDatabase database = chain_of_tables();
  EXPECT_EQ(plan_masking(database, {key_rule("a", MaskKind::kName), key_rule("c", MaskKind::kKeep)}, false).size(), 1u);
  // The column also refers to a column that is kept because it has no rule.
  database = chain_of_tables();
  database.foreign_keys = {{2, 1, "ONLY s.b", {{"key", "key", "="}}}, {2, 0, "ONLY s.a", {{"key", "key", "="}}}};
  EXPECT_EQ(plan_masking(database, {key_rule("a", MaskKind::kName)}, true).size(), 1u);
}

TEST(MaskingPlan, AnExpressionIsEvaluatedOnTheReferencedRow) {
  SourceDatabase database = chain_of_tables();
  EXPECT_TRUE(plan_masking(database, {key_rule("a", MaskKind::kExpression, "f(key)")}, false).empty());
  EXPECT_EQ(
      value_sql(database, database.tables[1], database.tables[1].columns[0]),
      "(SELECT (f(key)\n) FROM (SELECT * FROM ONLY s.a helium_row WHERE helium_row.\"key\" = \"b\".\"key\") \"a\")");
}

TEST(MaskingPlan, GeneratedColumnsAndTablesOfExtensionsNeedNoRule) {
  SourceDatabase database = chain_of_tables();
  database.foreign_keys.clear();
  database.tables[0].columns[0].is_generated = true;
  database.tables[1].extension_filter = database.tables[2].extension_filter = "";
  SourceDatabase with_rule = database;
  EXPECT_TRUE(plan_masking(database, {key_rule("c", MaskKind::kNull)}, false).empty());
  for (const SourceTable& table : database.tables) {
    EXPECT_FALSE(table.columns[0].needs_rule);
    EXPECT_EQ(table.is_copied, table.name != "b");
  }
  EXPECT_EQ(plan_masking(with_rule, {key_rule("a", MaskKind::kNull)}, false).size(), 1u);
}

// Returns a table that has only the column `key`, and no foreign key.
SourceTable lone_table(const char* name, ValueType type = ValueType::kText) {
  return {"s", name, {{.name = "key", .type = type}}};
}

std::string masked_key(const SourceTable& table, const std::string& value) {
  std::string row;
  EXPECT_TRUE(RowMasker(table, KeyedHash(Bytes(32))).append(value + "\n", row));
  return row;
}

// The attacker knows every original value of table a with its pseudonym, and looks up those of the other tables.
TEST(MaskingPlan, KnownValuesRevealOnlyTheColumnsThatMustJoin) {
  using enum MaskKind;
  for (const auto& [kind, type] :
       {std::pair(kEmail, ValueType::kText), std::pair(kName, ValueType::kText), std::pair(kUuid, ValueType::kText),
        std::pair(kNumber, ValueType::kText), std::pair(kNumber, ValueType::kNumber)}) {
    SourceDatabase database = chain_of_tables();
    for (const char* name : {"child", "grouped", "unrelated", "other group", "erased"})
      database.tables.push_back(lone_table(name));
    for (SourceTable& table : database.tables) table.columns[0].type = type;
    database.tables[3].parents = {0};
    database.tables[3].columns[0].format.is_unique = database.tables[4].columns[0].format.ignores_case = true;
    // A column that becomes NULL refers to two tables, and does not connect their keys.
    for (const size_t referenced : {0, 5}) database.foreign_keys.push_back({7, referenced, "", {{"key", "key", "="}}});
    std::vector<MaskingRule> rules{key_rule("a", kind), key_rule("grouped", kind), key_rule("other group", kind),
                                   key_rule("unrelated", kind), key_rule("erased", kNull)};
    rules[0].join_group = rules[1].join_group = "g";
    rules[2].join_group = "h";
    // The second database has a table with the same name as one in the first, and a member of the group.
    SourceDatabase second{"second", {database.tables[5], database.tables[3]}};
    second.tables[1].parents.clear();
    rules.push_back({"second", "s", "unrelated", "key", {kind}});
    rules.push_back({"second", "s", "child", "key", {kind}, "g"});
    ASSERT_TRUE(plan_masking(database, rules, false).empty());
    ASSERT_TRUE(plan_masking(second, rules, false).empty());

    const auto count_found = [](const SourceTable& known, const SourceTable& attacked) {
      int found = 0;
      for (int value = 123'456; value < 123'476; ++value)
        found += masked_key(known, std::to_string(value)) == masked_key(attacked, std::to_string(value));
      return found;
    };
    for (size_t table = 1; table < 8; ++table)
      EXPECT_EQ(count_found(database.tables[0], database.tables[table]), table <= 4 ? 20 : 0) << name_of(kind) << table;
    EXPECT_EQ(count_found(database.tables[0], second.tables[1]), 20) << name_of(kind);
    EXPECT_EQ(count_found(database.tables[5], second.tables[0]), 0) << name_of(kind);
  }
}

TEST(MaskingPlan, AJoinGroupHasOneKindAndOneName) {
  SourceDatabase database = chain_of_tables();
  database.tables.push_back(lone_table("d"));
  const auto count_problems = [&](const char* table, MaskKind kind, const char* group) {
    SourceDatabase planned = database;
    const std::vector<std::string> problems = plan_masking(
        planned, {{"db", "s", "a", "key", {MaskKind::kUuid}, "g"}, {"db", "s", table, "key", {kind}, group}}, true);
    return problems.size() + plan_join_groups({&planned, 1}).size();
  };
  EXPECT_EQ(count_problems("c", MaskKind::kUuid, "g"), 0u);
  EXPECT_EQ(count_problems("c", MaskKind::kUuid, "h"), 1u);
  EXPECT_EQ(count_problems("d", MaskKind::kName, "g"), 1u);
}

TEST(MaskingPlan, AJoinGroupJoinsOrIsRefused) {
  using enum MaskKind;
  struct Member {
    MaskKind kind;
    HashFormat format{};
    ValueType type = ValueType::kText;
  };
  for (const char* second : {"db", "other"}) {
    SCOPED_TRACE(second);
    const auto outcome = [&](const Member& a, const Member& b, const char* value = "Ann") -> std::string {
      std::vector<SourceDatabase> databases{{"db"}};
      if (databases[0].name != second) databases.push_back({second});
      databases.front().tables.push_back({"s", "a", {{.name = "key", .type = a.type, .format = a.format}}});
      databases.back().tables.push_back({"s", "b", {{.name = "key", .type = b.type, .format = b.format}}});
      const std::vector<MaskingRule> rules{{"db", "s", "a", "key", {a.kind}, "g"},
                                           {second, "s", "b", "key", {b.kind}, "g"}};
      for (SourceDatabase& database : databases)
        if (!plan_masking(database, rules, false).empty()) return "refused";
      if (!plan_join_groups(databases).empty()) return "refused";
      const std::string masked = masked_key(databases.front().tables.front(), value);
      return masked == masked_key(databases.back().tables.back(), value) ? "joins" : "differs";
    };
    EXPECT_EQ(outcome({kEmail}, {kEmail, {.max_length = 20}}), "joins");
    EXPECT_EQ(outcome({kName, {.is_unique = true}}, {kName}), "joins");
    EXPECT_EQ(outcome({kEmail}, {kEmail, {.ignores_case = true}}), "joins");
    EXPECT_EQ(outcome({kEmail}, {kEmail, {.ignores_padding = true}}, "Ann  "), "joins");
    EXPECT_EQ(outcome({kUuid}, {kUuid, {}, ValueType::kUuid}), "joins");
    EXPECT_EQ(outcome({kEmail}, {kName}), "refused");
    EXPECT_EQ(outcome({kNumber}, {kNumber, {}, ValueType::kNumber}, "12345"), "refused");
    EXPECT_EQ(outcome({kEmail, {.is_unique = true}}, {kEmail, {.max_length = 20}}), "refused");
  }
}

TEST(MaskingPlan, TheBoundsOfListPartitionsMustNotShowMaskedValues) {
  for (const MaskKind kind : {MaskKind::kKeep, MaskKind::kExpression, MaskKind::kName, MaskKind::kNull}) {
    SourceDatabase database = chain_of_tables();
    database.tables[2].columns[0].is_list_key = true;
    EXPECT_EQ(plan_masking(database, {key_rule("a", kind, "f(key)")}, false).empty(),
              kind == MaskKind::kKeep || kind == MaskKind::kExpression);
  }
}

MaskingRule table_rule(const char* table, MaskKind kind) { return {"db", "s", table, "*", {kind}}; }

TEST(MaskingPlan, TheRuleOfATableNeverUnmasksAColumn) {
  using enum MaskKind;
  // The mask of a.key reaches c through b and the child through its second parent, also if a and b are not copied.
  for (const MaskKind kind : {kKeep, kEmpty}) {
    SourceDatabase database = chain_of_tables();
    for (const char* name : {"plain", "child"}) database.tables.push_back(lone_table(name));
    database.tables[4].parents = {3, 1};
    database.tables[2].columns.push_back({.name = "other"});
    const std::vector<std::string> problems =
        plan_masking(database,
                     {key_rule("a", kName), table_rule("a", kind), table_rule("b", kind), table_rule("c", kKeep),
                      key_rule("plain", kKeep), table_rule("child", kKeep)},
                     false);
    EXPECT_EQ(problems.size(), kind == kEmpty ? 1u : 0u) << "c cannot refer to an empty table";
    for (const size_t table : {2, 4}) EXPECT_EQ(database.tables[table].columns[0].mask->kind, kName) << table;
    EXPECT_EQ(database.tables[2].columns[1].origin, MaskOrigin::kTable);
    EXPECT_EQ(database.tables[1].is_copied, kind == kKeep);
    EXPECT_TRUE(database.tables[4].is_copied);
  }

  // The referenced column is computed from a masked one.
  SourceDatabase database = chain_of_tables();
  database.tables[0].columns[0].is_generated = true;
  database.tables[0].columns.push_back({.name = "source"});
  EXPECT_TRUE(plan_masking(database,
                           {{"db", "s", "a", "source", {kNull}}, table_rule("b", kKeep), table_rule("c", kKeep)}, false)
                  .empty());
  EXPECT_TRUE(database.tables[1].columns[0].needs_rule);
}

TEST(MaskingPlan, AnEmptyTableEmptiesItsChildrenAndKeepsNothingElse) {
  using enum MaskKind;
  SourceDatabase database = chain_of_tables();
  for (const char* name : {"grandchild", "child"}) database.tables.push_back(lone_table(name));
  database.tables[3].parents = {4};
  database.tables[4].parents = {0};
  SourceDatabase without_null = database;
  EXPECT_TRUE(plan_masking(database, {table_rule("a", kEmpty), key_rule("b", kNull)}, false).empty());
  for (const SourceTable& table : database.tables) {
    EXPECT_EQ(table.is_copied, table.name == "b" || table.name == "c");
    EXPECT_FALSE(table.columns[0].needs_rule);
  }
  EXPECT_EQ(plan_masking(without_null, {table_rule("a", kEmpty)}, false).size(), 1u);
  EXPECT_TRUE(without_null.tables[1].columns[0].needs_rule);
}

TEST(MaskingPlan, OnlyKeepAndEmptyAreRulesOfATable) {
  for (const MaskingRule& rule :
       {table_rule("d", MaskKind::kNull), table_rule("missing", MaskKind::kKeep), key_rule("d", MaskKind::kEmpty)}) {
    SourceDatabase database{"db", {lone_table("d")}};
    EXPECT_EQ(plan_masking(database, {rule}, true).size(), 1u);
  }
  // A column with the name * gets the rule, and the other columns are not kept.
  SourceDatabase database{"db", {lone_table("d")}};
  database.tables[0].columns.push_back({.name = "*"});
  EXPECT_TRUE(plan_masking(database, {table_rule("d", MaskKind::kKeep)}, false).empty());
  EXPECT_TRUE(database.tables[0].columns[0].needs_rule);
}

TEST(RowMasker, ReadsOnlyWhatItNeedsAndEscapesConstants) {
  const KeyedHash hash(Bytes(32));
  SourceTable table{"s", "t"};
  for (const Mask& mask : {Mask{MaskKind::kNull}, Mask{MaskKind::kConstant, "a\t\\N"}, Mask(), Mask{MaskKind::kEmail}})
    table.columns.push_back({.name = "x", .type = ValueType::kText, .mask = mask});
  std::string out;
  const RowMasker masker(table, hash);
  EXPECT_TRUE(masker.append("k\\t\t\\N\n", out));
  EXPECT_TRUE(masker.append("\t\n", out));
  EXPECT_EQ(out, "\\N\ta\\t\\\\N\tk\\t\t\\N\n\\N\ta\\t\\\\N\t\t" + hash.for_group("").email("", {}) + "\n");
  EXPECT_FALSE(masker.append("a\tb\tc\n", out));

  table.columns.resize(1);
  out.clear();
  EXPECT_TRUE(RowMasker(table, hash).append("secret\n", out));
  EXPECT_EQ(out, "\\N\n");
}

RestoreErrors errors_of(const std::string& entry, const std::string& message,
                        const std::string& last_line = "pg_restore: warning: errors ignored on restore: 1") {
  std::istringstream log("pg_restore: from TOC entry 12; 2606 16390 " + entry +
                         " owner\npg_restore: error: could not execute query: ERROR:  " + message + "\n" + last_line);
  return read_restore_errors(log, true);
}

TEST(RestoreLog, AnErrorQuotesNoValue) {
  EXPECT_EQ(errors_of("INDEX i", "invalid input syntax for type integer: \"secret\"").failure,
            "could not create INDEX i");
  EXPECT_EQ(errors_of("INDEX i", "could not create unique index \"i\"\nDETAIL:  Key (a, b)=(secret, 1) is duplicated.")
                .failure,
            "could not create INDEX i: could not create unique index \"i\" (columns: a, b)");
}

TEST(RestoreLog, AnOmittedObjectDoesNotHideThatTheRestoreWasInterrupted) {
  EXPECT_EQ(errors_of("EVENT TRIGGER e", "permission denied").failure, "");
  EXPECT_EQ(errors_of("EVENT TRIGGER e", "permission denied", "").failure, "pg_restore did not finish");
}

TEST(RestoreLog, OnlySomeObjectsMayBeLeftOut) {
  EXPECT_EQ(errors_of("EVENT TRIGGER e", "permission denied to create event trigger").omitted.size(), 1u);
  EXPECT_FALSE(errors_of("POLICY t p", "permission denied for function f").failure.empty());
  EXPECT_FALSE(is_restored_entry("4; 0 0 USER MAPPING - USER MAPPING u SERVER s owner"));
  EXPECT_TRUE(is_restored_entry("5; 1259 16386 TABLE public USER MAPPING owner"));
}

}  // namespace
}  // namespace helium::transfer
