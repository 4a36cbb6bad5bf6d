#include "devices/attempt.hpp"

#include "skiff/lib/base/offload.hpp"

namespace skiff::scheduler {

Result<Allocator>& DeviceAttempt::allocator_for(const PodInfo& pod, const NodeInfo& node) {
  ResourceClasses lacking;
  for (const auto& [resource, device_class] : claims_.extended) {
    const auto own = node.allocatable.scalar.find(resource);
    const bool has = own != node.allocatable.scalar.end() && own->second > 0;
    if (!has) lacking.emplace(resource, device_class);
  }
  const auto known = allocators_.find(lacking);
  if (known != allocators_.end()) return known->second;
  auto created = devices_.allocator_for(pod, claims_, lacking);
  return allocators_.emplace(std::move(lacking), std::move(created)).first->second;
}

const DeviceAttempt::Outcome* DeviceAttempt::outcome(const std::string& node) const {
  const auto known = outcomes_.find(node);
  return known != outcomes_.end() ? &known->second : nullptr;
}

const DeviceAttempt::Outcome* DeviceAttempt::search(const PodInfo& pod, const NodeInfo& node) {
  if (const Outcome* known = outcome(node.name)) return known;
  if (!claims_.unschedulable_reason.empty()) return nullptr;
  Result<Allocator>& allocator = allocator_for(pod, node);
  if (!allocator || allocator->claims().empty()) return nullptr;
  const auto allocate = [&] {
    outcomes_.emplace(node.name, Outcome{&*allocator, allocator->allocate(node)});
  };
  if (!postponing_) {
    allocate();
  } else if (!allowance_.attempt(allocate)) {
    Postponed& later = postponed_.emplace_back(Postponed{&*allocator, {}});
    later.node.name = node.name;
    later.node.labels = node.labels;
  }
  return outcome(node.name);
}

// An invalid or too expensive claim ends the attempt, so the remaining nodes are not searched.
void DeviceAttempt::search_postponed() {
  std::optional<Error> invalid;
  for (const auto& [allocator, node] : postponed_) {
    if (outcomes_.contains(node.name)) continue;
    Result<DeviceSelection> selection =
        invalid ? Result<DeviceSelection>(*invalid) : allocator->allocate(node);
    if (!selection && selection.error().code == Code::bad_request) invalid = selection.error();
    outcomes_.emplace(node.name, Outcome{allocator, std::move(selection)});
  }
  postponed_.clear();
}

Task<Result<void>> DeviceAttempt::run_postponed() {
  return run_offloading("skiff:scheduler",
                        [this] { return offload([this] { search_postponed(); }); });
}

}  // namespace skiff::scheduler
