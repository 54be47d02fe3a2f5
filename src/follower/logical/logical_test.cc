// Goal: the pure parts of the logical mode lose no change.
// Method: parse messages that are written as in PostgreSQL's manual, and compare combined changes with a model.

#include <gtest/gtest.h>

#include <random>

#include "follower/logical/applier.h"
#include "follower/logical/net_changes.h"
#include "follower/logical/visibility.h"

namespace helium::follower::logical {
namespace {

using namespace std::string_view_literals;

TEST(Visibility, FollowsTheSnapshotAcrossAWraparound) {
  const Visibility snapshot("4294967290:4294967306:4294967290,4294967300");
  for (const uint32_t xid : {4294967289u, 4294967291u, 3u, 9u}) EXPECT_TRUE(snapshot.sees(xid)) << xid;
  for (const uint32_t xid : {4294967290u, 4u, 10u, 11u}) EXPECT_FALSE(snapshot.sees(xid)) << xid;
  EXPECT_TRUE(Visibility("7:7:").sees(6));
  EXPECT_FALSE(Visibility().sees(4294967289u));
}

TEST(Pgoutput, ParsesAnUpdateAndRefusesEachTruncation) {
  const auto bytes = "U\0\0\x40\1K\0\2t\0\0\0\1xnN\0\2t\0\0\0\2yzu"sv;
  const Result<Message> message = parse_pgoutput(bytes);
  ASSERT_TRUE(message);
  EXPECT_EQ(message->table, 16385u);
  const RowChange expected{RowChange::kUpdate, {{Field::kText, "x"}, {}}, {{Field::kText, "yz"}, {Field::kUnchanged}}};
  EXPECT_TRUE(message->change == expected);
  for (size_t size = 0; size < bytes.size(); ++size) EXPECT_FALSE(parse_pgoutput(bytes.substr(0, size))) << size;
  EXPECT_FALSE(parse_pgoutput("I\0\0\x40\1N\0\1t\0\0\0\1\0"sv));
}

TEST(NetChanges, HaveTheEffectOfTheSingleChanges) {
  for (unsigned seed = 0; seed < 300; ++seed) {
    std::minstd_rand random(seed);
    const Parameters start{{"0", "a"}, {"1", "b"}, {"2", "c"}};
    Parameters model = start, result = start;
    std::vector<RowChange> changes;
    for (int step = 0; step < 12; ++step) {
      const Field key{Field::kText, std::to_string(random() % 5)}, other{Field::kText, std::to_string(random() % 5)},
          value{Field::kText, std::to_string(step)};
      if (!model.contains(key.text)) {
        changes.push_back({RowChange::kInsert, {}, {key, value}});
        model[key.text] = value.text;
      } else if (!model.contains(other.text)) {
        changes.push_back({RowChange::kUpdate, {key, {}}, {other, {Field::kUnchanged}}});
        model[other.text] = model[key.text];
        model.erase(key.text);
      } else if (random() % 2) {
        changes.push_back({RowChange::kUpdate, {}, {key, value}});
        model[key.text] = value.text;
      } else {
        changes.push_back({RowChange::kDelete, {key, {}}});
        model.erase(key.text);
      }
    }
    const std::vector<NetChange> rows = combine_changes(changes, {0});
    for (const NetChange& row : rows)
      if (row.before) {
        ASSERT_EQ(result.erase(row.before->at(0).text), 1u) << seed;
      }
    for (const NetChange& row : rows)
      if (!row.is_deleted)
        result[row.after[0]->text] +=
            row.after[1]->state == Field::kText ? row.after[1]->text : start.at(row.before->at(0).text);
    ASSERT_TRUE(result == model) << seed;
  }
}

TEST(Treatment, TrustsTheStreamOnlyIfItHasEveryChange) {
  const Table table{.file = "1", .version = "1", .key_version = "1", .membership = "1", .is_readable = true};
  const auto after_changing = [&](auto... fields) {
    Table after = table;
    ((after.*fields = "2"), ...);
    return choose_treatment(table, after, true);
  };
  EXPECT_EQ(after_changing(&Table::name), Treatment::kApply);
  EXPECT_EQ(after_changing(&Table::version), Treatment::kRefetch);
  EXPECT_EQ(after_changing(&Table::version, &Table::key_version), Treatment::kCopyIfChanged);
  EXPECT_EQ(after_changing(&Table::file), Treatment::kCopy);
  EXPECT_EQ(after_changing(&Table::membership), Treatment::kCompare);
  EXPECT_EQ(choose_treatment(table, table, false), Treatment::kCompare);
}

}  // namespace
}  // namespace helium::follower::logical
