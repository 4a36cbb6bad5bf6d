// Encodes the selected devices as a ResourceClaim's allocation result.
#include <algorithm>

#include "devices/allocator.hpp"
#include "skiff/api/editors/resource.hpp"

namespace skiff::scheduler {
namespace {

constexpr std::int64_t kMaxAlternatives = 8;  // API limit per request

void write_result(const SelectedDevice& selected, const std::function<std::string()>& new_uid,
                  api::Editor<resourcev1::DeviceRequestAllocationResult> out) {
  const Device& device = *selected.device;
  const DeviceRequest& request = *selected.request;
  const auto& name = device.spec.name();
  const std::size_t pool = device.driver.size() + 1;
  out.set_request(request.name).set_driver(device.driver);
  out.set_pool(device.id.substr(pool, device.id.size() - pool - name.size() - 1)).set_device(name);
  if (request.admin) out.set_admin_access(true);
  for (const auto toleration : request.spec.tolerations()) out.tolerations().add(toleration);
  for (const auto& type : device.spec.binding_conditions()) out.binding_conditions().add(type);
  for (const auto& type : device.spec.binding_failure_conditions()) {
    out.binding_failure_conditions().add(type);
  }
  if (!device.shared) return;
  out.set_share_id(new_uid());
  for (const auto& [capacity, amount] : selected.consumed) {
    out.consumed_capacity().set(capacity, api::Value(amount.to_string()));
  }
}

// Writes the drivers' opaque configuration: that of each class, with all requests of the class,
// then the claim's own entries that apply to one of `requests`.
void write_config(resourcev1::ResourceClaim claim,
                  const std::vector<const DeviceRequest*>& requests,
                  api::ListEditor<resourcev1::DeviceAllocationConfiguration> out) {
  using Source = resourcev1::AllocationConfigSource;
  std::set<std::string> classes;
  for (const DeviceRequest* first : requests) {
    const resourcev1::DeviceClass device_class = *first->device_class;
    if (!classes.insert(device_class.name()).second) continue;
    for (const auto config : device_class.spec().config()) {
      const auto entry = out.add().set_source(Source::kFromClass);
      for (const DeviceRequest* request : requests) {
        if (request->device_class->name() == device_class.name())
          entry.requests().add(request->name);
      }
      entry.set_opaque(config.opaque());
    }
  }
  for (const auto config : claim.spec().devices().config()) {
    const auto applies = [&](const DeviceRequest* r) { return r->is_among(config.requests()); };
    if (!config.requests().empty() && std::ranges::none_of(requests, applies)) continue;
    const auto entry = out.add().set_source(Source::kFromClaim);
    for (const auto& name : config.requests()) entry.requests().add(name);
    entry.set_opaque(config.opaque());
  }
}

void add_missing(api::ListView<corev1::NodeSelectorRequirement> from,
                 api::ListEditor<corev1::NodeSelectorRequirement> to) {
  for (const auto requirement : from) {
    if (!to.view().contains(requirement)) to.add(requirement);
  }
}

// Returns the term that selects the nodes on which all the devices are available. It is empty if
// they are available on all nodes.
Document<corev1::NodeSelectorTerm> node_selector_term(const std::vector<SelectedDevice>& selected,
                                                      const std::string& node) {
  Document<corev1::NodeSelectorTerm> term;
  for (const SelectedDevice& one : selected) {
    const Device& device = *one.device;
    if (!device.availability.node.empty() || device.spec.binds_to_node()) {
      term = {};
      term.edit()
          .match_fields()
          .add()
          .set_key("metadata.name")
          .set_operator("In")
          .values()
          .add(node);
      break;
    }
    for (const auto each : device.availability.selector.node_selector_terms()) {  // exactly one
      add_missing(each.match_expressions(), term.edit().match_expressions());
      add_missing(each.match_fields(), term.edit().match_fields());
    }
  }
  return term;
}

}  // namespace

Document<resourcev1::AllocationResult> allocation_of(const ClaimRequests& claim,
                                                     const std::vector<SelectedDevice>& selected,
                                                     const std::string& node,
                                                     const std::function<std::string()>& new_uid) {
  Document<resourcev1::AllocationResult> out;
  const auto devices = out.edit().devices();
  std::vector<const DeviceRequest*> requests;
  for (const SelectedDevice& one : selected) {
    write_result(one, new_uid, devices.results().add());
    if (requests.empty() || requests.back() != one.request) requests.push_back(one.request);
  }
  write_config(*claim.claim, requests, devices.config());
  auto term = node_selector_term(selected, node);
  if (!term.json().empty()) out.edit().node_selector().node_selector_terms().add(std::move(term));
  return out;
}

std::int64_t alternatives_score(const ClaimRequests& claim,
                                const std::vector<SelectedDevice>& selected) {
  std::int64_t out = 0;
  for (const auto& alternatives : claim.requests) {
    for (std::size_t i = 0; i < alternatives.size(); ++i) {
      const DeviceRequest& request = alternatives[i];
      const bool is_subrequest = request.name != request.parent_name;
      if (is_subrequest &&
          std::ranges::find(selected, &request, &SelectedDevice::request) != selected.end()) {
        out += kMaxAlternatives - static_cast<std::int64_t>(i);
      }
    }
  }
  return out;
}

}  // namespace skiff::scheduler
