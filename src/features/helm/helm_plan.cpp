#include "helm_plan.hpp"

#include <algorithm>
#include <map>

#include "permissions.hpp"
#include "skiff/api/controller/helpers.hpp"
#include "skiff/api/editors/rbac.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::helm {
namespace {

namespace corev1 = api::corev1;
using api::Document;
using api::Editor;
using api::helmv1::HelmChartSpec;

constexpr const char* kUnmanaged = "helmcharts.helm.cattle.io/unmanaged";
constexpr const char* kManagedBy = "helmcharts.cattle.io/managed-by";
constexpr const char* kValuesType = "helmcharts.helm.cattle.io/values";

std::string values_name(HelmChart chart) { return "chart-values-" + chart.name(); }
std::string content_name(HelmChart chart) { return "chart-content-" + chart.name(); }

// Uninstall objects have no owner, because the chart's deletion may be waiting for its dependents.
template <class T>
Document<T> object_for_chart(const api::Object& chart, const std::string& name) {
  Document<T> object;
  const auto metadata = object.edit().metadata().set_name(name).set_namespace(chart.ns());
  metadata.labels().set(kHelmChartLabel, chart.name());
  if (chart.deleting()) return object;
  const Value owner = controllers::controller_reference(chart);
  metadata.owner_references().add(api::metav1::OwnerReference(owner));
  return object;
}

Editor<corev1::Container> helm_container(Editor<corev1::PodSpec> pod) {
  return pod.containers().items().front();
}

// helm splits --set-string at commas that no backslash precedes.
std::string escape_commas(const std::string& value) {
  std::string out;
  bool escaped = false;
  for (const char c : value) {
    if (c == ',' && !escaped) out += '\\';
    escaped = c == '\\' && !escaped;
    out += c;
  }
  return out;
}

// Helm parses numbers, booleans and null as typed values, and everything else as strings.
bool is_typed(const Value& value) {
  if (value.is_int()) return true;
  const std::string text = lower(value.as_string());
  return text == "true" || text == "false" || text == "null";
}

std::vector<std::string> install_arguments(HelmChartSpec spec) {
  std::vector<std::string> args{"install"};
  const auto add = [&](const char* flag, const std::string& value) {
    args.push_back(flag);
    if (!value.empty()) args.push_back(value);
  };
  if (!spec.target_namespace().empty()) add("--namespace", spec.target_namespace());
  if (spec.create_namespace()) add("--create-namespace", "");
  if (spec.take_ownership()) add("--take-ownership", "");
  if (!spec.version().empty()) add("--version", spec.version());
  std::vector<std::pair<std::string, const Value*>> set;
  for (const api::Member& m : spec.set().members()) set.emplace_back(m.name, &m.value);
  std::sort(set.begin(), set.end());
  for (const auto& [key, value] : set) {
    const std::string plain =
        value->is_int() ? fmt::to_string(value->as_int()) : value->as_string();
    if (is_typed(*value)) {
      add("--set", key + "=" + plain);
    } else {
      add("--set-string", key + "=" + escape_commas(plain));
    }
  }
  return args;
}

std::string bool_text(bool value) { return value ? "true" : "false"; }

std::string value_or(const std::string& value, const std::string& fallback) {
  return value.empty() ? fallback : value;
}

void add_environment(api::ListEditor<corev1::EnvVar> env, HelmChart chart, HelmChartConfig config,
                     const HelmSettings& settings) {
  const HelmChartSpec spec = chart.spec();
  const auto overrides = config.spec();
  std::string reference = spec.chart();
  if (!spec.repo().empty()) reference = chart.name() + "/" + reference;
  const auto add = [&](const std::string& name, const std::string& value) {
    env.add().set_name(name).set_value(value);
  };
  add("NAME", chart.name());
  add("VERSION", spec.version());
  add("REPO", spec.repo());
  add("HELM_DRIVER", value_or(spec.driver(), "secret"));
  add("CHART_NAMESPACE", chart.ns());
  add("CHART", reference);
  add("HELM_VERSION", spec.helm_version());
  add("TARGET_NAMESPACE", helm_target_namespace(chart));
  add("AUTH_PASS_CREDENTIALS", bool_text(spec.auth_pass_credentials()));
  add("INSECURE_SKIP_TLS_VERIFY", bool_text(spec.insecure_skip_tls_verify()));
  add("PLAIN_HTTP", bool_text(spec.plain_http()));
  if (!spec.timeout().empty()) add("TIMEOUT", spec.timeout());
  if (spec.bootstrap()) {
    // The chart may provide the Service proxy, so the Job cannot use the cluster IP.
    env.add()
        .set_name("KUBERNETES_SERVICE_HOST")
        .value_from()
        .field_ref()
        .set_field_path("status.hostIP");
    add("KUBERNETES_SERVICE_PORT", fmt::to_string(settings.api_port));
    add("BOOTSTRAP", "true");
  }
  add("FAILURE_POLICY",
      value_or(overrides.failure_policy(), value_or(spec.failure_policy(), "reinstall")));
  // A server-side apply would conflict with the managers of the objects that it takes over.
  const std::string server_side =
      spec.take_ownership() ? "false" : value_or(spec.server_side(), "auto");
  add("SERVER_SIDE", value_or(overrides.server_side(), server_side));
  add("FORCE_CONFLICTS", bool_text(overrides.has_force_conflicts() ? overrides.force_conflicts()
                                                                   : spec.force_conflicts()));
}

// The Job's default pod template, before the HelmChart's overrides.
Document<corev1::PodTemplateSpec> pod_template(HelmChart chart, const HelmSettings& settings) {
  static const Value base = *api::parse_yaml(R"(
metadata: {annotations: {}}
spec:
  restartPolicy: OnFailure
  nodeSelector: {kubernetes.io/os: linux}
  priorityClassName: system-cluster-critical
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
  - name: helm
    imagePullPolicy: IfNotPresent
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
    volumeMounts:
    - {name: klipper-helm, mountPath: /home/klipper-helm/.helm}
    - {name: klipper-cache, mountPath: /home/klipper-helm/.cache}
    - {name: klipper-config, mountPath: /home/klipper-helm/.config}
    - {name: tmp, mountPath: /tmp}
  volumes:
  - {name: klipper-helm, emptyDir: {medium: Memory}}
  - {name: klipper-cache, emptyDir: {medium: Memory}}
  - {name: klipper-config, emptyDir: {medium: Memory}}
  - {name: tmp, emptyDir: {medium: Memory}}
)");
  static const Value bootstrap_tolerations = *api::parse_yaml(R"(
- {key: node.kubernetes.io/not-ready, effect: NoSchedule}
- {key: node.kubernetes.io/network-unavailable, effect: NoSchedule}
- {key: node.cloudprovider.kubernetes.io/uninitialized, operator: Equal, value: "true",
    effect: NoSchedule}
- {key: CriticalAddonsOnly, operator: Exists}
- {key: node-role.kubernetes.io/etcd, operator: Exists, effect: NoExecute}
- {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
)");
  static const Value bootstrap_affinity = *api::parse_yaml(R"(
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms:
    - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
)");
  const HelmChartSpec spec = chart.spec();
  Document<corev1::PodTemplateSpec> out(base);
  out.edit().metadata().labels().set(kHelmChartLabel, chart.name());
  const auto pod = out.edit().spec().set_service_account_name(helm_account_name(chart));
  helm_container(pod).set_image(value_or(spec.job_image(), settings.job_image));
  if (spec.bootstrap()) {
    pod.set_host_network(true);
    pod.set_tolerations(api::ListView<corev1::Toleration>(bootstrap_tolerations));
    pod.set_affinity(corev1::Affinity(bootstrap_affinity));
  }
  if (spec.has_pod_security_context()) pod.set_security_context(spec.pod_security_context());
  if (spec.has_security_context())
    helm_container(pod).set_security_context(spec.security_context());
  return out;
}

// Adds a volume that is mounted at `path`. The caller sets its source.
Editor<corev1::Volume> add_volume(Editor<corev1::PodSpec> pod, const char* name, const char* path) {
  helm_container(pod).volume_mounts().add().set_name(name).set_mount_path(path);
  return pod.volumes().add().set_name(name);
}

// Mounts the credentials and CAs that the chart's repository needs.
void add_credentials(Editor<corev1::PodSpec> pod, HelmChartSpec spec) {
  if (const auto& auth = spec.auth_secret().name(); !auth.empty()) {
    add_volume(pod, "auth", "/auth").secret().set_secret_name(auth);
  }
  if (const auto& docker = spec.docker_registry_secret().name(); !docker.empty()) {
    const auto secret = add_volume(pod, "dockerconfig", "/home/klipper-helm/.docker").secret();
    secret.set_secret_name(docker)
        .items()
        .add()
        .set_key(".dockerconfigjson")
        .set_path("config.json");
  }
  if (const auto& ca = spec.repo_ca_config_map().name(); !ca.empty()) {
    add_volume(pod, "ca-files", "/ca-files").config_map().set_name(ca);
  }
}

// The Secret with a chart's own values, and the volume that projects it and the chart's other
// Secrets to files whose names sort in order of precedence.
class Values {
 public:
  explicit Values(const api::Object& chart)
      : secret_(object_for_chart<corev1::Secret>(chart, values_name(view_of(chart)))) {
    // The empty map and list are part of the hash.
    const Value no_data = Value::object();
    secret_.edit().set_type(kValuesType).set_data(api::MapView<std::string>(no_data));
    volume_.edit().sources().add().secret().set_name(secret_->name()).items().reset();
  }

  // `level`: "0" for the chart, "1" for its config.
  template <class Spec>
  void add(Spec spec, const char* level, const char* kind) {
    const std::string prefix = std::string("values-") + level + "-";
    const std::string owner = kind;
    if (!spec.values_content().empty()) {
      put(owner + "ValuesContent", prefix + "000-" + owner + "-ValuesContent.yaml",
          spec.values_content());
    }
    if (!spec.values().empty()) {
      put(owner + "Values", prefix + "001-" + owner + "-Values.yaml", api::to_yaml(spec.values()));
    }
    std::size_t number = 1;
    for (const auto secret : spec.values_secrets()) {
      if (secret.keys().empty() || secret.name() == secret_->name()) continue;
      const auto source = volume_.edit().sources().add().secret().set_name(secret.name());
      for (const auto& key : secret.keys()) {
        source.items().add().set_key(key).set_path(
            fmt::format("{}{:03}-{}-ValuesSecret.yaml", prefix, ++number, owner));
      }
      if (secret.ignore_updates()) source.set_optional(true);
    }
  }
  void put(const std::string& key, const std::string& path, const std::string& content) {
    secret_.edit().data().set(key, base64_encode(content));
    volume_.edit().sources().items().front().secret().items().add().set_key(key).set_path(path);
  }

  // Returns a reference for a variable. The key is not mounted.
  Document<corev1::SecretKeySelector> add_unmounted(const std::string& key,
                                                    const std::string& value) {
    secret_.edit().data().set(key, base64_encode(value));
    Document<corev1::SecretKeySelector> reference;
    reference.edit().set_name(secret_->name()).set_key(key);
    return reference;
  }

  corev1::Secret secret() const { return *secret_; }
  corev1::ProjectedVolumeSource volume() const { return *volume_; }

 private:
  Document<corev1::Secret> secret_;
  Document<corev1::ProjectedVolumeSource> volume_;
};

// A proxy's password is the server's secret, and everyone who may view a namespace reads its Jobs.
// Without `secret`, the Job gets the proxy's URL without the user and password.
void add_proxy(api::ListEditor<corev1::EnvVar> env, const HelmSettings& settings, Values* secret) {
  for (const auto& [name, url] : settings.environment) {
    const auto variable = env.add().set_name(name);
    const std::size_t at = url.rfind('@');
    if (at == std::string::npos) {
      variable.set_value(url);
    } else if (secret != nullptr) {
      variable.value_from().set_secret_key_ref(*secret->add_unmounted(name, url));
    } else {
      const std::size_t scheme = url.find("://");
      variable.set_value(url.substr(0, scheme < at ? scheme + 3 : 0) + url.substr(at + 1));
    }
  }
}

// On a simulated node, the Job would succeed without running Helm.
void require_real_node(Editor<corev1::PodSpec> pod) {
  constexpr const char* kSimulatedNode = "skiff.io/simulated";  // docs/guides/simulated-nodes.md
  const auto toleration = pod.tolerations().add().set_key(kSimulatedNode);
  toleration.set_value("false").set_effect(corev1::TaintEffect::kNoSchedule);
  const auto required =
      pod.affinity().node_affinity().required_during_scheduling_ignored_during_execution();
  if (required.node_selector_terms().view().empty()) required.node_selector_terms().add();
  for (const auto& term : required.node_selector_terms().items()) {
    const auto requirement = term.match_expressions().add().set_key(kSimulatedNode);
    requirement.set_operator("NotIn").values().add("true");
  }
}

// `hash` holds the other inputs, and receives the hash of all of them.
Document<api::batchv1::Job> make_job(const api::Object& chart, const std::string& name,
                                     Document<corev1::PodTemplateSpec> pod, std::string* hash) {
  const HelmChartSpec spec = view_of(chart).spec();
  const Value backoff_limit = spec.has_back_off_limit() ? Value(spec.back_off_limit()) : Value();
  controllers::append_canonical_json(*hash, pod.json());
  controllers::append_canonical_json(*hash, backoff_limit);
  *hash = "SHA256=" + pki::sha256_hex(*hash);
  pod.edit().metadata().annotations().set(kConfigHashAnnotation, *hash);
  require_real_node(pod.edit().spec());
  auto job = object_for_chart<api::batchv1::Job>(chart, name);
  job.edit().metadata().annotations().set(kConfigHashAnnotation, *hash);
  job.edit().spec().set_backoff_limit(backoff_limit.as_int(1000)).set_template(std::move(pod));
  return job;
}

// The Job's ServiceAccount, and its ClusterRoleBinding if it gets one.
std::vector<Value> account_objects(const api::Object& chart) {
  const std::string account = helm_account_name(view_of(chart));
  std::vector<Value> out;
  out.push_back(object_for_chart<corev1::ServiceAccount>(chart, account).release());
  if (!helm_is_privileged(view_of(chart))) return out;
  Document<api::rbacv1::ClusterRoleBinding> binding;
  const auto metadata = binding.edit().metadata().set_name(helm_binding_name(view_of(chart)));
  metadata.labels().set(kHelmChartLabel, chart.name());
  const auto role = binding.edit().role_ref().set_api_group("rbac.authorization.k8s.io");
  role.set_kind("ClusterRole").set_name(kPrivilegedRole);
  binding.edit()
      .subjects()
      .add()
      .set_kind("ServiceAccount")
      .set_namespace(chart.ns())
      .set_name(account);
  out.push_back(std::move(binding).release());
  return out;
}

// Unlike append_canonical_json(), keeps null, with which a value removes the chart's default.
void append_values(std::string& out, const Value& value) {
  if (!value.is_object() && !value.is_array()) return api::append_json(out, value);
  std::map<std::string, const Value*> sorted;
  for (const api::Member& m : value.members()) sorted.emplace(m.name, &m.value);
  for (const Value& item : value.items()) sorted.emplace(fmt::to_string(sorted.size()), &item);
  out += value.is_object() ? '{' : '[';
  for (const auto& [name, member] : sorted) {
    api::append_json(out, Value(name));
    append_values(out, *member);
  }
  out += '}';
}

}  // namespace

std::string install_job_name(HelmChart chart) { return "helm-install-" + chart.name(); }
std::string uninstall_job_name(HelmChart chart) { return "helm-delete-" + chart.name(); }
std::string helm_account_name(HelmChart chart) { return "helm-" + chart.name(); }
bool helm_is_privileged(HelmChart chart) { return chart.ns() == kPrivilegedNamespace; }
std::string helm_binding_name(HelmChart chart) { return "helm-" + chart.ns() + "-" + chart.name(); }
std::string helm_target_namespace(HelmChart chart) {
  return value_or(chart.spec().target_namespace(), chart.ns());
}

std::string unmanaged_reason(HelmChart chart) {
  const HelmChartSpec spec = chart.spec();
  const auto annotations = chart.annotations();
  if (annotations.contains(kUnmanaged)) return "it is annotated as unmanaged";
  const auto& manager = annotations[kManagedBy];
  if (!manager.empty() && manager != kHelmController) return manager + " manages it";
  if (spec.chart().empty() && spec.chart_content().empty()) {
    return "it specifies no chart";
  }
  return "";
}

std::vector<std::string> helm_watched_secrets(HelmChart chart, HelmChartConfig config) {
  std::vector<std::string> out;
  for (const auto secrets : {chart.spec().values_secrets(), config.spec().values_secrets()}) {
    for (const auto secret : secrets) {
      const auto& name = secret.name();
      if (!secret.ignore_updates() && !name.empty()) out.push_back(name);
    }
  }
  return out;
}

std::string input_hash(HelmChart chart, HelmChartConfig config, const HelmSecrets& secrets) {
  std::string text;
  const auto add = [&](const std::string& input) { api::append_json(text, Value(input)); };
  const HelmChartSpec spec = chart.spec();
  add(spec.repo());
  add(spec.chart());
  add(spec.chart_content());
  add(spec.job_image());
  add(value_or(spec.driver(), "secret"));
  for (const std::string& argument : install_arguments(spec)) add(argument);
  const auto add_values = [&](auto source) {
    add(source.values_content());
    if (!source.values().empty()) append_values(text, source.values());
    for (const auto secret : source.values_secrets()) {
      for (const auto& key : secret.keys()) add(secret.name() + "/" + key);
    }
  };
  add_values(spec);
  add_values(config.spec());
  for (const auto& secret : secrets) append_values(text, secret->data().json());
  return pki::sha256_hex(text);
}

bool is_current(api::batchv1::Job job, const HelmJobPlan& plan) {
  const auto annotations = job.annotations();
  if (annotations[kConfigHashAnnotation] == plan.hash) return true;
  // Another image, proxy or timeout may be what a failing Job needs. After a success, it is no
  // reason to upgrade the release. The settings of an imported Job are not known.
  return annotations[kInputHashAnnotation] == plan.job->annotations()[kInputHashAnnotation] &&
         (api::is_condition_true(job, "Complete") || !annotations.contains(kConfigHashAnnotation));
}

bool forbid_reinstall(HelmJobPlan& plan) {
  const auto env = helm_container(plan.job.edit().spec().template_().spec()).env();
  const auto policy = env.find_if(
      [](corev1::EnvVar v) { return v.name() == "FAILURE_POLICY" && v.value() == "reinstall"; });
  if (policy) policy->set_value("retry");
  return policy.has_value();
}

HelmJobPlan plan_install(const api::Object& chart, HelmChartConfig config,
                         const HelmSecrets& secrets, const HelmSettings& settings) {
  const HelmChart view = view_of(chart);
  const HelmChartSpec spec = view.spec();
  HelmJobPlan out;
  Values values(chart);
  values.add(spec, "0", "HelmChart");
  values.add(config.spec(), "1", "HelmChartConfig");
  if (!spec.repo_ca().empty()) values.put("RepoCA", "ca-file.pem", spec.repo_ca());

  auto content = object_for_chart<corev1::ConfigMap>(chart, content_name(view));
  if (const auto& archive = spec.chart_content(); !archive.empty()) {
    content.edit().data().set(chart.name() + ".tgz.base64", archive);
  }
  Document<corev1::PodTemplateSpec> pod = pod_template(view, settings);
  const auto pod_spec = pod.edit().spec();
  add_environment(helm_container(pod_spec).set_args(install_arguments(spec)).env(), view, config,
                  settings);
  add_proxy(helm_container(pod_spec).env(), settings, helm_is_privileged(view) ? &values : nullptr);
  add_credentials(pod_spec, spec);
  add_volume(pod_spec, "values", "/config").set_projected(values.volume());
  add_volume(pod_spec, "content", "/chart").config_map().set_name(content->name());

  controllers::append_canonical_json(out.hash, values.secret().data().json());
  controllers::append_canonical_json(out.hash, content->data().json());
  for (const auto& secret : secrets)
    controllers::append_canonical_json(out.hash, secret->data().json());
  out.dependencies = account_objects(chart);
  out.dependencies.push_back(values.secret().json());
  out.dependencies.push_back(std::move(content).release());
  out.job = make_job(chart, install_job_name(view), std::move(pod), &out.hash);
  out.job.edit().metadata().annotations().set(kInputHashAnnotation,
                                              input_hash(view, config, secrets));
  return out;
}

HelmJobPlan plan_uninstall(const api::Object& chart, const HelmSettings& settings) {
  HelmJobPlan out;
  Document<corev1::PodTemplateSpec> pod = pod_template(view_of(chart), settings);
  const auto container = helm_container(pod.edit().spec());
  container.args().add("delete");
  add_environment(container.env(), view_of(chart), api::absent<HelmChartConfig>(), settings);
  add_proxy(container.env(), settings, nullptr);
  out.dependencies = account_objects(chart);
  out.job = make_job(chart, uninstall_job_name(view_of(chart)), std::move(pod), &out.hash);
  // The image reports success even if Helm fails. Another Job then follows this one.
  out.job.edit().spec().set_ttl_seconds_after_finished(120);
  return out;
}

Document<api::helmv1::HelmChartStatus> helm_status(HelmChart chart, api::batchv1::Job job) {
  const std::string name = install_job_name(chart);
  Document<api::helmv1::HelmChartStatus> status;
  const auto conditions = status.edit().set_job_name(name).conditions();
  conditions.add()
      .set_type("JobCreated")
      .set_status("True")
      .set_reason("Job created")
      .set_message("Applying HelmChart using Job " + chart.ns() + "/" + name);
  const auto failed = conditions.add().set_type("Failed").set_status("False");
  const auto failure = api::find_condition(job.status(), "Failed");
  if (failure.status() == "True") {
    failed.set_status("True")
        .set_reason("Job failed")
        .set_message("Job " + chart.ns() + "/" + name + " failed: " + failure.message());
  }
  return status;
}

}  // namespace skiff::helm
