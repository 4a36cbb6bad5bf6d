// kubectl describe for Nodes, including capacity and allocated resources.
#include <fmt/format.h>

#include "describe/description.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::kubectl {
namespace {

using api::Quantity;
using api::Value;

Quantity amount(const api::ResourceList& amounts, std::string_view resource) {
  const auto found = amounts.find(resource);
  return found == amounts.end() ? Quantity() : found->second;
}

// Formats a share of allocatable: "250m (12%)".
std::string share(const Quantity& part, const Quantity& whole) {
  const double limit = whole.as_double();
  const auto percent = limit > 0 ? static_cast<std::int64_t>(part.as_double() / limit * 100) : 0;
  return fmt::format("{} ({}%)", part.to_string(), percent);
}

std::string roles_of(const Value& labels) {
  constexpr std::string_view kRole = "node-role.kubernetes.io/";
  std::string out;
  for (const auto& [name, value] : sorted_members(labels)) {
    if (name.starts_with(kRole)) out += (out.empty() ? "" : ",") + name.substr(kRole.size());
  }
  return out.empty() ? "<none>" : out;
}

void taints(Description& out, const Value& list) {
  std::string title = "Taints:";
  for (const Value& t : list.items()) {
    const std::string& value = t["value"].as_string();
    out.line(0, fmt::format("{}\t{}{}:{}", title, t["key"].as_string(),
                            value.empty() ? "" : "=" + value, t["effect"].as_string()));
    title.clear();
  }
  if (!title.empty()) out.line(0, title + "\t<none>");
}

void condition_table(Description& out, const Value& conditions) {
  if (conditions.empty()) return;
  out.line(0, "Conditions:");
  out.line(1, "Type\tStatus\tLastHeartbeatTime\tLastTransitionTime\tReason\tMessage");
  out.line(1, "----\t------\t-----------------\t------------------\t------\t-------");
  for (const Value& c : conditions.items()) {
    out.line(1, fmt::format("{} \t{} \t{} \t{} \t{} \t{}", c["type"].as_string(),
                            c["status"].as_string(), long_time(c["lastHeartbeatTime"]),
                            long_time(c["lastTransitionTime"]), c["reason"].as_string(),
                            c["message"].as_string()));
  }
}

void system_info(Description& out, const Value& info) {
  struct Field {
    const char* label;
    const char* name;
  };
  out.line(0, "System Info:");
  for (const Field& f : {Field{"Machine ID", "machineID"}, Field{"System UUID", "systemUUID"},
                         Field{"Boot ID", "bootID"}, Field{"Kernel Version", "kernelVersion"},
                         Field{"OS Image", "osImage"}, Field{"Operating System", "operatingSystem"},
                         Field{"Architecture", "architecture"},
                         Field{"Container Runtime Version", "containerRuntimeVersion"},
                         Field{"Kubelet Version", "kubeletVersion"}}) {
    out.field(1, f.label, info[f.name].as_string());
  }
}

void pod_table(Description& out, const std::vector<Value>& pods, const api::ResourceList& whole,
               WallTime now) {
  out.line(0, fmt::format("Non-terminated Pods:\t({} in total)", pods.size()));
  out.line(1, "Namespace\tName\t\tCPU Requests\tCPU Limits\tMemory Requests\tMemory Limits\tAge");
  out.line(1, "---------\t----\t\t------------\t----------\t---------------\t-------------\t---");
  for (const Value& pod : pods) {
    const api::ResourceList requests = api::pod_requests(pod);
    const api::ResourceList limits = api::pod_limits(pod);
    const auto cell = [&](const api::ResourceList& amounts, const char* resource) {
      return share(amount(amounts, resource), amount(whole, resource));
    };
    const Value& metadata = pod["metadata"];
    out.line(1, fmt::format("{}\t{}\t\t{}\t{}\t{}\t{}\t{}", metadata["namespace"].as_string(),
                            metadata["name"].as_string(), cell(requests, "cpu"),
                            cell(limits, "cpu"), cell(requests, "memory"), cell(limits, "memory"),
                            api::age_of(metadata["creationTimestamp"], now)));
  }
}

void allocated(Description& out, const std::vector<Value>& pods, const api::ResourceList& whole) {
  api::ResourceList requests;
  api::ResourceList limits;
  for (const Value& pod : pods) {
    api::add(requests, api::pod_requests(pod));
    api::add(limits, api::pod_limits(pod));
  }
  out.line(0, "Allocated resources:");
  out.line(1, "(Total limits may be over 100 percent, i.e., overcommitted.)");
  out.line(1, "Resource\tRequests\tLimits");
  out.line(1, "--------\t--------\t------");
  const auto shares = [&](const std::string& name) {
    const Quantity limit = amount(whole, name);
    out.line(1, fmt::format("{}\t{}\t{}", name, share(amount(requests, name), limit),
                            share(amount(limits, name), limit)));
  };
  for (const char* name : {"cpu", "memory", "ephemeral-storage"}) shares(name);
  for (const auto& [name, limit] : whole) {
    if (name.starts_with("hugepages-")) shares(name);
  }
  for (const auto& [name, limit] : whole) {
    if (name.find('/') == std::string::npos) continue;
    out.line(1, fmt::format("{}\t{}\t{}", name, amount(requests, name).to_string(),
                            amount(limits, name).to_string()));
  }
}

}  // namespace

