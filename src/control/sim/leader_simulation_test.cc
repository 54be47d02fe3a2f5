// Goal: whatever fails, the real leader loses no branch and no commit, leaks nothing, and finishes its work. When it is
// idle, its work does not depend on the number of branches.
// Method: run it in a LeaderSimulation. HELIUM_SEED selects one schedule, and HELIUM_LOG=debug shows it.

#include "control/sim/leader_simulation.h"

#include <gtest/gtest.h>
#include <sqlite3.h>

#include "common/base/testing/sanitized.h"

namespace helium::control {
namespace {

using namespace std::chrono_literals;
using nlohmann::json;
using LeaderBug = LeaderSimulation::Bug;

// A user of one project, who remembers what the API has confirmed.
struct SimulatedUser {
  LeaderSimulation& leader;
  json created = leader.call("POST", "projects", {{"project", json::object()}});
  const std::string project = "projects/" + created.at("project").at("id").get<std::string>();
  const TenantId tenant = parse_tenant_id(project.substr(9)).value();
  std::vector<std::string> branches{created["branch"]["id"].get<std::string>()},
      endpoints{created["endpoints"][0]["id"].get<std::string>()};
  std::set<std::string> live_branches{branches[0]};
  std::map<TenantTimelineId, Lsn> inherited_lsns{};

  std::optional<state::TimelineConfig> find(const std::string& branch) {
    const state::ClusterConfig state = leader.state();
    if (const state::TenantConfig* found = state.find_tenant(tenant))
      for (const state::TimelineConfig& each : found->timelines)
        if (each.branch.id == branch) return each;
    return std::nullopt;
  }

  void create_branch(const std::string& parent) {
    const TenantTimelineId from{tenant, find(parent).value_or(state::TimelineConfig()).id};
    const Lsn committed = leader.daemons.timelines.contains(from) ? leader.daemons.timelines[from].end : Lsn();
    json response = leader.call("POST", project + "/branches",
                                {{"branch", {{"parent_id", parent}}}, {"endpoints", {{{"type", "read_write"}}}}});
    if (response["status"] != 201) return;
    live_branches.insert(branches.emplace_back(response["branch"]["id"]));
    endpoints.push_back(response["endpoints"][0]["id"]);
    inherited_lsns[{tenant, find(branches.back()).value().id}] = committed;
  }

  void restore(const std::string& branch, const std::string& source) {
    leader.call("POST", project + "/branches/" + branch + "/restore",
                {{"source_branch_id", source}, {"preserve_under_name", to_string(random_id<TimelineId>())}});
  }

  void remove(const std::string& branch) {
    const int status = leader.call("DELETE", project + "/branches/" + branch)["status"];
    if (status / 100 != 4) live_branches.erase(branch);
  }

  void split(bool cancels) {
    leader.call("POST", project + "/split", {{"shards", 2 * leader.daemons.shards[tenant].map.count()}});
    if (!cancels) return;
    leader.run_for(std::chrono::seconds(leader.random_below(6)));
    leader.call("DELETE", project + "/split");
  }

  void send_random_request() {
    const auto pick = [&](const std::vector<std::string>& ids) { return ids[leader.random_below(ids.size())]; };
    const std::string branch = pick(branches), endpoint = pick(endpoints);
    const size_t kind = leader.random_below(18);
    if (kind < 3)
      create_branch(branch);
    else if (kind < 6)
      restore(branch, pick(branches));
    else if (kind < 8)
      remove(branch);
    else if (kind < 9)
      leader.call("POST", project + "/branches/" + branch + "/recover");
    else if (kind < 12)
      leader.call("POST", project + "/endpoints/" + endpoint + pick({"/start", "/suspend", "/restart"}));
    else if (kind < 14)
      split(/*cancels=*/kind == 12);
    else
      leader.wake(endpoint);
  }

