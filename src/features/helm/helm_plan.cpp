#include "helm_plan.hpp"

#include <algorithm>

#include "permissions.hpp"
#include "skiff/api/editors/rbac.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/base/seconds.hpp"
#include "skiff/base/text.hpp"
#include "skiff/controllers/helpers.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::helm {
namespace {

namespace corev1 = api::corev1;
using api::Document;
using api::Editor;

constexpr const char* kUnmanaged = "helmcharts.helm.cattle.io/unmanaged";
constexpr const char* kManagedBy = "helmcharts.cattle.io/managed-by";
constexpr const char* kValuesType = "helmcharts.helm.cattle.io/values";

const std::string& text(const Value& spec, const char* field) { return spec[field].as_string(); }

std::string name_of(const Value& chart) { return api::ObjectView(chart).name(); }
std::string ns_of(const Value& chart) { return api::ObjectView(chart).ns(); }

std::string values_name(const Value& chart) { return "chart-values-" + name_of(chart); }
std::string content_name(const Value& chart) { return "chart-content-" + name_of(chart); }

// Uninstall objects have no owner, because the chart's deletion may be waiting for its dependents.
template <class T>
Document<T> owned_object(const api::Object& chart, const std::string& name) {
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
  const std::string word = lower(value.as_string());
  return word == "true" || word == "false" || word == "null";
}

std::vector<std::string> install_arguments(const Value& spec) {
  std::vector<std::string> args{"install"};
  const auto add = [&](const char* flag, const std::string& value) {
    args.push_back(flag);
    if (!value.empty()) args.push_back(value);
  };
  if (!text(spec, "targetNamespace").empty()) add("--namespace", text(spec, "targetNamespace"));
  if (spec["createNamespace"].as_bool()) add("--create-namespace", "");
  if (spec["takeOwnership"].as_bool()) add("--take-ownership", "");
  if (!text(spec, "version").empty()) add("--version", text(spec, "version"));
  std::vector<std::pair<std::string, const Value*>> set;
  for (const api::Member& m : spec["set"].members()) set.emplace_back(m.name, &m.value);
  std::sort(set.begin(), set.end());
  for (const auto& [key, value] : set) {
    const std::string plain =
        value->is_int() ? std::to_string(value->as_int()) : value->as_string();
    if (is_typed(*value)) {
      add("--set", key + "=" + plain);
    } else {
      add("--set-string", key + "=" + escape_commas(plain));
    }
  }
  return args;
}

void add_environment(api::ListEditor<corev1::EnvVar> env, const Value& chart, const Value& config,
                     const HelmSettings& settings) {
  const Value& spec = chart["spec"];
  const auto flag = [&](const char* field) {
    return std::string(spec[field].as_bool() ? "true" : "false");
  };
  const auto chosen = [&](const char* field, const char* fallback) {
    const std::string& own = text(config["spec"], field);
    if (!own.empty()) return own;
    return text(spec, field).empty() ? std::string(fallback) : text(spec, field);
  };
  std::string reference = text(spec, "chart");
  if (!text(spec, "repo").empty()) reference = name_of(chart) + "/" + reference;
  const auto add = [&](const std::string& name, const std::string& value) {
    env.add().set_name(name).set_value(value);
  };
  add("NAME", name_of(chart));
  add("VERSION", text(spec, "version"));
  add("REPO", text(spec, "repo"));
  add("HELM_DRIVER", chosen("driver", "secret"));
  add("CHART_NAMESPACE", ns_of(chart));
  add("CHART", reference);
  add("HELM_VERSION", text(spec, "helmVersion"));
  add("TARGET_NAMESPACE", helm_target_namespace(chart));
  add("AUTH_PASS_CREDENTIALS", flag("authPassCredentials"));
  add("INSECURE_SKIP_TLS_VERIFY", flag("insecureSkipTLSVerify"));
  add("PLAIN_HTTP", flag("plainHTTP"));
  if (!text(spec, "timeout").empty()) add("TIMEOUT", text(spec, "timeout"));
  if (spec["bootstrap"].as_bool()) {
    // The chart may provide the Service proxy, so the Job cannot use the cluster IP.
    env.add()
        .set_name("KUBERNETES_SERVICE_HOST")
        .value_from()
        .field_ref()
        .set_field_path("status.hostIP");
    add("KUBERNETES_SERVICE_PORT", std::to_string(settings.api_port));
    add("BOOTSTRAP", "true");
  }
  add("FAILURE_POLICY", chosen("failurePolicy", "reinstall"));
  add("SERVER_SIDE", chosen("serverSide", "auto"));
  const Value& forced = config["spec"]["forceConflicts"];
  const bool force = forced.is_null() ? spec["forceConflicts"].as_bool() : forced.as_bool();
  add("FORCE_CONFLICTS", force ? "true" : "false");
}

// The Job's default pod template, before the HelmChart's overrides.
Document<corev1::PodTemplateSpec> pod_template(const Value& chart, const HelmSettings& settings) {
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
  const Value& spec = chart["spec"];
  Document<corev1::PodTemplateSpec> out(base);
  out.edit().metadata().labels().set(kHelmChartLabel, name_of(chart));
  const auto pod = out.edit().spec().set_service_account_name(helm_account_name(chart));
  const std::string& image = text(spec, "jobImage");
  helm_container(pod).set_image(image.empty() ? settings.job_image : image);
  if (spec["bootstrap"].as_bool()) {
    pod.set_host_network(true);
    pod.set_tolerations(api::ListView<corev1::Toleration>(bootstrap_tolerations));
    pod.set_affinity(corev1::Affinity(bootstrap_affinity));
  }
  if (const Value& context = spec["podSecurityContext"]; context.is_object()) {
    pod.set_security_context(corev1::PodSecurityContext(context));
  }
  if (const Value& context = spec["securityContext"]; context.is_object()) {
    helm_container(pod).set_security_context(corev1::SecurityContext(context));
  }
  return out;
}

// Adds a volume that is mounted at `path`. The caller sets its source.
Editor<corev1::Volume> add_volume(Editor<corev1::PodSpec> pod, const char* name, const char* path) {
  helm_container(pod).volume_mounts().add().set_name(name).set_mount_path(path);
  return pod.volumes().add().set_name(name);
}

// Mounts the credentials and CAs that the chart's repository needs.
void add_credentials(Editor<corev1::PodSpec> pod, const Value& spec) {
  if (const std::string& auth = text(spec["authSecret"], "name"); !auth.empty()) {
    add_volume(pod, "auth", "/auth").secret().set_secret_name(auth);
  }
  if (const std::string& docker = text(spec["dockerRegistrySecret"], "name"); !docker.empty()) {
    const auto secret = add_volume(pod, "dockerconfig", "/home/klipper-helm/.docker").secret();
    secret.set_secret_name(docker)
        .items()
        .add()
        .set_key(".dockerconfigjson")
        .set_path("config.json");
  }
  if (const std::string& ca = text(spec["repoCAConfigMap"], "name"); !ca.empty()) {
    add_volume(pod, "ca-files", "/ca-files").config_map().set_name(ca);
  }
}

// The Secret with a chart's own values, and the volume that projects it and the chart's other
// Secrets to files whose names sort in order of precedence.
class Values {
 public:
  explicit Values(const api::Object& chart)
      : secret_(owned_object<corev1::Secret>(chart, values_name(chart.root()))) {
    // The empty map and list are part of the hash.
    const Value no_data = Value::object();
    secret_.edit().set_type(kValuesType).set_data(api::MapView<std::string>(no_data));
    volume_.edit().sources().add().secret().set_name(secret_->name()).items().reset();
  }

