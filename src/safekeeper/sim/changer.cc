#include "safekeeper/sim/changer.h"

#include "safekeeper/sim/world.h"

namespace helium::sim {

using walclient::MembershipChange;

Changer::Changer(World& world, Address address, MembershipChange::Config config)
    : world_(world), address_(address), config_(config), change_(std::move(config)) {}

void Changer::step() {
  if (change_.is_finished()) return;
  if (!requests_sent_) {
    requests_sent_ = true;
    steps_to_wait_ = static_cast<int>(world_.random.below(5));
    for (const MembershipChange::Request& request : change_.requests()) {
      Node* node = world_.node(request.to.id);
      if (node == nullptr) continue;
      world_.network.send(address_, static_cast<int>(node->id()), [this, node, message = request.message] {
        node->on_change(message, [this, node](Node::Response response) {
          world_.network.send(static_cast<int>(node->id()), address_, [this, response = std::move(response)] {
            if (Changer* changer = world_.changer(address_)) response(changer->change_);
          });
        });
      });
    }
    return;
  }
  if (steps_to_wait_-- > 0) return;
  requests_sent_ = false;
  const auto before = change_.state();
  change_.advance();
  if (change_.state() != before) {
    world_.trace("changer {}: {} ({})", address_, to_string(change_.state()), change_.describe_status());
  }
}

}  // namespace helium::sim