  std::string finish() {
    leader.finish();
    for (const std::string& branch : live_branches)
      leader.expect(find(branch) && find(branch)->branch.is_listed(), "a confirmed branch is lost: " + branch);
    for (const auto& [id, lsn] : inherited_lsns)
      leader.expect(!leader.daemons.timelines.contains(id) || leader.daemons.timelines[id].start >= lsn,
                    "a new branch lacks a commit of its parent");
    return leader.daemons.violation;
  }
};

void inject_random_fault(LeaderSimulation& leader) {
  const state::NodeId id = 2 + leader.random_below(3);
  SimulatedDaemons::Node& host = leader.daemons.nodes[id];
  const size_t kind = leader.random_below(12);
  if (kind < 3)
    leader.steps_until_crash = static_cast<int>(leader.random_below(12));
  else if (kind < 6)
    leader.cut_off = {id};
  else if (kind < 7)
    leader.cut_off.insert(id);
  else if (kind < 8)
    leader.cut_off.clear();
  else if (kind < 10)
    leader.fault_percent = static_cast<unsigned>(10 * leader.random_below(3));
  else
    host.agents.clear();  // They suspend themselves, or the node restarts.
  host.boots += kind == 11;
  if (kind == 9) leader.no_store = {id};
  if (kind == 9 && leader.fault_percent == 0) {  // The object store itself is down.
    for (const auto& each : leader.daemons.nodes) leader.no_store.insert(each.first);
  }
}

std::string run_leader_schedule(uint32_t seed, LeaderBug bug = LeaderBug::kNone) {
  LeaderSimulation leader(seed, 4, bug);
  SimulatedUser user{leader};
  for (int round = 0; round < 30 && leader.daemons.violation.empty(); ++round) {
    const size_t event = leader.random_below(10);
    if (event < 5)
      user.send_random_request();
    else if (event < 8)
      inject_random_fault(leader);
    else
      leader.run_for(std::chrono::seconds(leader.random_below(10)));
    for (const state::NodeId id : leader.cut_off) {
      for (const auto& [name, saved] : leader.daemons.nodes[id].saved)
        if (leader.random_below(3) == 0) leader.daemons.wake(leader.daemons.nodes[id], name);
    }
  }
  return user.finish();
}

void run_leader_schedules(uint32_t count) {
  const char* const only = std::getenv("HELIUM_SEED");
  const auto first = static_cast<uint32_t>(only ? std::atoi(only) : 0);
  for (uint32_t seed = first; seed < first + (only ? 1 : count); ++seed)
    EXPECT_EQ(run_leader_schedule(seed), "") << "seed " << seed;
}

TEST(LeaderModel, SchedulesKeepTheInvariants) { run_leader_schedules(kSanitized ? 5 : 20); }
TEST(LeaderModel, LongSeriesOfSchedulesKeepsTheInvariants) { run_leader_schedules(kSanitized ? 50 : 1000); }

TEST(LeaderModel, AFailoverThatFailsTriesAnotherTarget) {
  for (const auto& [offset, is_reported] :
       {std::pair(1u, false), {2u, false}, {1u, true}}) {  // One offset is the secondary's.
    LeaderSimulation leader(1);
    SimulatedUser user{leader};
    leader.run_for(5s);
    const state::NodeId source = leader.state().tenants.at(0).shards[0].pageserver;
    leader.cut_off = {source};
    leader.reports_no_store = is_reported;
    leader.no_store = {2 + (source - 2 + offset) % 3};
    for (int second = 0; second < 20; ++second) leader.run_for(1s);
    EXPECT_EQ(leader.state().tenants.at(0).shards[0].pageserver, 2 + (source + 1 - offset) % 3);
    EXPECT_EQ(user.finish(), "");
  }
}

TEST(LeaderModel, EachPlantedBugIsFound) {
  for (int bug = 1; bug < static_cast<int>(LeaderBug::kCount); ++bug) {
    uint32_t seed = 0;
    while (seed < 100 && run_leader_schedule(seed, LeaderBug(bug)).empty()) ++seed;
    EXPECT_LT(seed, 100u) << "no schedule found planted bug " << bug;
  }
}

void crash_at_each_step(std::initializer_list<std::string> names) {
  const std::map<std::string, std::function<void(SimulatedUser&)>> journeys{
      {"project", [](SimulatedUser& user) { user.leader.call("POST", "projects", {{"project", json::object()}}); }},
      {"branch", [](SimulatedUser& user) { user.create_branch(user.branches[0]); }},
      {"restore", [](SimulatedUser& user) { user.restore(user.branches[1], user.branches[0]); }},
      {"split",
       [](SimulatedUser& user) {
         user.split(/*cancels=*/false);
         user.leader.run_for(10s);
         EXPECT_TRUE(user.leader.crashes > 0 || user.leader.state().tenants.at(0).shards.size() == 2);
       }},
      {"cancel",
       [](SimulatedUser& user) {
         user.split(/*cancels=*/false);
         const bool is_accepted = user.leader.call("DELETE", user.project + "/split")["status"] == 200;
         user.leader.run_for(3s);
         EXPECT_TRUE(!is_accepted || user.leader.state().tenants.at(0).shards.size() == 1);
       }},
      {"purge",
       [](SimulatedUser& user) {
         user.remove(user.branches[1]);
         for (int wait = 0; wait < 20 && user.find(user.branches[1]); ++wait) user.leader.run_for(5s);
         EXPECT_FALSE(user.find(user.branches[1]));
       }},
      {"failover", [](SimulatedUser& user) {
         for (const auto& [id, host] : user.leader.daemons.nodes)
           if (host.agents.contains(user.endpoints[1])) user.leader.cut_off = {id};
         for (int wait = 0; wait < 40 && user.leader.fences == 0; ++wait) user.leader.run_for(4s);
         user.leader.run_for(2s);
         EXPECT_GT(user.leader.fences, 0u);
       }}};
  for (const std::string& name : names) {
    for (int step = 0;; ++step) {
      SCOPED_TRACE(fmt::format("{}, step {}", name, step));
      LeaderSimulation leader(1);
      SimulatedUser user{leader};
      user.create_branch(user.branches[0]);
      ASSERT_TRUE(leader.wake(user.endpoints.at(1)));
      leader.run_for(1s);
      leader.steps_until_crash = step;
      journeys.at(name)(user);
      ASSERT_EQ(user.finish(), "");
      if (leader.crashes > 0) continue;
      EXPECT_GT(step, 3);
      break;
    }
  }
}

TEST(LeaderModel, ACrashAtAnyStepLeavesNothingUnfinished) { crash_at_each_step({"project", "branch", "restore"}); }
TEST(LeaderModel, LongCrashAtAnyStepOfAPurgeOrAFailover) { crash_at_each_step({"purge", "failover"}); }
TEST(LeaderModel, LongCrashAtAnyStepOfASplit) { crash_at_each_step({"split", "cancel"}); }

TEST(LeaderModel, LongSplitFinishesWithoutAnyOneNodeAndItsShardsSpreadAgain) {
  for (const state::NodeId lost : {2u, 3u, 4u}) {
    LeaderSimulation leader(1);
    SimulatedUser user{leader};
    ASSERT_EQ(leader.call("POST", user.project + "/split", {{"shards", 8}})["status"], 202);
    leader.cut_off = {lost};
    leader.run_for(30s);
    EXPECT_EQ(leader.call("GET", user.project + "/split")["split"]["status"], "finished");
    EXPECT_TRUE(leader.state().shards_at(lost).empty());
    leader.cut_off.clear();
    for (int wait = 0; wait < 150 && leader.state().shards_at(lost).size() < 2; ++wait) leader.run_for(1s);
    EXPECT_EQ(leader.state().shards_at(lost).size(), 2u);
    EXPECT_EQ(user.finish(), "");
  }
}

std::atomic<uint64_t> sqlite_steps = 0;

int count_steps_of(sqlite3* database, char**, const sqlite3_api_routines*) {
  sqlite3_progress_handler(database, 1, [](void*) { return ++sqlite_steps, 0; }, nullptr);
  return SQLITE_OK;
}

// Returns the counts of the work that an idle leader of 50 nodes does in a period.
std::map<std::string, uint64_t> measure_idle_work(size_t branches, std::chrono::seconds period) {
  sqlite3_auto_extension(reinterpret_cast<void (*)()>(count_steps_of));
  LeaderSimulation leader(1, 50);
  leader.add_sleeping_projects(branches / 10);
  leader.run_for(std::chrono::seconds(65 + branches / 1000));  // A new leader checks all routes after a minute.
  leader.requests = leader.transferred_bytes = sqlite_steps = 0;
  const std::clock_t begin = std::clock();
  leader.run_for(period);
  const std::map<std::string, uint64_t> counts{
      {"requests", leader.requests}, {"bytes", leader.transferred_bytes}, {"SQLite steps", sqlite_steps}};
  std::cout << branches << " branches: " << json(counts) << ", " << (std::clock() - begin) / 1000 << " ms\n";
  EXPECT_EQ(leader.finish(), "");
  sqlite3_reset_auto_extension();
  return counts;
}

void compare_idle_work(size_t few_branches, size_t many_branches, std::chrono::seconds period) {
  const auto few = measure_idle_work(few_branches, period), many = measure_idle_work(many_branches, period);
  for (const auto& [name, count] : few) EXPECT_LT(many.at(name), count * 11 / 10) << name;
}

TEST(LeaderModel, IdleWorkDoesNotGrowWithTheBranches) { compare_idle_work(480, 2400, 60s); }
TEST(LeaderModel, LongIdleWorkIsTheSameWith100000Branches) {
  compare_idle_work(480, kSanitized ? 9600 : 100'320, 600s);
}

}  // namespace
}  // namespace helium::control