  // `level`: "0" for the chart, "1" for its config.
  void add(const Value& spec, const char* level, const char* kind) {
    const std::string prefix = std::string("values-") + level + "-";
    const std::string owner = kind;
    if (!text(spec, "valuesContent").empty()) {
      put(owner + "ValuesContent", prefix + "000-" + owner + "-ValuesContent.yaml",
          text(spec, "valuesContent"));
    }
    if (!spec["values"].empty()) {
      put(owner + "Values", prefix + "001-" + owner + "-Values.yaml", api::to_yaml(spec["values"]));
    }
    std::size_t number = 1;
    for (const Value& secret : spec["valuesSecrets"].items()) {
      if (secret["keys"].empty() || secret["name"].as_string() == secret_->name()) continue;
      const auto source = volume_.edit().sources().add().secret().set_name(text(secret, "name"));
      for (const Value& key : secret["keys"].items()) {
        std::string index = std::to_string(++number);
        index.insert(0, 3 - std::min<std::size_t>(index.size(), 3), '0');
        source.items()
            .add()
            .set_key(key.as_string())
            .set_path(prefix + index + "-" + owner + "-ValuesSecret.yaml");
      }
      if (secret["ignoreUpdates"].as_bool()) source.set_optional(true);
    }
  }
  void put(const std::string& key, const std::string& path, const std::string& content) {
    secret_.edit().data().set(key, base64_encode(content));
    volume_.edit().sources().items().front().secret().items().add().set_key(key).set_path(path);
  }

