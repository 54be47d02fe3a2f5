#include "control/admin/dispatch.h"

#include <gtest/gtest.h>

#include "common/base/text/json.h"

namespace helium::admin {
namespace {

// The cluster has no stored state, which these commands do not read.
CommandProgress run_to_end(const char* request) {
  const auto cluster = std::make_shared<state::Cluster>(state::Cluster::locate().value());
  CommandProgress progress = start_command(cluster, parse_json(request).get<CommandRequest>()).value();
  while (!progress.has_ended) {
    const std::vector<PrintedText> earlier = progress.output;
    progress = wait_for_command(progress.id).value();
    progress.output.insert(progress.output.begin(), earlier.begin(), earlier.end());
  }
  EXPECT_FALSE(wait_for_command(progress.id)) << "a delivered result must be forgotten, because it may have a secret";
  progress.id = "ID";
  return progress;
}

TEST(Dispatch, TheMessagesHaveTheirDocumentedForm) {
  EXPECT_EQ(
      nlohmann::json(run_to_end(R"({"name": "delete_tenant", "arguments": {"1": "", "2": {"of_anything": true}}})")),
      parse_json(R"({"id": "ID", "output": [], "has_ended": true, "error": "the tenant id is empty", "hint": ""})"));
  EXPECT_EQ(nlohmann::json(PrintedText{false, "a\n"}), parse_json(R"({"is_result": false, "text": "a\n"})"));
}

TEST(Dispatch, ARequestOfAnotherReleaseRunsNothing) {
  for (const auto& [request, error] :
       {std::pair{R"({"name": "other", "arguments": {}})", "does not have this command"},
        {R"({"name": "delete_tenant", "arguments": {"1": ""}})", "argument 2"},
        {R"({"name": "delete_tenant", "arguments": {"1": 7, "2": {}}})", "argument 1"},
        {R"({"name": "delete_tenant", "arguments": {"1": "", "2": {}, "3": 0}})", "all options"}})
    EXPECT_TRUE(run_to_end(request).error.value_or("").contains(error)) << request;
}

}  // namespace
}  // namespace helium::admin
