#include "diff/base/row_identity.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <map>
#include <nlohmann/json.hpp>
#include <span>

#include "common/base/lsn.h"
#include "diff/base/job.h"
#include "diff/base/logged_merges.h"

namespace helium::diff {
namespace {

constexpr size_t kPairsPerRequest = 10'000;

constexpr const char* kFileOfLeaf = R"(
  SELECT coalesce(nullif(reltablespace, 0), dattablespace), d.oid, relfilenode FROM pg_class c, pg_database d
  WHERE datname = current_database() AND c.oid = $1)";

// Returns the fields of one state in the pageserver's request "same_rows" (docs/reference/pageserver-api.md).
Result<nlohmann::json> describe_tuples(Session& session, std::span<const TuplePair> pairs,
                                       TupleAddress TuplePair::* side) {
  HELIUM_ASSIGN(const MergeHistory history, read_history(session));
  nlohmann::json merges = nlohmann::json::array();
  for (const LoggedMerge& merge : history) {
    if (merge.rows_xid == 0) continue;
    merges.push_back({{"xid", merge.rows_xid},
                      {"lsn", to_string(Lsn(merge.lsn))},
                      {"source_timeline_id", merge.source_timeline_id},
                      {"source_lsn", to_string(Lsn(merge.source_lsn))},
                      {"replaces_rows", merge.replaces_rows}});
  }
  std::map<uint32_t, std::string> files;
  std::string tuples;
  for (const TuplePair& pair : pairs) {
    const TupleAddress& tuple = pair.*side;
    std::string& file = files[tuple.table];
    if (file.empty()) {
      HELIUM_ASSIGN(const Row row, session.query_one(kFileOfLeaf, {std::to_string(tuple.table)}));
      file = fmt::format("{} {} {}", row.oid(0), row.oid(1), row.oid(2));
    }
    tuples += fmt::format("{} {} {} {}\n", file, tuple.block, tuple.offset, tuple.xmin);
  }
  return nlohmann::json{{"merges", std::move(merges)}, {"tuples", std::move(tuples)}};
}

}  // namespace

// The text is like "16384(0,1)750".
TupleAddress parse_tuple_address(std::string_view text) {
  TupleAddress address;
  for (uint32_t* number : {&address.table, &address.block, &address.offset, &address.xmin}) {
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), *number);
    if (error != std::errc()) return {};
    text.remove_prefix(std::min(text.size(), static_cast<size_t>(end - text.data()) + 1));
  }
  return address;
}

Result<OtherRows> find_other_rows(Session& a, Session& b, std::vector<TuplePair> pairs) {
  std::ranges::sort(pairs);
  OtherRows found;
  for (size_t done = 0; done < pairs.size(); done += kPairsPerRequest) {
    report_progress("keys", "checking whether changed rows have reused a key", done, pairs.size());
    const auto batch = std::span(pairs).subspan(done, std::min(kPairsPerRequest, pairs.size() - done));
    nlohmann::json request;
    HELIUM_ASSIGN(request["a"], describe_tuples(a, batch, &TuplePair::a));
    HELIUM_ASSIGN(request["b"], describe_tuples(b, batch, &TuplePair::b));
    const nlohmann::json response = send_request(request);
    HELIUM_TRY(check_canceled());
    const std::string matches = response.is_object() ? response.value("matches", "") : "";
    for (size_t i = 0; i < batch.size(); ++i)
      if (i >= matches.size() || matches[i] != 's') found.ids.push_back(batch[i].id);
    found.has_missing_tuple |= matches.contains('m');
  }
  std::ranges::sort(found.ids);
  return found;
}

}  // namespace helium::diff
