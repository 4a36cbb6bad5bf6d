#include "owner_tally.hpp"

namespace skiff::controllers {

bool OwnerTally::applies_to(const api::Object& owner) const {
  return owner.uid() == owner_->uid() && owner.deleting() == owner_->deleting() &&
         owner["spec"]["selector"] == (*owner_)["spec"]["selector"] && has_same_inputs(owner);
}

std::vector<ObjectPtr> OwnerTally::to_claim() const {
  std::vector<ObjectPtr> pods;
  for (const auto& [name, pod] : to_claim_) pods.push_back(pod);
  return pods;
}

bool OwnerTally::keeps(const std::string& name, const ObjectPtr& pod) {
  const ClaimAction action = pod ? claim_action(*owner_, selector_, *pod) : ClaimAction::ignore;
  if (action == ClaimAction::adopt || action == ClaimAction::release) {
    to_claim_.insert_or_assign(name, pod);
  } else {
    to_claim_.erase(name);
  }
  return action == ClaimAction::keep;
}

}  // namespace skiff::controllers
