// Goal: nothing from a database reaches the terminal as a control sequence, and differences stay visible.
#include "cli/changes/diff_text.h"

#include <gtest/gtest.h>
#include "common/base/text/json.h"

namespace helium::cli {
namespace {

TEST(DiffText, ControlCharactersAreEscaped) {
  EXPECT_EQ(terminal_text("a\x1b[2J\n\x7f"), "a\\x1b[2J\\n\\x7f");
  EXPECT_EQ(terminal_text("\xc2\x9b \xe2\x80\xae"), "\\u009b \\u202e");
  EXPECT_EQ(terminal_text("\x9b \xc0\x9b \xe2\x80"), "\\x9b \\xc0\\x9b \\xe2\\x80");
  EXPECT_EQ(terminal_text("\xc3\xa4 \xe2\x82\xac"), "\xc3\xa4 \xe2\x82\xac");
}

TEST(DiffText, EscapedJsonHasTheSameValue) {
  const nlohmann::json value{{"a", "\x1b\x7f\xc2\x9b\xc3\xa4"}};
  EXPECT_EQ(terminal_json(value), "{\"a\":\"\\u001b\\u007f\\u009b\xc3\xa4\"}");
  EXPECT_EQ(parse_json(terminal_json(value, 2)), value);
}

TEST(DiffText, NullDiffersFromText) {
  EXPECT_EQ(format_value(nullptr), "NULL");
  EXPECT_EQ(format_value("NULL"), "'NULL'");
  EXPECT_EQ(format_value(""), "''");
  EXPECT_EQ(format_value("it's"), "'it''s'");
  EXPECT_EQ(format_value("-9.90"), "-9.90");
}

TEST(DiffText, AChangeAtTheEndOfALongValueIsShown) {
  const std::string start(500, 'x');
  const std::string line = format_row({{"key", {"id"}}}, {{"change", "changed"},
                                                          {"changed_columns", {"v"}},
                                                          {"old", {{"id", "1"}, {"v", start + "old"}}},
                                                          {"new", {{"id", "1"}, {"v", start + "new"}}}});
  EXPECT_TRUE(line.contains("xold'") && line.contains("xnew'") && line.size() < 120) << line;
}

}  // namespace
}  // namespace helium::cli
