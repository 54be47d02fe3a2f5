// Goal: any output of the program gives a result or an error, and only its reported errors reach the tenant.
#include "control/features/jobs/program_output.h"

#include <gtest/gtest.h>

#include "control/core/public_error.h"

namespace helium::jobs {
namespace {

TEST(ProgramOutputs, LinesMayArriveInAnyPieces) {
  const std::string_view text = "{\"progress\": {\"phase\": \"rows\", \"done\": 3}}\n[]\n{\"result\": {\"a\": 1}}\n";
  for (size_t cut = 0; cut <= text.size(); ++cut) {
    ProgramOutput output;
    output.add(text.substr(0, cut));
    output.add(text.substr(cut));
    EXPECT_EQ(output.take_progress().value().done, 3u);
    EXPECT_FALSE(output.take_progress());
    EXPECT_EQ(output.outcome(0).value(), json({{"a", 1}}));
  }
}

TEST(ProgramOutputs, OnlyErrorsAboutTheRequestArePublic) {
  const auto shown = [](std::string_view text) {
    ProgramOutput output;
    output.add(text);
    return control::public_text(output.outcome(1).error());
  };
  EXPECT_EQ(shown("{\"error\": {\"code\": \"not found\", \"message\": \"no t\", \"hint\": \"Add it.\"}}\n"),
            "no t. Add it.");
  EXPECT_EQ(shown("{\"error\": {\"code\": \"io\", \"message\": \"secret\"}}\n"), "internal server error");
  EXPECT_EQ(shown("secret\n{\"progress\": 7}\n{\"result\": 1"), "internal server error");
}

}  // namespace
}  // namespace helium::jobs
