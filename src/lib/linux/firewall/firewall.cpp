#include "skiff/lib/linux/firewall.hpp"

#include <fmt/format.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>

#include <algorithm>

#include "firewall/query.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/program.hpp"

namespace skiff::firewall {
namespace {

using netlink::Prefix;

constexpr const char* kRuleComment = "skiff-pod-network";

std::string iptables_name(bool v6) { return v6 ? "ip6tables" : "iptables"; }

// Other programs' chains are edited only through iptables, which refuses to work with a table that
// holds rules in an encoding it does not know.
Result<std::string> iptables(Backend backend, bool v6, const std::string& arguments) {
  sys::Program program;
  program.argv = split_nonempty<std::string>("iptables -w 10 " + arguments, " ");
  program.argv.front() = iptables_name(v6) + (backend == Backend::nft ? "-nft" : "-legacy");
  program.max_output_bytes = 16U << 20U;
  auto done = sys::run_program(program);
  if (!done && done.error().code == Code::not_found) {
    program.argv.front() = iptables_name(v6);
    done = sys::run_program(program);
  }
  if (!done) return done.error();
  if (done->status == 0) return std::move(done->output);
  return Error{Code::unavailable, fmt::format("{}: {}", join(program.argv, " "), done->errors)};
}

// As `iptables -S` prints them. Other machines reach pods only through Services and host ports.
std::vector<std::string> forward_rules(const PodTraffic& traffic, const Prefix& cidr) {
  const std::string pods = network_of(cidr).to_string();
  // The last two are for external clients of endpoints outside the pod CIDR. The proxy's mark for
  // masquerading is only on the first packet of such a connection.
  std::vector<std::string> rules = {
      "-s " + pods, "-d " + pods + " -m conntrack --ctstate RELATED,ESTABLISHED,DNAT",
      fmt::format("-m mark --mark {0:#x}/{0:#x}", kMasqueradeMark),
      "-m conntrack --ctstate DNAT -m conntrack --ctstate RELATED,ESTABLISHED"};
  for (const netlink::IpAddress& node : traffic.nodes) {
    if (node.v6 != cidr.address.v6) continue;
    rules.push_back(fmt::format("-s {} -d {}", host_prefix(node).to_string(), pods));
  }
  for (std::string& rule : rules) {
    rule = fmt::format("-A FORWARD {} -m comment --comment {} -j ACCEPT", rule, kRuleComment);
  }
  return rules;
}

// skiff's rules in the output of `iptables -S`.
std::vector<std::string> own_rules(const std::string& listed) {
  auto lines = split_nonempty<std::string>(listed, "\n");
  std::erase_if(lines, [](const std::string& line) {
    return !line.starts_with("-A ") || line.find(kRuleComment) == std::string::npos;
  });
  return lines;
}

// The rules are appended, so that the administrator's own rules take precedence.
Result<void> allow_forwarding(Backend backend, const PodTraffic& traffic, const Prefix& cidr) {
  const bool v6 = cidr.address.v6;
  SKIFF_TRY(const std::string listed, iptables(backend, v6, "-S FORWARD"));
  if (listed.find("-P FORWARD DROP") == std::string::npos) return {};
  const std::vector<std::string> present = own_rules(listed), wanted = forward_rules(traffic, cidr);
  bool added = false;
  for (const std::string& rule : wanted) {
    if (std::ranges::count(present, rule) > 0) continue;
    SKIFF_CHECK(iptables(backend, v6, rule));
    added = true;
  }
  for (const std::string& rule : present) {
    if (std::ranges::count(wanted, rule) > 0) continue;
    SKIFF_CHECK(iptables(backend, v6, "-D" + rule.substr(2)));
  }
  if (added) {
    log::info("network", "added accept rules for pods to the iptables FORWARD chain",
              {{"cidr", cidr.to_string()}});
  }
  return {};
}

bool uses_legacy_filter(bool v6) {
  const auto names =
      files::read(fmt::format("/proc/thread-self/net/{}_tables_names", v6 ? "ip6" : "ip"));
  return names && names->find("filter") != std::string::npos;
}

// Asks the kernel, so that hosts without such a policy need no iptables.
Result<bool> has_nft_drop_policy(bool v6) {
  SKIFF_TRY(const auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  const std::uint8_t family = v6 ? NFPROTO_IPV6 : NFPROTO_IPV4;
  SKIFF_TRY(const auto chains,
            nft::query(*socket, {.type = NFT_MSG_GETCHAIN, .family = family, .dump = true}));
  return std::ranges::any_of(chains, [](const netlink::Message& message) {
    const auto chain = nft::Attributes::of_message(message.payload);
    return chain.text(NFTA_CHAIN_TABLE) == "filter" && chain.text(NFTA_CHAIN_NAME) == "FORWARD" &&
           chain.number(NFTA_CHAIN_POLICY) == NF_DROP;
  });
}

}  // namespace

Result<void> configure(Backend backend, const PodTraffic& traffic) {
  for (const Prefix& cidr : traffic.cluster_cidr.list) {
    const bool v6 = cidr.address.v6;
    SKIFF_TRY(const bool may_drop, backend == Backend::nft ? has_nft_drop_policy(v6)
                                                           : Result<bool>(uses_legacy_filter(v6)));
    if (may_drop) SKIFF_CHECK(allow_forwarding(backend, traffic, cidr));
  }
  return {};
}

Result<void> remove_rules() {
  for (const Backend backend : {Backend::nft, Backend::legacy}) {
    for (const bool v6 : {false, true}) {
      // Listing would load the legacy tables.
      if (backend == Backend::legacy && !uses_legacy_filter(v6)) continue;
      const auto listed = iptables(backend, v6, "-S FORWARD");
      if (!listed) continue;  // without a working iptables, no rules were added
      for (const std::string& line : own_rules(*listed)) {
        SKIFF_CHECK(iptables(backend, v6, "-D" + line.substr(2)));
      }
    }
  }
  return {};
}

}  // namespace skiff::firewall
