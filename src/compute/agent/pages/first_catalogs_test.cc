#include "compute/agent/pages/first_catalogs.h"

#include <gtest/gtest.h>

#include <span>

namespace helium::agent {
namespace {

TEST(FirstCatalogs, ARewrittenSharedCatalogIsFoundThroughTheRelationMap) {
  const uint32_t map[] = {0x592717, 2, 1262, 1262, 1260, 16400};
  const auto bytes = std::as_bytes(std::span(map));
  wire::BootstrapReply bootstrap;
  bootstrap.files.push_back({"global/pg_filenode.map", 0600, Bytes(bytes.begin(), bytes.end())});
  EXPECT_EQ(first_catalogs(bootstrap, false).at(0).relnode, 16400u);
  bootstrap.files[0].content.pop_back();
  EXPECT_EQ(first_catalogs(bootstrap, false).at(0).relnode, 1260u);
}

}  // namespace
}  // namespace helium::agent
