#include "node_size.hpp"

namespace skiff::localcluster {

NodeSize size_of_node(const cmdutil::LocalClusterSettings& settings, std::int64_t number) {
  NodeSize out;
  for (const std::int64_t node : {std::int64_t{0}, number}) {
    for (const cmdutil::NodeResource& entry : settings.node_sizes) {
      if (entry.node == node) out[entry.name] = entry.amount;
    }
  }
  return out;
}

sys::CgroupLimits node_limits(const NodeSize& size, const sys::CgroupLayout& layout) {
  sys::CgroupLimits out;
  if (size.contains("memory") && layout.has("memory")) {
    out.memory_bytes = size.at("memory").value();
  }
  // cgroups v1 would refuse a container whose limit is above the node's.
  if (size.contains("cpu") && layout.has("cpu") && layout.unified()) {
    const std::int64_t millicores = size.at("cpu").milli_value();
    out.cpu_quota_us = millicores * static_cast<std::int64_t>(out.cpu_period_us) / 1000;
  }
  return out;
}

}  // namespace skiff::localcluster
