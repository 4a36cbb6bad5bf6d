#include "plugins/dynamic_resources.hpp"

#include "skiff/api/schedule.hpp"

namespace skiff::scheduler::plugins {

Result<Duration> DynamicResources::wait_timeout(const api::Value& args) {
  const api::Value& text = args["bindingTimeout"];
  if (text.is_null()) return std::chrono::minutes(10);
  SKIFF_TRY(const Duration out, api::parse_go_duration(text.as_string()));
  if (out >= std::chrono::seconds(1)) return out;
  return Error{Code::bad_request, "bindingTimeout: expected at least 1s"};
}

std::string DynamicResources::holds(const PodInfo& pod) const {
  return Devices::requests_devices(*pod.object) ? devices_.waits_for(*pod.object) : "";
}

void DynamicResources::prepare(CycleState& cycle, const PodInfo& pod, const Snapshot&) const {
  last_.reset();
  if (!devices_.concerns(pod)) return;
  auto search = std::make_shared<Search>();
  search->pod = pod.uid;
  search->demand = devices_.demand_of(pod);
  last_ = search;
  auto state = std::make_unique<State>();
  state->search = std::move(search);
  cycle.set(slot_, std::move(state));
}

Result<Allocator>& DynamicResources::allocator_for(Search& search, const PodInfo& pod,
                                                   const NodeInfo& node) const {
  ResourceClasses lacking;
  for (const auto& [resource, device_class] : search.demand.extended) {
    const auto own = node.allocatable.extended.find(resource);
    const bool has = own != node.allocatable.extended.end() && own->second > 0;
    if (!has) lacking.emplace(resource, device_class);
  }
  const auto known = search.allocators.find(lacking);
  if (known != search.allocators.end()) return known->second;
  auto created = devices_.allocator_for(pod, search.demand, lacking);
  return search.allocators.emplace(std::move(lacking), std::move(created)).first->second;
}

Status DynamicResources::filter(const CycleState& cycle, const PodInfo& pod,
                                const NodeInfo& node) const {
  const auto* state = cycle.get<State>(slot_);
  if (state == nullptr) return Status::yes();
  Search& search = *state->search;
  if (!search.demand.missing.empty()) return Status::never(search.demand.missing);
  for (const DeviceDemand::Held& held : search.demand.held) {
    if (!held.usable_on(node)) return Status::never("resourceclaim not available on the node");
  }
  Result<Allocator>& allocator = allocator_for(search, pod, node);
  if (!allocator) return Status::never(allocator.error().message);
  if (allocator->claims().empty()) return Status::yes();
  auto choice = allocator->allocate(node);
  if (!choice) {
    const std::string& reason = choice.error().message;
    // Trying other nodes would hide an invalid claim or class.
    return choice.error().code == Code::bad_request ? Status::wrong(reason) : Status::never(reason);
  }
  search.found.insert_or_assign(node.name, std::pair(&*allocator, std::move(*choice)));
  return Status::yes();
}

std::string DynamicResources::advice(const CycleState& cycle, const PodInfo& pod,
                                     const NodeInfo& node) const {
  const auto* state = cycle.get<State>(slot_);
  if (state == nullptr || !state->search->demand.missing.empty()) return "";
  for (const DeviceDemand::Held& held : state->search->demand.held) {
    if (!held.usable_on(node))
      return "claim " + held.claim->name() + " is allocated on another node";
  }
  const Result<Allocator>& allocator = allocator_for(*state->search, pod, node);
  return allocator ? allocator->advice(node) : "";
}

std::int64_t DynamicResources::score(const CycleState& cycle, const PodInfo&,
                                     const NodeInfo& node) const {
  const auto* state = cycle.get<State>(slot_);
  if (state == nullptr) return 0;
  const auto found = state->search->found.find(node.name);
  if (found == state->search->found.end()) return 0;
  const auto& [allocator, choice] = found->second;
  std::int64_t sum = 0;
  for (std::size_t i = 0; i < choice.size(); ++i) {
    sum += preference(allocator->claims()[i], choice[i]);
  }
  return sum;
}

void DynamicResources::normalize(const CycleState&, const PodInfo&,
                                 const std::vector<const NodeInfo*>&,
                                 std::vector<std::int64_t>& scores) const {
  normalize_by_max(scores, false);
}

void DynamicResources::reserved(const PodInfo& pod, const std::string& node) {
  const std::shared_ptr<Search> search = std::move(last_);
  if (!search || search->pod != pod.uid) return;
  const auto found = search->found.find(node);
  if (found == search->found.end()) return;
  devices_.reserve(pod, node, *found->second.first, found->second.second);
}

Task<Result<bool>> DynamicResources::bind(PodInfoPtr pod, std::string /*node*/) {
  SKIFF_CO_CHECK(co_await devices_.bind(pod));
  co_return false;  // the pod itself is bound like any other
}

void DynamicResources::finished(const PodInfo& pod, const std::string& /*node*/, bool /*bound*/) {
  devices_.settle(pod);
}

}  // namespace skiff::scheduler::plugins