  // Returns a reference for a variable. The key is not mounted.
  Document<corev1::SecretKeySelector> hide(const std::string& key, const std::string& value) {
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
      variable.value_from().set_secret_key_ref(*secret->hide(name, url));
    } else {
      const std::size_t scheme = url.find("://");
      variable.set_value(url.substr(0, scheme < at ? scheme + 3 : 0) + url.substr(at + 1));
    }
  }
}

// `hash` holds the other inputs, and receives the hash of all of them.
Document<api::batchv1::Job> job_of(const api::Object& chart, const std::string& name,
                                   Document<corev1::PodTemplateSpec> pod, std::string* hash) {
  const Value& backoff_limit = chart["spec"]["backOffLimit"];
  controllers::append_canonical_json(*hash, pod.json());
  controllers::append_canonical_json(*hash, backoff_limit);
  *hash = "SHA256=" + pki::sha256_hex(*hash);
  pod.edit().metadata().annotations().set(kHelmHash, *hash);
  auto job = owned_object<api::batchv1::Job>(chart, name);
  job.edit().metadata().annotations().set(kHelmHash, *hash);
  job.edit().spec().set_backoff_limit(backoff_limit.as_int(1000)).set_template(std::move(pod));
  return job;
}

// The Job's ServiceAccount, and its ClusterRoleBinding if it gets one.
std::vector<Value> account_of(const api::Object& chart) {
  const std::string account = helm_account_name(chart.root());
  std::vector<Value> out;
  out.push_back(owned_object<corev1::ServiceAccount>(chart, account).release());
  if (!helm_is_privileged(chart.root())) return out;
  Document<api::rbacv1::ClusterRoleBinding> binding;
  const auto metadata = binding.edit().metadata().set_name(helm_binding_name(chart.root()));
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

}  // namespace

std::string install_job_name(const Value& chart) { return "helm-install-" + name_of(chart); }
std::string uninstall_job_name(const Value& chart) { return "helm-delete-" + name_of(chart); }
std::string helm_account_name(const Value& chart) { return "helm-" + name_of(chart); }
bool helm_is_privileged(const Value& chart) { return ns_of(chart) == kPrivilegedNamespace; }
std::string helm_binding_name(const Value& chart) {
  return "helm-" + ns_of(chart) + "-" + name_of(chart);
}
std::string helm_target_namespace(const Value& chart) {
  const std::string& target = text(chart["spec"], "targetNamespace");
  return target.empty() ? ns_of(chart) : target;
}

