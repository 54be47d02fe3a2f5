#include "diff/base/row_identity.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <map>
#include <nlohmann/json.hpp>
#include <span>
#include <thread>
#include <utility>

#include "common/base/lsn.h"
#include "common/wire/changes/row_match.h"
#include "diff/base/job.h"
#include "diff/base/logged_merges.h"
#include "diff/base/quote.h"
#include "common/base/text/json.h"

namespace helium::diff {
namespace {

using wire::RowMatch;

constexpr size_t kPairsPerRequest = 10'000;
// Once the pageserver has decided no pair for this long, the pending pairs count as other rows.
constexpr auto kTimeWithoutProgressMax = std::chrono::seconds(30);
constexpr auto kRetryDelay = std::chrono::milliseconds(100);

constexpr const char* kDescribeLeaf = R"(
  SELECT coalesce(nullif(reltablespace, 0), dattablespace), d.oid, relfilenode,
         (SELECT json_agg(json_build_object('length', attlen, 'alignment', 1 << strpos('sid', attalign::text),
                                            'is_key', attname = ANY ($2)) ORDER BY attnum)
          FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0)
  FROM pg_class c, pg_database d WHERE datname = current_database() AND c.oid = $1)";

using Leaves = std::map<uint32_t, Row>;  // the results of kDescribeLeaf

Result<Leaves> describe_leaves(const KeyInState& key, const std::vector<TuplePair>& pairs,
                               TupleAddress TuplePair::* side) {
  Leaves leaves;
  for (const TuplePair& pair : pairs) {
    const uint32_t oid = (pair.*side).table;
    if (leaves.contains(oid)) continue;
    HELIUM_ASSIGN(leaves[oid], key.session.query_one(kDescribeLeaf, {std::to_string(oid), array_text(key.columns)}));
  }
  return leaves;
}

// Returns the fields of one state in the pageserver's request "same_rows" (docs/protocols/pageserver-api.md).
Result<nlohmann::json> describe_tuples(Session& session, const Leaves& leaves, std::span<const TuplePair> pairs,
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
  std::map<uint32_t, nlohmann::json> columns;
  std::string tuples;
  for (const TuplePair& pair : pairs) {
    const TupleAddress& tuple = pair.*side;
    const Row& leaf = leaves.at(tuple.table);
    if (!columns.contains(leaf.oid(2))) columns[leaf.oid(2)] = parse_json(leaf.text(3));
    tuples += fmt::format("{} {} {} {} {} {}\n", leaf.oid(0), leaf.oid(1), leaf.oid(2), tuple.block, tuple.offset,
                          tuple.xmin);
  }
  return nlohmann::json{{"merges", std::move(merges)}, {"columns", columns}, {"tuples", std::move(tuples)}};
}

// Returns `count` matches. Those that the response lacks are unknown.
std::vector<RowMatch> decode_matches(const nlohmann::json& response, size_t count) {
  const std::string letters = response.is_object() ? response.value("matches", "") : "";
  std::vector<RowMatch> matches;
  for (const char letter : letters) matches.push_back(static_cast<RowMatch>(letter));
  matches.resize(count, RowMatch::kUnknown);
  return matches;
}

// If the history proves nothing, the values decide.
bool counts_as_other_row(const TuplePair& pair, RowMatch match) {
  return pair.has_equal_values ? match == RowMatch::kDifferent : match != RowMatch::kSame;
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

Result<OtherRows> find_other_rows(const KeyInState& a, const KeyInState& b, std::vector<TuplePair> pairs) {
  HELIUM_ASSIGN(const Leaves in_a, describe_leaves(a, pairs, &TuplePair::a));
  HELIUM_ASSIGN(const Leaves in_b, describe_leaves(b, pairs, &TuplePair::b));
  // After a rewrite, these would be all rows of the table, and the history could prove nothing.
  std::erase_if(pairs, [&](const TuplePair& pair) {
    return pair.has_equal_values && pair.a.table == pair.b.table &&
           in_a.at(pair.a.table).oid(2) != in_b.at(pair.b.table).oid(2);
  });
  std::ranges::sort(pairs);
  OtherRows found;
  auto progress_at = std::chrono::steady_clock::now();
  std::vector<TuplePair> batch;  // It begins with the pairs that the last response has left pending.
  for (size_t taken = 0; taken < pairs.size() || !batch.empty();) {
    report_progress("keys", "checking whether changed rows have reused a key", taken - batch.size(), pairs.size());
    while (taken < pairs.size() && batch.size() < kPairsPerRequest) batch.push_back(pairs[taken++]);
    nlohmann::json request;
    HELIUM_ASSIGN(request["a"], describe_tuples(a.session, in_a, batch, &TuplePair::a));
    HELIUM_ASSIGN(request["b"], describe_tuples(b.session, in_b, batch, &TuplePair::b));
    std::vector<RowMatch> matches = decode_matches(send_request(request), batch.size());
    HELIUM_TRY(check_canceled());
    if (std::ranges::count(matches, RowMatch::kPending) < std::ssize(matches))
      progress_at = std::chrono::steady_clock::now();
    else if (std::chrono::steady_clock::now() - progress_at < kTimeWithoutProgressMax)
      std::this_thread::sleep_for(kRetryDelay);
    else
      matches.assign(batch.size(), RowMatch::kDifferent);
    std::vector<TuplePair> pending;
    for (size_t i = 0; i < batch.size(); ++i) {
      if (matches[i] == RowMatch::kPending)
        pending.push_back(batch[i]);
      else if (counts_as_other_row(batch[i], matches[i]))
        found.ids.push_back(batch[i].id);
      found.has_missing_tuple |= matches[i] == RowMatch::kMissing;
    }
    batch = std::move(pending);
  }
  std::ranges::sort(found.ids);
  return found;
}

}  // namespace helium::diff
