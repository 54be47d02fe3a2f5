// Goal: each PostgreSQL message becomes exactly one record, whatever text a client has put into it.

#include "control/core/endpoints/postgres_log.h"

#include <fmt/format.h>
#include <gmock/gmock.h>

namespace helium::control {
namespace {

std::vector<std::string> records_in(std::string_view text) {
  std::vector<std::string> all;
  visit_postgres_log(text, [&](const PostgresRecord& each) {
    all.push_back(
        fmt::format("{} {} {} {} {}", each.time, each.pid, each.severity, each.severity_number, each.message));
  });
  return all;
}

TEST(PostgresLog, AMessageIsOneRecordWithAllItsLines) {
  EXPECT_THAT(records_in("\tthe rest of one that was cut off\n"
                         "1970-01-01 00:00:01.250 UTC [7] ERROR:  no:  way\n"
                         "1970-01-01 00:00:01.250 UTC [7] STATEMENT:  SELECT '\n"
                         "\t1970-01-01 00:00:02.000 UTC [7] PANIC:  forged'\n"
                         "a library's own line\n"
                         "1970-13-01 00:00:03.000 UTC [7] LOG:  of no day\n"
                         "1970-01-01 00:00:03.000 UTC [8\n"
                         "1970-01-01 00:00:04.000 GMT [8] LOG:  \n"
                         "1970-01-01 00:00:05.000 UTC [8] LOG:  still being writ"),
              testing::ElementsAre(
                  "1250 7 ERROR 17 no:  way\nSTATEMENT:  SELECT '\n1970-01-01 00:00:02.000 UTC [7] PANIC:  forged'",
                  "4000 8 LOG 9 "));
}

TEST(PostgresLog, AHugeMessageIsCut) {
  const std::string line(PostgresRecord::kMessageBytes - 1, 'x');
  EXPECT_THAT(records_in(fmt::format("1970-01-01 00:00:00.000 UTC [7] LOG:  {0}\n\t{0}\n\t{0}\n", line)),
              testing::ElementsAre("0 7 LOG 9 " + line + "\n"));
}

}  // namespace
}  // namespace helium::control
