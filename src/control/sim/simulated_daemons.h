// SimulatedDaemons responds to the leader in place of the pageservers, safekeepers, nodes and agents. Each node decides
// with the real endpoint_machine.h. A timeline is only the end of its WAL, and all its safekeepers have the same WAL.
//
// Node N has the host "N", pageserver N and safekeeper N. Not thread safe.

#pragma once

#include "common/http/message.h"
#include "common/http/target.h"
#include "common/state/endpoint.h"
#include "node/endpoints/endpoint_machine.h"

namespace helium::control {

struct SimulatedDaemons {
  static constexpr uint16_t kPageserverPort = 9898, kSafekeeperPort = 7676;
  static constexpr Lsn kInitdbLsn{0x1000000};

  struct Timeline {
    std::optional<TimelineId> ancestor{};
    Lsn start = kInitdbLsn, end = kInitdbLsn;
    uint64_t elected_start = 0;  // Only the agent with this start number can commit.
    std::vector<uint64_t> members{};
  };
  struct Claim {
    uint64_t pageserver = 0, assignment = 0;
  };
  struct Agent {
    Endpoint endpoint;
    uint64_t start_number = 0;
    size_t routed_shards = 1;
  };
  struct Shards {
    ShardMap map;
    int polls_until_ready = 0;
  };
  struct Node {
    uint64_t boots = 0;
    bool has_missed_requests = false;  // Its agents may then get new routes late.
    std::map<std::string, node::SavedAssignment> saved;
    std::map<std::string, std::string> token_digests;
    std::map<std::string, Agent> agents;
    std::set<TenantTimelineId> wal;
    std::vector<TenantTimelineId> wal_changes;  // The cursor of a listing is an index into it.
    std::set<std::string> secondaries, heat_maps;
  };

  http::Response serve(const HostPort& server, std::string_view method, const std::string& path,
                       const std::string& body);
  // Wakes an endpoint as its node does without the leader.
  void wake(Node& host, const std::string& name);
  bool can_commit(const Agent& agent) const;

  std::map<ShardId, Claim> claims;
  std::map<TenantId, Shards> shards;
  std::map<TenantTimelineId, Timeline> timelines;
  std::map<state::NodeId, Node> nodes;
  std::map<int, std::string> platforms;
  std::string violation;  // The first request that was unknown, or that would have destroyed data.

 private:
  struct Call {
    uint64_t node = 0;
    std::string route;  // For example "GET tenant/ID/timeline/ID".
    TenantTimelineId id{};
    ShardId shard{};
    http::Target target{};
    nlohmann::json body{};
  };
  Result<nlohmann::json> serve_pageserver(const Call& call);
  Result<nlohmann::json> serve_split(const Call& call);
  Result<nlohmann::json> serve_timeline(Call call);
  Result<nlohmann::json> serve_safekeeper(const Call& call);
  nlohmann::json describe_wal(const Node& host, const TenantTimelineId& id) const;
  Result<node::ComputeReply> serve_order(Node& host, const node::ComputeOrder& order);
  void perform(Node& host, const node::ComputeOrder& order, const node::EndpointSteps& steps);
  Error refuse(const std::string& what);
};

}  // namespace helium::control
