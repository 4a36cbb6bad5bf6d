#include "skiff/program/agent/check_firewall.hpp"

#include <sstream>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::agent {
namespace {

constexpr const char* kPodTrafficFile = "/cluster-cidr";  // "CIDR[,CIDR] API-PORT"

}  // namespace

void save_pod_traffic(const std::string& data_dir, const firewall::PodTraffic& traffic) {
  const std::string text =
      traffic.cluster_cidr.to_string() + " " + std::to_string(traffic.api_port) + "\n";
  const auto saved = files::read(data_dir + kPodTrafficFile);
  if (saved && *saved == text) return;
  const Result<void> written = files::write_private(data_dir + kPodTrafficFile, text);
  if (!written) log::warn("agent", "failed to save the cluster CIDR", {{"error", written.error()}});
}

sys::Finding check_firewall(const std::string& data_dir) {
  const daemon::ServerOptions defaults;
  std::string cidr;
  auto port = static_cast<std::uint16_t>(defaults.https_port);
  if (const auto text = files::read(data_dir + kPodTrafficFile))
    std::istringstream(*text) >> cidr >> port;
  auto ranges = netlink::Ranges::parse(cidr);
  if (!ranges) ranges = netlink::Ranges::parse(defaults.cluster_cidr);
  const auto report = firewall::inspect({*ranges, port});
  // Another check reports that nftables is unavailable.
  if (!report) return {"firewall", true, "not checked: " + report.error().message, ""};
  if (report->problem.empty()) return {"firewall", true, "allows pod traffic", ""};
  return {"firewall", false, report->problem, "run: " + report->command};
}

}  // namespace skiff::agent
