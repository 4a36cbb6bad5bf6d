#include "node_size.hpp"

#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::localcluster {
namespace {

struct SizeEntry {
  std::string node;  // "": all nodes
  std::string resource;
  std::string amount;

  explicit SizeEntry(std::string_view text) {
    if (text.find(':') != std::string_view::npos) node = next_token(text, ':');
    resource = next_token(text, '=');
    amount = text;
  }

  // The minimum leaves room for the node's own processes.
  bool is_valid() const {
    const auto quantity = api::Quantity::parse(amount);
    const auto within = [&](const char* least, const char* most) {
      return quantity && !(*quantity - *api::Quantity::parse(least)).negative() &&
             !(*api::Quantity::parse(most) - *quantity).negative();
    };
    return (resource == "cpu" && within("100m", "4096")) ||
           (resource == "memory" && within("256Mi", "64Ti"));
  }
};

}  // namespace

Result<void> check_node_sizes(const cmdutil::LocalClusterSettings& settings) {
  for (const std::string& text : settings.node_sizes) {
    const SizeEntry entry(text);
    const std::int64_t number = entry.node.empty() ? 1 : cmdutil::node_number(entry.node);
    if (number < 1 || number > settings.nodes) {
      return bad_request("--node-size " + text + ": expected a node from node-1 to " +
                         cmdutil::node_name(settings.nodes));
    }
    if (!entry.is_valid()) {
      return bad_request("--node-size " + text +
                         ": expected cpu=100m to 4096, or memory=256Mi to 64Ti");
    }
  }
  return {};
}

NodeSize size_of_node(const cmdutil::LocalClusterSettings& settings, std::int64_t number) {
  NodeSize out;
  for (const std::string& node : {std::string(), cmdutil::node_name(number)}) {
    for (const std::string& text : settings.node_sizes) {
      const SizeEntry entry(text);
      if (entry.node == node && entry.is_valid()) out[entry.resource] = entry.amount;
    }
  }
  return out;
}

sys::CgroupLimits node_limits(const NodeSize& size, const sys::CgroupLayout& layout) {
  sys::CgroupLimits out;
  if (size.contains("memory") && layout.has("memory")) {
    out.memory_bytes = api::Quantity::parse(size.at("memory"))->value();
  }
  // cgroups v1 would refuse a container whose limit is above the node's.
  if (size.contains("cpu") && layout.has("cpu") && layout.unified()) {
    const std::int64_t millicores = api::Quantity::parse(size.at("cpu"))->milli_value();
    out.cpu_quota_us = millicores * static_cast<std::int64_t>(out.cpu_period_us) / 1000;
  }
  return out;
}

}  // namespace skiff::localcluster
