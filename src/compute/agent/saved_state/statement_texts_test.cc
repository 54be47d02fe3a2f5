// Goal: no string constant is left in the saved texts of pg_stat_statements, and other texts are unchanged.

#include "compute/agent/saved_state/statement_texts.h"

#include <gtest/gtest.h>

#include <vector>

namespace helium::agent {
namespace {

// Returns a file of PostgreSQL 15.
Bytes statements_file_with(const std::vector<std::string>& texts) {
  ByteWriter out;
  for (const uint32_t field : {0x20220408u, 1500u, static_cast<uint32_t>(texts.size())}) out.u32(field);
  for (const std::string& text : texts) {
    out.raw(Bytes(344, std::byte{7}));
    out.u32(static_cast<uint32_t>(text.size()));
    out.zeros(12);
    out.raw(text.c_str(), text.size() + 1);
  }
  out.raw(Bytes(16, std::byte{9}));
  return out.take();
}

TEST(StatementTexts, ATextEndsAtItsFirstStringConstant) {
  EXPECT_EQ(cut_at_string_constant("ALTER ROLE a PASSWORD 'x' LOGIN"), "ALTER ROLE a PASSWORD '...'");
  EXPECT_EQ(cut_at_string_constant(R"(ALTER ROLE "a--""/*" PASSWORD E'\'x')"),
            R"(ALTER ROLE "a--""/*" PASSWORD E'...')");
  EXPECT_EQ(cut_at_string_constant("/* \" /* */ */ DO $a$ x $a$"), "/* \" /* */ */ DO '...'");
  EXPECT_EQ(cut_at_string_constant("-- \" /*\rDO $$x$$"), "-- \" /*\rDO '...'");
  for (const char* unchanged : {"", "/* app='shop' */ SELECT a$b$, \"it's\" FROM t WHERE x = $1 -- it's", "\"", "$"})
    EXPECT_EQ(cut_at_string_constant(unchanged), unchanged);
}

TEST(StatementTexts, AFileIsRewrittenOnlyIfAllOfItIsUnderstood) {
  Bytes file = statements_file_with({"SET a.b = 'a long secret'", "SELECT $1", "DO ''"});
  EXPECT_EQ(cut_statement_texts(file), statements_file_with({"SET a.b = '...'", "SELECT $1", "DO '...'"}));
  for (size_t size = 0; size < file.size(); ++size)
    EXPECT_FALSE(cut_statement_texts(ByteView(file).first(size))) << size;
  file.push_back(std::byte{0});
  EXPECT_FALSE(cut_statement_texts(file));
}

}  // namespace
}  // namespace helium::agent
