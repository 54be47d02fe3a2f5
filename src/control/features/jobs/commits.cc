#include "control/features/jobs/commits.h"

#include <fmt/format.h>

#include "common/base/timestamp.h"
#include "control/clients/storage_api.h"
#include "control/core/storage_errors.h"

namespace helium::jobs {

Result<Transaction> find_transaction(const state::Cluster& cluster, const State& state, uint64_t xid) {
  const std::string path = fmt::format(
      "{}/transaction/{}?lsn={}", clients::timeline_path({state.tenant, state.timeline}), xid, to_string(state.lsn));
  HELIUM_ASSIGN(
      const nlohmann::json response,
      control::diagnose_outage(cluster.config, state.tenant, clients::call_pageserver(cluster.config, "GET", path)));
  Transaction transaction{.xid = clients::number_field(response, "xid"), .status = response.value("status", "")};
  if (!transaction.is_committed()) return transaction;
  const auto read_state = [&](const char* timeline_field, const char* lsn_field) -> Result<State> {
    HELIUM_ASSIGN(const TimelineId timeline, parse_timeline_id(response.value(timeline_field, "")));
    HELIUM_ASSIGN(const Lsn lsn, clients::lsn_field(response, lsn_field));
    return State{state.tenant, timeline, lsn};
  };
  HELIUM_ASSIGN(transaction.after, read_state("timeline_id", "commit_lsn"));
  HELIUM_ASSIGN(transaction.before, read_state("before_timeline_id", "before_lsn"));
  HELIUM_ASSIGN(const Timestamp time, parse_timestamp(response.value("commit_time", "")));
  const std::string text = format_timestamp(time);
  transaction.committed_at = text.substr(0, 10) + "T" + text.substr(11, text.find('+') - 11) + "Z";
  return transaction;
}

}  // namespace helium::jobs