void describe_node(Description& out, const Value& node, const Value& lease,
                   const std::vector<Value>& pods, WallTime now) {
  const Value& metadata = node["metadata"];
  const Value& spec = node["spec"];
  const Value& status = node["status"];
  out.field(0, "Name", metadata["name"].as_string());
  out.field(0, "Roles", roles_of(metadata["labels"]));
  out.labels(0, "Labels", metadata["labels"]);
  out.annotations(0, "Annotations", metadata["annotations"]);
  out.field(0, "CreationTimestamp", long_time(metadata["creationTimestamp"]));
  taints(out, spec["taints"]);
  out.field(0, "Unschedulable", spec["unschedulable"].as_bool() ? "true" : "false");
  if (lease.is_object()) {
    out.line(0, "Lease:");
    const std::string& holder = lease["spec"]["holderIdentity"].as_string();
    out.field(1, "HolderIdentity", holder.empty() ? "<unset>" : holder);
    out.field(1, "AcquireTime", long_time(lease["spec"]["acquireTime"]));
    out.field(1, "RenewTime", long_time(lease["spec"]["renewTime"]));
  }
  condition_table(out, status["conditions"]);
  out.line(0, "Addresses:");
  for (const Value& a : status["addresses"].items()) {
    out.field(1, a["type"].as_string(), a["address"].as_string());
  }
  for (const auto& [label, name] :
       {std::pair("Capacity", "capacity"), std::pair("Allocatable", "allocatable")}) {
    if (status[name].empty()) continue;
    out.line(0, std::string(label) + ":");
    for (const auto& [resource, value] : sorted_members(status[name])) {
      out.field(1, resource, text_of(*value));
    }
  }
  system_info(out, status["nodeInfo"]);
  if (spec.has("podCIDR")) out.field(0, "PodCIDR", spec["podCIDR"].as_string());
  if (!spec["podCIDRs"].empty()) {
    std::string ranges;
    for (const Value& r : spec["podCIDRs"].items()) {
      ranges += (ranges.empty() ? "" : ",") + r.as_string();
    }
    out.field(0, "PodCIDRs", ranges);
  }
  if (spec.has("providerID")) out.field(0, "ProviderID", spec["providerID"].as_string());
  const api::ResourceList whole = api::amounts_of(status["allocatable"]);
  pod_table(out, pods, whole, now);
  allocated(out, pods, whole);
}

}  // namespace skiff::kubectl
