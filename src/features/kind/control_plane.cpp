// ClusterConfiguration and KubeProxyConfiguration.
#include "config.hpp"
#include "kubeadm_settings.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/server/upstream_flags.hpp"

namespace skiff::kind {
namespace {

using api::Value;

constexpr const char* kOneProcess =
    "skiff is one process, whose metrics are at the API server's /metrics";
constexpr const char* kOwnLog = "skiff has a log of its own";
constexpr const char* kNoRateLimit = "skiff's components call the API server directly";
constexpr const char* kNoLeases = "skiff's components run on the leader of the servers";
constexpr const char* kNoEtcd = "skiff does not run etcd";
constexpr const char* kNoKubeadm = "skiff does not run kubeadm or its images";
constexpr const char* kOwnProxy = "skiff implements Services with nftables";

constexpr const char* kOwnStore = "skiff's store has no such cache or limit";
constexpr const char* kOwnPace = "skiff's controllers choose their own periods and workers";
constexpr const char* kOwnLimits = "skiff's API server has its own limits and timeouts";
constexpr const char* kOwnTls = "skiff accepts TLS 1.2 and 1.3, with its own list of ciphers";

constexpr KnownSetting kKnownOfCluster[] = {
    {"*.apiServer.extraArgs.enable-bootstrap-token-auth", "true", nullptr},
    {"*.apiServer.extraArgs.enable-priority-and-fairness", "true", nullptr},
    {"*.apiServer.extraArgs.service-account-lookup", "true", nullptr},
    {"*.apiServer.extraArgs.service-account-key-file", "/etc/kubernetes/pki/sa.pub", nullptr},
    {"*.apiServer.extraArgs.service-account-signing-key-file", "/etc/kubernetes/pki/sa.key",
     nullptr},
    {"*.apiServer.extraArgs.service-account-max-token-expiration", "*",
     "tokens are valid for as long as was requested"},
    {"*.apiServer.extraArgs.kubelet-preferred-address-types", "*",
     "skiff reaches its nodes without their names"},
    {"*.apiServer.extraArgs.max-*requests-inflight", "*", kOwnLimits},
    {"*.apiServer.extraArgs.*request-timeout", "*", kOwnLimits},
    {"*.apiServer.extraArgs.http2-max-streams-per-connection", "*", kOwnLimits},
    {"*.apiServer.extraArgs.goaway-chance", "*", kOwnLimits},
    {"*.apiServer.extraArgs.shutdown-*", "*", kOwnLimits},
    {"*.apiServer.extraArgs.delete-collection-workers", "*", kOwnLimits},
    {"*.apiServer.extraArgs.*watch-cache*", "*", kOwnStore},
    {"*.apiServer.extraArgs.etcd-*-interval", "*", kNoEtcd},
    {"*.apiServer.extraArgs.etcd-*-timeout", "*", kNoEtcd},
    {"*.apiServer.extraArgs.audit-log-mode", "*", kOwnLog},
    {"*.apiServer.extraArgs.audit-log-format", "json", nullptr},
    {"*.apiServer.extraArgs.audit-*-batch-*", "*", kOwnLog},
    {"*.controllerManager.extraArgs.concurrent-*", "*", kOwnPace},
    {"*.controllerManager.extraArgs.*-sync-period", "*", kOwnPace},
    {"*.controllerManager.extraArgs.min-resync-period", "*", kOwnPace},
    {"*.controllerManager.extraArgs.node-monitor-period", "*", kOwnPace},
    {"*.controllerManager.extraArgs.*-batch-period", "*", kOwnPace},
    {"*.controllerManager.extraArgs.*node-eviction-rate", "*", kOwnPace},
    {"*.controllerManager.extraArgs.terminated-pod-gc-threshold", "*",
     "skiff keeps as many terminated pods as kube-controller-manager does by default"},
    {"*.controllerManager.extraArgs.cluster-signing-duration", "*",
     "only a request's expirationSeconds changes how long its certificate is valid"},
    {"*.controllerManager.extraArgs.use-service-account-credentials", "true", nullptr},
    {"*.controllerManager.extraArgs.allocate-node-cidrs", "true", nullptr},
    {"*.extraArgs.authorization-always-allow-paths", "*", kOneProcess},
    {"*.extraArgs.*profiling", "false", nullptr},
    {"*.extraArgs.*profiling", "true", "skiff is not written in Go"},
    {"*.extraArgs.tls-cipher-suites", "*", kOwnTls},
    {"*.extraArgs.tls-min-version", "VersionTLS12", nullptr},
    {"*.extraArgs.log-*", "*", kOwnLog},
    {"*.clusterName", "*", kNoKubeadm},
    {"*.*ertificateValidityPeriod", "*", "skiff renews its certificates itself"},
    {"*.apiServer.extraArgs.allow-privileged", "true", nullptr},
    {"*.apiServer.extraArgs.enable-aggregator-routing", "true", nullptr},
    {"*.apiServer.timeoutForControlPlane", "*", kNoKubeadm},
    {"*.extraArgs.v", "*", kOwnLog},
    {"*.extraArgs.vmodule", "*", kOwnLog},
    {"*.extraArgs.logging-format", "*", kOwnLog},
    {"*.extraArgs.bind-address", "0.0.0.0", kOneProcess},
    {"*.extraArgs.bind-address", "::", kOneProcess},
    {"*.extraArgs.kube-api-qps", "*", kNoRateLimit},
    {"*.extraArgs.kube-api-burst", "*", kNoRateLimit},
    {"*.extraArgs.leader-elect*", "*", kNoLeases},
    {"*.etcd.local.extraArgs.listen-metrics-urls", "*", kOneProcess},
    {"*.etcd.local.*", "*", kNoEtcd},
    {"*.imageRepository", "*", kNoKubeadm},
    {"*.imageTag", "*", kNoKubeadm}};

constexpr KnownSetting kKnownOfProxy[] = {
    {"*.mode", "iptables", nullptr},
    {"*.mode", "nftables", nullptr},
    {"*.mode", "ipvs", kOwnProxy},
    {"*.ipvs.*", "*", kOwnProxy},
    {"*.nftables.*yncPeriod", "*", kOwnProxy},
    {"*.clientConnection.*", "*", kNoRateLimit},
    {"*.logging.*", "*", kOwnLog},
    {"*.healthzBindAddress", "0.0.0.0:10256", nullptr},
    {"*.iptables.*yncPeriod", "*", kOwnProxy},
    {"*.conntrack.maxPerCore", "0", nullptr},
    {"*.conntrack.*", "*", "nodes share the host's connection tracking limits"},
    {"*.metricsBindAddress", "*", kOneProcess}};

// kube-apiserver, kube-controller-manager or kube-scheduler.
struct Component {
  Component(Value& document, const char* field)
      : setting(fmt::format("ClusterConfiguration.{}.extraArgs", field)),
        arguments(take(document, {field, "extraArgs"}, Value::Type::object)),
        volumes(take(document, {field, "extraVolumes"}, Value::Type::array)) {}

