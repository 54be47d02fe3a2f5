// Goal: every message gets the response that its revision of the protocol requires, and no input reaches a tool
// unchecked.

#include "control/features/mcp/protocol.h"

#include <gtest/gtest.h>
#include "common/base/text/json.h"

namespace helium::mcp {
namespace {

class UnusedBackend : public Backend {
  json request(const std::string&, const Path&, const Query&, const json&) override { throw ToolError{"no API"}; }
  SqlSession open_session(const std::string&) override { throw ToolError{"no SQL"}; }
  BranchTimeline find_timeline(const std::string&) override { throw ToolError{"no branches"}; }
  UnmergedRange find_unmerged(const std::string&, const std::string&, const std::string&) override { return {}; }
  StatementLog& statement_log() override { throw ToolError{"no log"}; }
};

std::pair<int, json> exchange(const std::string& body, std::map<std::string, std::string> headers = {}) {
  UnusedBackend backend;
  const http::Response response = serve_message({.headers = std::move(headers), .body = body}, all_tools(), backend);
  return {response.status, try_parse_json(response.body)};
}

std::string rpc(const char* method, const json& params = json::object()) {
  return json{{"jsonrpc", "2.0"}, {"id", 7}, {"method", method}, {"params", params}}.dump();
}

TEST(Protocol, InitializeAgreesOnAKnownVersionOrOffersTheNewest) {
  EXPECT_EQ(exchange(rpc("initialize", {{"protocolVersion", "2025-06-18"}})).second["result"]["protocolVersion"],
            "2025-06-18");
  EXPECT_EQ(exchange(rpc("initialize", {{"protocolVersion", 3}})).second["result"]["protocolVersion"], "2025-11-25");
  EXPECT_EQ(exchange(R"({"jsonrpc": "2.0", "method": "notifications/initialized"})").first, 202);
}

TEST(Protocol, AStatelessRequestNeedsASupportedVersionAndMatchingHeaders) {
  json params{{"name", "list_projects"}, {"_meta", {{"io.modelcontextprotocol/protocolVersion", "2026-07-28"}}}};
  const std::map<std::string, std::string> headers{
      {"mcp-protocol-version", "2026-07-28"}, {"mcp-method", "tools/call"}, {"mcp-name", "list_projects"}};
  EXPECT_EQ(exchange(rpc("tools/call", params), headers).second["result"]["resultType"], "complete");
  for (const auto& [name, value] : headers) {
    auto changed = headers;
    changed[name] = "other";
    EXPECT_EQ(exchange(rpc("tools/call", params), changed).second["error"]["code"], -32020) << name;
  }
  EXPECT_EQ(exchange(rpc("tools/list"), headers).first, 400);
  params["_meta"]["io.modelcontextprotocol/protocolVersion"] = "2099-01-01";
  auto [status, response] = exchange(rpc("tools/call", params), headers);
  EXPECT_EQ(status, 400);
  EXPECT_EQ(response["error"]["data"]["supported"][0], "2026-07-28");
}

TEST(Protocol, MalformedMessagesAreRejected) {
  for (const std::string& body : std::vector<std::string>{
           "", "{", "[]", "3", "[" + rpc("ping") + "]", std::string(30'000, '[') + std::string(30'000, ']'),
           R"({"jsonrpc": "2.0", "id": {}, "method": "ping"})", R"({"jsonrpc": "2.0", "id": 1, "method": 2})"})
    EXPECT_EQ(exchange(body).first, 400) << body.substr(0, 60);
  EXPECT_EQ(exchange(rpc("resources/list")).second["error"]["code"], -32601);
  EXPECT_EQ(exchange(rpc("tools/call", 5)).second["error"]["code"], -32602);
}

TEST(Protocol, AnArgumentOfAnyWrongTypeIsAnErrorOfTheTool) {
  for (const Tool& tool : all_tools()) {
    for (const Parameter& parameter : tool.parameters) {
      const json params{{"name", tool.name}, {"arguments", {{parameter.name, {{"an", "object"}}}}}};
      json result = exchange(rpc("tools/call", params)).second["result"];
      EXPECT_EQ(result["isError"], true);
      EXPECT_TRUE(result["content"][0]["text"].get<std::string>().contains("must match")) << params;
    }
  }
}

}  // namespace
}  // namespace helium::mcp
