// Goal: an order to attach a tenant never takes it from the pageserver of a later order, however late it arrives.
// Method: seeded schedules run the real TenantStore on two pageservers. Orders are delayed and repeated, pageservers
// restart, and one pageserver's steps run between any two requests of the other to the object store.

#include <gtest/gtest.h>

#include <random>

#include "common/base/log.h"
#include "common/object_store/memory_store.h"
#include "pageserver/layer/tree/tenant_store.h"
#include "pageserver/layer/testing/machine.h"

namespace helium::layer {
namespace {

enum class AssignmentBug { kNone, kOrderHasNoNumber, kOwnerWritesNoClaim, kRestartDropsNumber };

class AssignmentModel {
 public:
  AssignmentModel(uint64_t seed, AssignmentBug bug) : random_(seed), bug_(bug) {}

  // Returns false if a claim named the pageserver of an earlier order than one that had already succeeded.
  bool holds() {
    objects_->before = [this](auto, auto) -> Status {
      if (!is_checking_ && random_() % 4 == 0) step();
      return {};
    };
    for (int i = 0; i < 30 && holds_; ++i) step();
    return holds_;
  }

 private:
  void step() {
    if (targets_.empty() || random_() % 4 == 0) targets_.push_back(random_() % 2);
    const uint64_t order = 1 + random_() % targets_.size();
    const size_t server = targets_[order - 1];
    if (std::exchange(is_busy_[server], true)) return;
    if (random_() % 4 == 0)
      restart(server);
    else if (execute(server, order))
      confirmed_ = std::max(confirmed_, order);
    is_busy_[server] = false;
    const std::string owner = newest().owner;
    const auto is_ordered = [&](size_t target) { return name(target) == owner; };
    if (confirmed_ > 0 && std::ranges::none_of(std::span(targets_).subspan(confirmed_ - 1), is_ordered)) holds_ = false;
  }

  bool execute(size_t server, uint64_t order) {
    if (bug_ == AssignmentBug::kOwnerWritesNoClaim && newest().owner == name(server)) return true;
    return attach(server, TenantStore::AttachMode::kTakeOver,
                  bug_ == AssignmentBug::kOrderHasNoNumber ? std::nullopt : std::optional(order));
  }

  void restart(size_t server) {
    const Claim claim = newest();
    if (claim.generation == 0) return;
    if (bug_ == AssignmentBug::kRestartDropsNumber && claim.owner == name(server))
      (void)RemoteTenant(objects_, TenantId()).claim({claim.generation + 1, claim.owner});
    attach(server, TenantStore::AttachMode::kOnlyIfOwner, std::nullopt);
  }

  bool attach(size_t server, TenantStore::AttachMode mode, std::optional<uint64_t> order) {
    StoreOptions options = StoreOptions::defaults();
    options.scheduler = nullptr;
    options.disk = std::make_shared<model::Machine>(simulation_);
    options.remote = std::make_shared<RemoteTenant>(objects_, TenantId());
    TenantStore tenant("", options, name(server));
    EXPECT_TRUE(options.disk->make_dirs("timelines") && tenant.load());
    return tenant.attach(mode, order).has_value();
  }

  Claim newest() {
    is_checking_ = true;
    const Claim claim = RemoteTenant(objects_, TenantId()).newest_claim().value();
    is_checking_ = false;
    return claim;
  }
  static std::string name(size_t server) { return std::to_string(server); }

  std::mt19937_64 random_;
  model::Simulation simulation_{};  // Provides empty disks without faults.
  const AssignmentBug bug_;
  const std::shared_ptr<MemoryStore> objects_ = std::make_shared<MemoryStore>();
  std::vector<size_t> targets_;  // The pageserver of each order. Order numbers start at 1.
  uint64_t confirmed_ = 0;
  bool is_busy_[2] = {};
  bool is_checking_ = false, holds_ = true;
};

int count_violations(AssignmentBug bug) {
  log::set_level(log::Level::kError);
  int violations = 0;
  for (uint64_t seed = 1; seed <= 200; ++seed) violations += !AssignmentModel(seed, bug).holds();
  log::set_level(log::Level::kInfo);
  return violations;
}

TEST(AssignmentModel, ALateOrderNeverTakesTheTenantBack) { EXPECT_EQ(count_violations(AssignmentBug::kNone), 0); }

TEST(AssignmentModel, FindsEachPlantedBug) {
  EXPECT_GT(count_violations(AssignmentBug::kOrderHasNoNumber), 0);
  EXPECT_GT(count_violations(AssignmentBug::kOwnerWritesNoClaim), 0);
  EXPECT_GT(count_violations(AssignmentBug::kRestartDropsNumber), 0);
}

}  // namespace
}  // namespace helium::layer