  // The path on the node of a path in the component's container.
  std::string path_on_node(const std::string& given) const {
    const std::string path = cmdutil::normal_path("/" + given);
    std::string out = path;
    std::size_t longest = 0;
    for (const Value& volume : volumes.items()) {
      const std::string target = cmdutil::normal_path("/" + volume["mountPath"].as_string());
      if (!is_within(path, target) || target.size() < longest) continue;
      longest = target.size();
      out = cmdutil::normal_path("/" + volume["hostPath"].as_string() + path.substr(longest));
    }
    return out;
  }

  std::string setting;
  Value arguments;
  Value volumes;
};

// Gives each server the flag `flag` for the argument `name`.
void add_server_flag(const Component& component, const std::string& name, const std::string& flag,
                     std::string value, Translation& out) {
  const auto declared = server::flag_values({});
  const auto found = std::ranges::find(declared, flag, &cmdutil::Flags::Setting::name);
  const bool is_file = found != declared.end() && found->value_name == "FILE" && value != "-";
  if (is_file) value = component.path_on_node(value);
  const bool is_input = is_file && flag != "audit-log-path";
  for (localcluster::NodeSettings& node : out.settings.node_settings) {
    if (!node.server) continue;
    node.flags.push_back(fmt::format("--{}={}", flag, value));
    // Nodes have the host's CA certificates.
    const auto source =
        path_on_host(node, value).value_or(is_within(value, "/etc/ssl/certs") ? value : "");
    if (!is_input || cmdutil::path_exists(source)) continue;
    out.findings.refuse(component.setting + "." + name,
                        source.empty()
                            ? fmt::format("no extraMounts of {} provide {}", node.name, value)
                            : source + " does not exist");
  }
}

void check_runtime_config(std::string_view text, Findings& findings) {
  for (std::string_view entry : split_nonempty(text, ", ")) {
    const std::string setting = "runtimeConfig " + std::string(entry);
    const std::string_view api = next_token(entry, '=');
    const Result<bool> enabled = cmdutil::parse_bool(entry.empty() ? "true" : entry);
    if (!findings.check(setting, enabled)) continue;
    const bool is_stable = api.find("alpha") == api.npos && api.find("beta") == api.npos;
    if (api == "api/all" || *enabled != is_stable)
      findings.refuse(setting, "skiff serves all stable APIs, and no alpha or beta API");
  }
}

void check_token_issuer(Component& api_server, Translation& out) {
  const auto domain = out.flags.find("cluster-domain");
  const std::string own = "https://kubernetes.default.svc." +
                          (domain == out.flags.end() ? "cluster.local" : domain->second);
  for (const char* name : {"service-account-issuer", "api-audiences"}) {
    if (take_text(api_server.arguments, {name}).value_or(own) == own) continue;
    out.findings.refuse(api_server.setting + "." + name, "skiff supports only " + own);
  }
}

void translate_api_server(Component& api_server, Translation& out) {
  Value& arguments = api_server.arguments;
  check_token_issuer(api_server, out);
  check_runtime_config(take_text(arguments, {"runtime-config"}).value_or(""), out.findings);
  if (auto range = take_text(arguments, {"service-node-port-range"}))
    out.flags["service-node-port-range"] = *range;
  const Value given = arguments;
  for (const auto& [key, value] : given.members()) {
    const std::string name(key);
    const std::optional<std::string> text = scalar_text(value);
    const Result<void> valid = server::check_upstream_flag(name, text.value_or(""));
    if (!text || (!valid && valid.error().code == Code::not_found)) continue;
    arguments.erase(name);
    if (out.findings.check(api_server.setting + "." + name, valid))
      add_server_flag(api_server, name, name, *text, out);
  }
}

void translate_networking(Value& document, Translation& out) {
  constexpr std::pair<const char*, const char*> kFlags[] = {{"podSubnet", "cluster-cidr"},
                                                            {"serviceSubnet", "service-cidr"},
                                                            {"dnsDomain", "cluster-domain"}};
  for (const auto& [field, flag] : kFlags) {
    const std::optional<std::string> text = take_text(document, {"networking", field});
    if (text) out.flags[flag] = *text;
  }
  const Value names = take(document, {"apiServer", "certSANs"}, Value::Type::array);
  for (const Value& name : names.items())
    out.append_flag("tls-san", scalar_text(name).value_or(""));
}

}  // namespace

void translate_cluster_configuration(Value document, Translation& out) {
  translate_networking(document, out);
  Component api_server(document, "apiServer");
  Component controllers(document, "controllerManager");
  Component scheduler(document, "scheduler");
  translate_api_server(api_server, out);
  for (const char* name : {"horizontal-pod-autoscaler-sync-period", "node-monitor-grace-period"}) {
    if (auto value = take_text(controllers.arguments, {name})) out.flags[name] = *value;
  }
  if (auto file = take_text(scheduler.arguments, {"config"}))
    add_server_flag(scheduler, "config", "scheduler-config", *file, out);
  for (Component* component : {&api_server, &controllers, &scheduler}) {
    out.take_gates(component->setting, component->arguments);
    out.findings.report_rest(component->setting, component->arguments, kKnownOfCluster);
  }
  out.findings.report_rest("ClusterConfiguration", document, kKnownOfCluster);
}

void translate_proxy_configuration(Value document, Translation& out) {
  if (document["mode"].as_string() == "none") {
    document.erase("mode");
    out.append_flag("disable", "proxy");
  }
  const Value ranges = take(document, {"nodePortAddresses"}, Value::Type::array);
  for (const Value& range : ranges.items())
    out.append_flag("nodeport-addresses", scalar_text(range).value_or(api::to_json(range)));
  out.findings.report_rest("KubeProxyConfiguration", document, kKnownOfProxy);
}

}  // namespace skiff::kind
