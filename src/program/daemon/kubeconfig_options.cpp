#include "kubeconfig_options.hpp"

#include <algorithm>

#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/flag_list.hpp"

namespace skiff::daemon {
namespace {

// The flags that have an effect with --kubeconfig. All others are refused, so that a new flag or a
// feature's is never ignored.
bool is_kubelet_flag(std::string_view name) {
  constexpr std::string_view kFlags =
      "bind-address client-ca-file cluster-dns cni-bin-dir cni-conf-dir config "
      "container-runtime-endpoint data-dir default-registry disable help "
      "image-credential-provider-bin-dir image-credential-provider-config kubeconfig "
      "kubelet-config kubelet-port log-level node-external-ip node-ip node-label node-name "
      "node-taint registries rotate-server-certificates";
  return std::ranges::count(split_nonempty<std::string_view>(kFlags, " "), name) != 0;
}

std::string why_refused_with_kubeconfig(std::string_view name) {
  if (name == "server" || name.starts_with("token")) {
    return "the file names the server and holds the credential";
  }
  if (name == "autonomous" || name == "encryption-keys-command") {
    return "offline operation needs skiff servers";
  }
  return "the pod network, the service proxy, DNS, Ingress and volume provisioning are left to the "
         "cluster";
}

}  // namespace

void add_kubeconfig_flags(cmdutil::Flags& f, ServerOptions& o) {
  f.group("Clusters without skiff servers");
  f.add("kubeconfig", &o.join_kubeconfig, "FILE",
        "join any Kubernetes cluster as its kubelets do, instead of --server; the file has a "
        "bootstrap token or this node's client certificate");
  f.add("client-ca-file", &o.kubelet_client_ca, "FILE",
        "with --kubeconfig, CA bundle that verifies clients of the kubelet API (default: the "
        "kubeconfig's CA)");
  f.add("rotate-server-certificates", &o.rotate_server_certificates, "",
        "with --kubeconfig, request the kubelet's serving certificate from the cluster, where it "
        "needs approval (default: self-signed)");
}

Result<void> apply_kubeconfig_flags(const cmdutil::Flags& flags, ServerOptions& o) {
  if (!o.kubelet_only()) {
    for (const char* name : {"client-ca-file", "rotate-server-certificates"}) {
      if (flags.given(name))
        return bad_request(std::string("--") + name + " requires --kubeconfig");
    }
    return {};
  }
  for (const cmdutil::Flags::Setting& flag : flags.settings()) {
    if (is_kubelet_flag(flag.name) || (flag.name == "pod-network" && flag.value == "cni")) continue;
    return bad_request("--" + flag.name + " cannot be used with --kubeconfig: " +
                       why_refused_with_kubeconfig(flag.name));
  }
  o.pod_network = "cni";
  o.disable.insert(o.disable.end(), {"proxy", "dns", "network-policy"});
  for (const auto& c : feature_components(o.features, true)) o.disable.push_back(c.name);
  o.cluster_cidr.clear();  // unknown, and not needed
  o.service_cidr.clear();
  return {};
}

}  // namespace skiff::daemon
