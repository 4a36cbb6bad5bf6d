#include "server/configz.hpp"

#include <fmt/format.h>

#include "node/node.hpp"

namespace skiff::kubelet {
namespace {

using api::Value;

// Formats a duration as Go does: "1m30s".
std::string go_duration(Duration d) {
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(d).count();
  const auto hours = seconds / 3600, minutes = seconds % 3600 / 60;
  std::string out;
  if (hours > 0) out += fmt::format("{}h", hours);
  if (hours > 0 || minutes > 0) out += fmt::format("{}m", minutes);
  return out + fmt::format("{}s", seconds % 60);
}

// "memory.available<100Mi,..." -> {"memory.available": "100Mi", ...}
Value thresholds(std::string_view text) {
  Value out = Value::object();
  while (!text.empty()) {
    const std::string_view one = text.substr(0, text.find(','));
    text.remove_prefix(std::min(one.size() + 1, text.size()));
    const std::size_t sign = one.find('<');
    if (sign != std::string_view::npos) out.set(one.substr(0, sign), one.substr(sign + 1));
  }
  return out;
}

Value strings(const std::map<std::string, std::string>& values) {
  Value out = Value::object();
  for (const auto& [name, value] : values) out.set(name, value);
  return out;
}

Value taints(const std::vector<std::string>& texts) {
  Value out = Value::array();
  for (const std::string& text : texts) out.push_back(parse_taint(text).release());
  return out;
}

}  // namespace

Value configz(const Options& o) {
  Value config = Value::object({{"address", o.bind_address},
                                {"port", std::int64_t{o.port}},
                                {"clusterDomain", o.cluster_domain},
                                {"maxPods", o.max_pods},
                                {"podPidsLimit", o.pod_pids_limit},
                                {"containerLogMaxSize", std::to_string(o.log_max_bytes)},
                                {"containerLogMaxFiles", o.log_max_files},
                                {"imageGCHighThresholdPercent", o.image_gc_high},
                                {"imageGCLowThresholdPercent", o.image_gc_low}});
  if (!o.cluster_dns.empty()) {
    config.set("clusterDNS", Value::array());
    config.member("clusterDNS").push_back(o.cluster_dns);
  }
  config.set("evictionHard", thresholds(o.eviction_hard));
  if (!o.eviction_soft.empty()) {
    config.set("evictionSoft", thresholds(o.eviction_soft));
    Value grace = Value::object();
    for (const auto& [signal, length] : o.eviction_soft_grace)
      grace.set(signal, go_duration(length));
    config.set("evictionSoftGracePeriod", std::move(grace));
    config.set("evictionMaxPodGracePeriod",
               std::chrono::duration_cast<std::chrono::seconds>(o.eviction_max_grace).count());
  }
  if (!o.reserved.empty()) config.set("systemReserved", strings(o.reserved));
  config.set("shutdownGracePeriod", go_duration(o.shutdown_grace));
  config.set("shutdownGracePeriodCriticalPods", go_duration(o.shutdown_grace_critical));
  config.set("podLogsDir", o.log_dir);
  config.set("enableSystemLogHandler", !o.node_log_dir.empty());
  config.set("enableSystemLogQuery", o.node_log_query);
  if (!o.static_pods.empty()) config.set("staticPodPath", o.static_pods);
  if (!o.node_taints.empty()) config.set("registerWithTaints", taints(o.node_taints));
  return Value::object({{"kubeletconfig", std::move(config)}});
}

}  // namespace skiff::kubelet
