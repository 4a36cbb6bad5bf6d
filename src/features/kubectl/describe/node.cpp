// kubectl describe for Nodes, including capacity and allocated resources.
#include <fmt/format.h>

#include "describe/description.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Quantity;

Quantity quantity_of(const api::ResourceList& amounts, std::string_view resource) {
  const auto found = amounts.find(resource);
  return found == amounts.end() ? Quantity() : found->second;
}

// Formats a share of allocatable: "250m (12%)".
std::string usage_text(const Quantity& used, const Quantity& allocatable) {
  const double total = allocatable.as_double();
  const auto percent = total > 0 ? static_cast<std::int64_t>(used.as_double() / total * 100) : 0;
  return fmt::format("{} ({}%)", used.to_string(), percent);
}

std::string roles_of(api::MapView<std::string> labels) {
  constexpr std::string_view kRole = "node-role.kubernetes.io/";
  std::string out;
  for (const auto& [name, value] : sorted_entries(labels)) {
    if (name.starts_with(kRole)) out += (out.empty() ? "" : ",") + name.substr(kRole.size());
  }
  return out.empty() ? "<none>" : out;
}

void describe_taints(Description& out, api::ListView<corev1::Taint> taints) {
  std::vector<std::string> all;
  for (const auto taint : taints) {
    all.push_back(fmt::format("{}{}:{}", taint.key(),
                              taint.value().empty() ? "" : "=" + taint.value(),
                              taint.effect().str()));
  }
  out.values(0, "Taints", all);
}

void describe_node_conditions(Description& out, api::ListView<corev1::NodeCondition> conditions) {
  if (conditions.empty()) return;
  out.line(0, "Conditions:");
  out.line(1, "Type\tStatus\tLastHeartbeatTime\tLastTransitionTime\tReason\tMessage");
  out.line(1, "----\t------\t-----------------\t------------------\t------\t-------");
  for (const auto c : conditions) {
    out.line(1, fmt::format("{} \t{} \t{} \t{} \t{} \t{}", c.type(), c.status(),
                            long_time(c.last_heartbeat_time()), long_time(c.last_transition_time()),
                            c.reason(), c.message()));
  }
}

void describe_system_info(Description& out, corev1::NodeSystemInfo info) {
  out.line(0, "System Info:");
  out.field(1, "Machine ID", info.machine_id());
  out.field(1, "System UUID", info.system_uuid());
  out.field(1, "Boot ID", info.boot_id());
  out.field(1, "Kernel Version", info.kernel_version());
  out.field(1, "OS Image", info.os_image());
  out.field(1, "Operating System", info.operating_system());
  out.field(1, "Architecture", info.architecture());
  out.field(1, "Container Runtime Version", info.container_runtime_version());
  out.field(1, "Kubelet Version", info.kubelet_version());
}

void describe_pod_table(Description& out, const Pods& pods, const api::ResourceList& allocatable,
                        WallTime now) {
  out.line(0, fmt::format("Non-terminated Pods:\t({} in total)", pods.size()));
  out.line(1, "Namespace\tName\t\tCPU Requests\tCPU Limits\tMemory Requests\tMemory Limits\tAge");
  out.line(1, "---------\t----\t\t------------\t----------\t---------------\t-------------\t---");
  for (const auto& pod : pods) {
    const api::ResourceList requests = api::pod_requests(pod->json());
    const api::ResourceList limits = api::pod_limits(pod->json());
    const auto cell = [&](const api::ResourceList& amounts, const char* resource) {
      return usage_text(quantity_of(amounts, resource), quantity_of(allocatable, resource));
    };
    out.line(1, fmt::format("{}\t{}\t\t{}\t{}\t{}\t{}\t{}", pod->ns(), pod->name(),
                            cell(requests, "cpu"), cell(limits, "cpu"), cell(requests, "memory"),
                            cell(limits, "memory"),
                            api::age_of(pod->metadata().creation_timestamp(), now)));
  }
}

void describe_allocated(Description& out, const Pods& pods, const api::ResourceList& allocatable) {
  api::ResourceList requests;
  api::ResourceList limits;
  for (const auto& pod : pods) {
    api::add(requests, api::pod_requests(pod->json()));
    api::add(limits, api::pod_limits(pod->json()));
  }
  out.line(0, "Allocated resources:");
  out.line(1, "(Total limits may be over 100 percent, i.e., overcommitted.)");
  out.line(1, "Resource\tRequests\tLimits");
  out.line(1, "--------\t--------\t------");
  const auto add_row = [&](const std::string& name) {
    const Quantity total = quantity_of(allocatable, name);
    out.line(1, fmt::format("{}\t{}\t{}", name, usage_text(quantity_of(requests, name), total),
                            usage_text(quantity_of(limits, name), total)));
  };
  for (const char* name : {"cpu", "memory", "ephemeral-storage"}) add_row(name);
  for (const auto& [name, total] : allocatable) {
    if (name.starts_with("hugepages-")) add_row(name);
  }
  for (const auto& [name, total] : allocatable) {
    if (name.find('/') == std::string::npos) continue;
    out.line(1, fmt::format("{}\t{}\t{}", name, quantity_of(requests, name).to_string(),
                            quantity_of(limits, name).to_string()));
  }
}

}  // namespace

void describe_node(Description& out, corev1::Node node, api::coordinationv1::Lease lease,
                   const Pods& pods, WallTime now) {
  const auto spec = node.spec();
  const auto status = node.status();
  out.field(0, "Name", node.name());
  out.field(0, "Roles", roles_of(node.labels()));
  describe_labels_and_annotations(out, node);
  out.field(0, "CreationTimestamp", long_time(node.metadata().creation_timestamp()));
  describe_taints(out, spec.taints());
  out.field(0, "Unschedulable", spec.unschedulable() ? "true" : "false");
  if (lease.is_set()) {
    out.line(0, "Lease:");
    const auto& holder = lease.spec().holder_identity();
    out.field(1, "HolderIdentity", holder.empty() ? "<unset>" : holder);
    out.field(1, "AcquireTime", long_time(lease.spec().acquire_time()));
    out.field(1, "RenewTime", long_time(lease.spec().renew_time()));
  }
  describe_node_conditions(out, status.conditions());
  out.line(0, "Addresses:");
  for (const auto address : status.addresses()) out.field(1, address.type(), address.address());
  out.quantities(0, "Capacity", status.capacity());
  out.quantities(0, "Allocatable", status.allocatable());
  describe_system_info(out, status.node_info());
  if (!spec.pod_cidr().empty()) out.field(0, "PodCIDR", spec.pod_cidr());
  if (!spec.pod_cidrs().empty())
    out.field(0, "PodCIDRs", join(api::to_vector(spec.pod_cidrs()), ","));
  if (!spec.provider_id().empty()) out.field(0, "ProviderID", spec.provider_id());
  const api::ResourceList allocatable = api::amounts_of(status.allocatable().json());
  describe_pod_table(out, pods, allocatable, now);
  describe_allocated(out, pods, allocatable);
}

}  // namespace skiff::kubectl
