// InitConfiguration, JoinConfiguration and KubeletConfiguration.
#include "skiff/node/kubelet/kubelet.hpp"

#include "config.hpp"
#include "kubeadm_settings.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/flag_types.hpp"

namespace skiff::kind {
namespace {

using api::Value;

constexpr const char* kRoleTaint = "node-role.kubernetes.io/control-plane=:NoSchedule";
constexpr const char* kExcludedFromBalancers =
    "node.kubernetes.io/exclude-from-external-load-balancers";
constexpr const char* kStaticPods = "/etc/kubernetes/manifests";

constexpr const char* kOwnRuntime = "skiff manages cgroups and images itself";
constexpr const char* kSignedByCa =
    "the cluster's CA signs the kubelet's certificate without a request to approve";
constexpr const char* kNoClientLimit = "skiff's kubelet does not limit its requests";
constexpr const char* kOwnPeriods =
    "skiff's kubelet acts on changes at once, and has its own periods";

constexpr KnownSetting kKnownOfNode[] = {
    {"*.kubeletExtraArgs.vmodule", "*", "skiff has a log of its own"},
    {"*.kubeletExtraArgs.*-frequency", "*", kOwnPeriods},
    {"*.kubeletExtraArgs.housekeeping-interval", "*", kOwnPeriods},
    {"*.kubeletExtraArgs.kube-api-*", "*", kNoClientLimit},
    {"*.kubeletExtraArgs.event-*", "*", kNoClientLimit},
    {"*.kubeletExtraArgs.registry-*", "*", kOwnRuntime},
    {"*.kubeletExtraArgs.read-only-port", "0", nullptr},
    {"*.kubeletExtraArgs.anonymous-auth", "false", nullptr},
    {"*.kubeletExtraArgs.rotate-certificates", "true", nullptr},
    {"*.nodeRegistration.imagePull*", "*", "skiff does not run kubeadm"},
    {"*.nodeRegistration.criSocket", "*/run/containerd/containerd.sock", kOwnRuntime},
    {"KubeletConfiguration.*Frequency", "*", kOwnPeriods},
    {"KubeletConfiguration.volumeStatsAggPeriod", "*", kOwnPeriods},
    {"KubeletConfiguration.evictionPressureTransitionPeriod", "*", kOwnPeriods},
    {"KubeletConfiguration.configMapAndSecretChangeDetectionStrategy", "*", kOwnPeriods},
    {"KubeletConfiguration.containerLogM*", "*", kOwnPeriods},
    {"KubeletConfiguration.*Timeout", "*", kOwnPeriods},
    {"KubeletConfiguration.eventBurst", "*", kNoClientLimit},
    {"KubeletConfiguration.eventRecordQPS", "*", kNoClientLimit},
    {"KubeletConfiguration.image*GCAge", "*", kOwnRuntime},
    {"KubeletConfiguration.maxOpenFiles", "*", kOwnRuntime},
    {"KubeletConfiguration.readOnlyPort", "0", nullptr},
    {"KubeletConfiguration.*ManagerPolicy", "[Nn]one", nullptr},
    {"KubeletConfiguration.authentication.anonymous.enabled", "false", nullptr},
    {"KubeletConfiguration.authentication.webhook.enabled", "true", nullptr},
    {"KubeletConfiguration.authorization.mode", "Webhook", nullptr},
    {"*.kubeletExtraArgs.v", "*", "skiff has a log of its own"},
    {"*.kubeletExtraArgs.cgroup-driver", "*", kOwnRuntime},
    {"*.kubeletExtraArgs.serialize-image-pulls", "false", nullptr},
    {"*.kubeletExtraArgs.serialize-image-pulls", "true", kOwnRuntime},
    {"*.kubeletExtraArgs.fail-swap-on", "false", nullptr},
    {"*.kubeletExtraArgs.authorization-mode", "Webhook", nullptr},
    {"*.kubeletExtraArgs.authentication-token-webhook", "true", nullptr},
    {"*.kubeletExtraArgs.rotate-server-certificates", "true", kSignedByCa},
    {"*.nodeRegistration.ignorePreflightErrors", "*", "skiff does not run kubeadm"},
    {"*Configuration.timeouts.*", "*", "skiff does not run kubeadm"},
    {"KubeletConfiguration.cgroupDriver", "*", kOwnRuntime},
    {"KubeletConfiguration.serializeImagePulls", "false", nullptr},
    {"KubeletConfiguration.serializeImagePulls", "true", kOwnRuntime},
    {"KubeletConfiguration.maxParallelImagePulls", "*", kOwnRuntime},
    {"KubeletConfiguration.registry*", "*", kOwnRuntime},
    {"KubeletConfiguration.kubeAPI*", "*", kNoClientLimit},
    {"KubeletConfiguration.failSwapOn", "false", nullptr},
    {"KubeletConfiguration.failCgroupV1", "false", nullptr},
    {"KubeletConfiguration.rotateCertificates", "true", nullptr},
    {"KubeletConfiguration.serverTLSBootstrap", "true", kSignedByCa},
    {"KubeletConfiguration.logging.*", "*", "skiff has a log of its own"}};

enum class Syntax : std::uint8_t { text, integer, boolean, list, pairs, thresholds };

// An argument of the kubelet that sets a field of its configuration.
struct KubeletArgument {
  const char* name;
  const char* field;
  Syntax syntax;
};

constexpr KubeletArgument kKubeletArguments[] = {
    {"allowed-unsafe-sysctls", "allowedUnsafeSysctls", Syntax::list},
    {"cluster-dns", "clusterDNS", Syntax::list},
    {"cluster-domain", "clusterDomain", Syntax::text},
    {"container-log-max-files", "containerLogMaxFiles", Syntax::integer},
    {"container-log-max-size", "containerLogMaxSize", Syntax::text},
    {"eviction-hard", "evictionHard", Syntax::thresholds},
    {"eviction-max-pod-grace-period", "evictionMaxPodGracePeriod", Syntax::integer},
    {"eviction-soft", "evictionSoft", Syntax::thresholds},
    {"eviction-soft-grace-period", "evictionSoftGracePeriod", Syntax::pairs},
    {"image-gc-high-threshold", "imageGCHighThresholdPercent", Syntax::integer},
    {"image-gc-low-threshold", "imageGCLowThresholdPercent", Syntax::integer},
    {"kube-reserved", "kubeReserved", Syntax::pairs},
    {"max-pods", "maxPods", Syntax::integer},
    {"pod-max-pids", "podPidsLimit", Syntax::integer},
    {"provider-id", "providerID", Syntax::text},
    {"seccomp-default", "seccompDefault", Syntax::boolean},
    {"system-reserved", "systemReserved", Syntax::pairs}};

// A malformed number or boolean stays a string, which the kubelet refuses.
Value field_value(const KubeletArgument& argument, const std::string& given) {
  using enum Syntax;
  const Syntax syntax = argument.syntax;
  if (const auto number = parse_integer(given); number && syntax == integer) return *number;
  if (const auto enabled = cmdutil::parse_bool(given); enabled && syntax == boolean)
    return *enabled;
  if (syntax == text || syntax == integer || syntax == boolean) return given;
  Value out = syntax == list ? Value::array() : Value::object();
  for (std::string_view part : split_nonempty(given, ", ")) {
    if (syntax == list) {
      out.push_back(part);
    } else {
      const std::string_view key = next_token(part, syntax == pairs ? '=' : '<');
      out.set(key, part);
    }
  }
  return out;
}

void translate_kubelet(Value kubelet, localcluster::NodeSettings& node, Translation& out) {
  Value gates = take(kubelet, {"featureGates"}, Value::Type::object);
  for (const auto& [name, enabled] : gates.members()) {
    const char* setting = "KubeletConfiguration.featureGates";
    if (!enabled.is_bool()) out.findings.refuse(setting, "expected true or false");
    if (enabled.is_bool()) out.add_gate(setting, name, enabled.as_bool());
  }
  const auto has_static_pods = [](const auto& m) { return is_within(m.target, kStaticPods); };
  if (std::ranges::any_of(node.mounts, has_static_pods) && !kubelet.has("staticPodPath"))
    kubelet.set("staticPodPath", kStaticPods);
  Value document = kubelet;
  document.set("kind", "KubeletConfiguration");
  kubelet::Options options;
  const auto unknown = kubelet::read_configuration(api::to_json(document), options);
  if (!out.findings.check("KubeletConfiguration", unknown)) return;
  for (const std::string& field : *unknown) {
    out.findings.report_rest("KubeletConfiguration." + field, kubelet[field], kKnownOfNode);
    kubelet.erase(field);
  }
  if (!kubelet.empty()) node.kubelet = std::move(kubelet);
}

// As kubeadm and kind set them: a control plane node gets pods only if it is the only node.
std::vector<std::string> take_taints(Value& document, Value& arguments, bool is_server,
                                     bool is_alone) {
  std::vector<std::string> out;
  const Value given = take(document, {"nodeRegistration", "taints"}, Value::Type::array);
  if (given.is_null() && is_server) out.emplace_back(kRoleTaint);
  for (const Value& taint : given.items()) {
    out.push_back(fmt::format("{}={}:{}", taint["key"].as_string(),
                              scalar_text(taint["value"]).value_or(""),
                              taint["effect"].as_string()));
  }
  if (is_alone) std::erase(out, kRoleTaint);
  const std::string listed = take_text(arguments, {"register-with-taints"}).value_or("");
  for (const std::string_view taint : split_nonempty(listed, ", ")) out.emplace_back(taint);
  return out;
}

void add_labels(std::string_view labels, std::int64_t number, Translation& out) {
  for (const std::string_view label : split_nonempty(labels, ", ")) {
    auto parsed = localcluster::NodeLabel::parse(
        fmt::format("{}:{}", localcluster::node_name(number), label));
    if (parsed) out.settings.labels.push_back(std::move(*parsed));
    if (!parsed)
      out.findings.refuse(fmt::format("the label {}", label), "expected a valid KEY=VALUE");
  }
}

void skip_phases(const std::string& kind, const Value& phases, Translation& out) {
  for (const Value& phase : phases.items()) {
    const auto& name = phase.as_string();
    if (name == "addon" || name == "addon/kube-proxy") out.append_flag("disable", "proxy");
    if (name == "addon" || name == "addon/coredns") out.append_flag("disable", "dns");
    if (name == "addon" || name == "addon/kube-proxy" || name == "addon/coredns" ||
        name == "preflight")
      continue;
    out.findings.refuse(kind + ".skipPhases", "skiff cannot skip " + api::to_json(phase));
  }
}

}  // namespace

void translate_node_configuration(Value document, Value kubelet, std::int64_t number,
                                  Translation& out) {
  localcluster::NodeSettings& node =
      out.settings.node_settings[static_cast<std::size_t>(number - 1)];
  const std::string kind = number == 1 ? "InitConfiguration" : "JoinConfiguration";
  const std::string setting = kind + ".nodeRegistration.kubeletExtraArgs";
  const bool is_alone = out.settings.nodes == 1;
  Value arguments = take(document, {"nodeRegistration", "kubeletExtraArgs"}, Value::Type::object);
  if (auto name = take_text(document, {"nodeRegistration", "name"})) node.name = *name;
  add_labels(take_text(arguments, {"node-labels"}).value_or(""), number, out);
  if (node.server && !is_alone) add_labels(kExcludedFromBalancers + std::string("="), number, out);
  const std::vector<std::string> taints = take_taints(document, arguments, node.server, is_alone);
  if (!taints.empty()) node.flags.push_back("--node-taint=" + join(taints, ","));
  for (const char* name :
       {"image-credential-provider-bin-dir", "image-credential-provider-config", "resolv-conf"}) {
    if (auto path = take_text(arguments, {name}))
      node.flags.push_back(fmt::format("--{}={}", name, *path));
  }
  for (const KubeletArgument& argument : kKubeletArguments) {
    const std::optional<std::string> given = take_text(arguments, {argument.name});
    if (given && kubelet.is_object()) kubelet.set(argument.field, field_value(argument, *given));
  }
  out.take_gates(setting, arguments);
  skip_phases(kind, take(document, {"skipPhases"}, Value::Type::array), out);
  out.findings.report_rest(setting, arguments, kKnownOfNode);
  out.findings.report_rest(kind, document, kKnownOfNode);
  if (kubelet.is_object()) return translate_kubelet(std::move(kubelet), node, out);
  out.findings.refuse("KubeletConfiguration", "expected a mapping");
}

}  // namespace skiff::kind