std::string helm_unmanaged(const Value& chart) {
  const Value& spec = chart["spec"];
  const auto annotations = api::ObjectView(chart).annotations();
  if (annotations.contains(kUnmanaged)) return "it is annotated as unmanaged";
  const std::string& manager = annotations[kManagedBy];
  if (!manager.empty() && manager != kHelmController) return manager + " manages it";
  if (text(spec, "chart").empty() && text(spec, "chartContent").empty()) {
    return "it specifies no chart";
  }
  return "";
}

std::vector<std::string> helm_watched_secrets(const Value& chart, const Value& config) {
  std::vector<std::string> out;
  for (const Value* one : {&chart, &config}) {
    for (const Value& secret : (*one)["spec"]["valuesSecrets"].items()) {
      const std::string& name = secret["name"].as_string();
      if (!secret["ignoreUpdates"].as_bool() && !name.empty()) out.push_back(name);
    }
  }
  return out;
}

HelmInstall plan_install(const api::Object& chart, const Value& config, const HelmSecrets& secrets,
                         const HelmSettings& settings) {
  const Value& root = chart.root();
  const Value& spec = root["spec"];
  HelmInstall out;
  Values values(chart);
  values.add(spec, "0", "HelmChart");
  values.add(config["spec"], "1", "HelmChartConfig");
  if (!text(spec, "repoCA").empty()) values.put("RepoCA", "ca-file.pem", text(spec, "repoCA"));

  auto content = owned_object<corev1::ConfigMap>(chart, content_name(root));
  if (const std::string& archive = text(spec, "chartContent"); !archive.empty()) {
    content.edit().data().set(chart.name() + ".tgz.base64", archive);
  }
  Document<corev1::PodTemplateSpec> pod = pod_template(root, settings);
  const auto pod_spec = pod.edit().spec();
  add_environment(helm_container(pod_spec).set_args(install_arguments(spec)).env(), root, config,
                  settings);
  add_proxy(helm_container(pod_spec).env(), settings, helm_is_privileged(root) ? &values : nullptr);
  add_credentials(pod_spec, spec);
  add_volume(pod_spec, "values", "/config").set_projected(values.volume());
  add_volume(pod_spec, "content", "/chart").config_map().set_name(content->name());

  controllers::append_canonical_json(out.hash, values.secret().data().json());
  controllers::append_canonical_json(out.hash, content->data().json());
  for (const auto& secret : secrets)
    controllers::append_canonical_json(out.hash, secret->data().json());
  out.needed = account_of(chart);
  out.needed.push_back(values.secret().json());
  out.needed.push_back(std::move(content).release());
  out.job = job_of(chart, install_job_name(root), std::move(pod), &out.hash);
  return out;
}

HelmInstall plan_uninstall(const api::Object& chart, const HelmSettings& settings) {
  HelmInstall out;
  const Value none;
  Document<corev1::PodTemplateSpec> pod = pod_template(chart.root(), settings);
  const auto container = helm_container(pod.edit().spec());
  container.args().add("delete");
  add_environment(container.env(), chart.root(), none, settings);
  add_proxy(container.env(), settings, nullptr);
  out.needed = account_of(chart);
  out.job = job_of(chart, uninstall_job_name(chart.root()), std::move(pod), &out.hash);
  return out;
}

Value helm_status(const Value& chart, api::batchv1::Job job) {
  const std::string name = install_job_name(chart);
  Value created = Value::object({{"type", "JobCreated"}, {"status", "True"}});
  created.set("reason", "Job created");
  created.set("message", "Applying HelmChart using Job " + ns_of(chart) + "/" + name);
  Value failed = Value::object({{"type", "Failed"}, {"status", "False"}});
  const auto failure = api::find_condition(job.status(), "Failed");
  if (failure.status() == "True") {
    failed.set("status", "True");
    failed.set("reason", "Job failed");
    failed.set("message", "Job " + ns_of(chart) + "/" + name + " failed: " + failure.message());
  }
  Value status = Value::object({{"jobName", name}});
  status.set("conditions", Value::array({std::move(created), std::move(failed)}));
  return status;
}

}  // namespace skiff::helm
