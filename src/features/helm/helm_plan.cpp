#include "helm_plan.hpp"

#include <algorithm>

#include "permissions.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/base/seconds.hpp"
#include "skiff/base/text.hpp"
#include "skiff/controllers/helpers.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::helm {
namespace {

constexpr const char* kUnmanaged = "helmcharts.helm.cattle.io/unmanaged";
constexpr const char* kManagedBy = "helmcharts.cattle.io/managed-by";
constexpr const char* kValuesType = "helmcharts.helm.cattle.io/values";

const std::string& text(const Value& spec, const char* field) { return spec[field].as_string(); }

std::string name_of(const Value& chart) { return chart["metadata"]["name"].as_string(); }
std::string ns_of(const Value& chart) { return chart["metadata"]["namespace"].as_string(); }

std::string values_name(const Value& chart) { return "chart-values-" + name_of(chart); }
std::string content_name(const Value& chart) { return "chart-content-" + name_of(chart); }

Value pair(const std::string& name, const std::string& value) {
  return Value::object({{"name", name}, {"value", value}});
}

Value mount(const char* name, const char* path) {
  return Value::object({{"name", name}, {"mountPath", path}});
}

Value object(const char* api_version, const char* kind, const std::string& ns,
             const std::string& name) {
  Value metadata = Value::object({{"name", name}});
  if (!ns.empty()) metadata.set("namespace", ns);
  return Value::object(
      {{"apiVersion", api_version}, {"kind", kind}, {"metadata", std::move(metadata)}});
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

Value install_arguments(const Value& spec) {
  Value args = Value::array({"install"});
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

Value environment(const Value& chart, const Value& config, const HelmSettings& settings) {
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
  Value env = Value::array();
  env.push_back(pair("NAME", name_of(chart)));
  env.push_back(pair("VERSION", text(spec, "version")));
  env.push_back(pair("REPO", text(spec, "repo")));
  env.push_back(pair("HELM_DRIVER", chosen("driver", "secret")));
  env.push_back(pair("CHART_NAMESPACE", ns_of(chart)));
  env.push_back(pair("CHART", reference));
  env.push_back(pair("HELM_VERSION", text(spec, "helmVersion")));
  env.push_back(pair("TARGET_NAMESPACE", helm_target_namespace(chart)));
  env.push_back(pair("AUTH_PASS_CREDENTIALS", flag("authPassCredentials")));
  env.push_back(pair("INSECURE_SKIP_TLS_VERIFY", flag("insecureSkipTLSVerify")));
  env.push_back(pair("PLAIN_HTTP", flag("plainHTTP")));
  if (!text(spec, "timeout").empty()) env.push_back(pair("TIMEOUT", text(spec, "timeout")));
  for (const auto& [name, value] : settings.environment) env.push_back(pair(name, value));
  if (spec["bootstrap"].as_bool()) {
    // The chart may provide the Service proxy, so the Job cannot use the cluster IP.
    Value host = Value::object({{"name", "KUBERNETES_SERVICE_HOST"}});
    host.member("valueFrom").member("fieldRef").set("fieldPath", "status.hostIP");
    env.push_back(std::move(host));
    env.push_back(pair("KUBERNETES_SERVICE_PORT", std::to_string(settings.api_port)));
    env.push_back(pair("BOOTSTRAP", "true"));
  }
  env.push_back(pair("FAILURE_POLICY", chosen("failurePolicy", "reinstall")));
  env.push_back(pair("SERVER_SIDE", chosen("serverSide", "auto")));
  const Value& forced = config["spec"]["forceConflicts"];
  const bool force = forced.is_null() ? spec["forceConflicts"].as_bool() : forced.as_bool();
  env.push_back(pair("FORCE_CONFLICTS", force ? "true" : "false"));
  return env;
}

// The Job's default pod template, before the HelmChart's overrides.
Value pod_template(const Value& chart, const HelmSettings& settings) {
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
  Value out = base;
  out.member("metadata").set("labels", Value::object({{kHelmChartLabel, name_of(chart)}}));
  Value& pod = out.member("spec");
  pod.set("serviceAccountName", helm_account_name(chart));
  Value& container = pod.member("containers").mutable_items().front();
  const std::string& image = text(spec, "jobImage");
  container.set("image", image.empty() ? settings.job_image : image);
  if (spec["bootstrap"].as_bool()) {
    pod.set("hostNetwork", true);
    pod.set("tolerations", bootstrap_tolerations);
    pod.set("affinity", bootstrap_affinity);
  }
  if (spec["podSecurityContext"].is_object()) {
    pod.set("securityContext", spec["podSecurityContext"]);
  }
  if (spec["securityContext"].is_object()) {
    container.set("securityContext", spec["securityContext"]);
  }
  return out;
}

void add_volume(Value& pod, const char* name, const char* path, Value source) {
  source.set("name", name);
  pod.member("volumes").push_back(std::move(source));
  pod.member("containers")
      .mutable_items()
      .front()
      .member("volumeMounts")
      .push_back(mount(name, path));
}

// Credentials and CAs that the chart's repository needs.
void add_access(Value& pod, const Value& spec) {
  const std::string& auth = text(spec["authSecret"], "name");
  if (!auth.empty()) {
    Value source = Value::object({{"secretName", auth}});
    add_volume(pod, "auth", "/auth", Value::object({{"secret", std::move(source)}}));
  }
  const std::string& docker = text(spec["dockerRegistrySecret"], "name");
  if (!docker.empty()) {
    Value item = Value::object({{"key", ".dockerconfigjson"}, {"path", "config.json"}});
    Value source = Value::object({{"secretName", docker}});
    source.set("items", Value::array({std::move(item)}));
    add_volume(pod, "dockerconfig", "/home/klipper-helm/.docker",
               Value::object({{"secret", std::move(source)}}));
  }
  const std::string& authorities = text(spec["repoCAConfigMap"], "name");
  if (!authorities.empty()) {
    Value source = Value::object({{"name", authorities}});
    add_volume(pod, "ca-files", "/ca-files", Value::object({{"configMap", std::move(source)}}));
  }
}

// The Secret with a chart's own values, and the volume that shows them beside those of others, in
// the order in which they override each other.
class Values {
 public:
  explicit Values(const Value& chart) : own_(values_name(chart)) {}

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
      if (secret["keys"].empty() || secret["name"].as_string() == own_) continue;
      Value items = Value::array();
      for (const Value& key : secret["keys"].items()) {
        std::string index = std::to_string(++number);
        index.insert(0, 3 - std::min<std::size_t>(index.size(), 3), '0');
        items.push_back(Value::object(
            {{"key", key}, {"path", prefix + index + "-" + owner + "-ValuesSecret.yaml"}}));
      }
      Value source = Value::object({{"name", secret["name"]}, {"items", std::move(items)}});
      if (secret["ignoreUpdates"].as_bool()) source.set("optional", true);
      others_.push_back(Value::object({{"secret", std::move(source)}}));
    }
  }
  void put(const std::string& key, const std::string& path, const std::string& content) {
    data_.set(key, base64_encode(content));
    items_.push_back(Value::object({{"key", key}, {"path", path}}));
  }

  Value secret(const std::string& ns) const {
    Value out = object("v1", "Secret", ns, own_);
    out.set("type", kValuesType);
    out.set("data", data_);
    return out;
  }
  Value volume() const {
    Value sources = Value::array();
    Value own = Value::object({{"name", own_}, {"items", items_}});
    sources.push_back(Value::object({{"secret", std::move(own)}}));
    for (const Value& other : others_.items()) sources.push_back(other);
    Value projected = Value::object({{"sources", std::move(sources)}});
    return Value::object({{"projected", std::move(projected)}});
  }

 private:
  std::string own_;
  Value data_ = Value::object();
  Value items_ = Value::array();
  Value others_ = Value::array();
};

// Uninstall objects have no owner, because the chart's deletion may be waiting for its dependents.
void set_owner(Value& object, const api::Object& chart) {
  if (chart.deleting()) return;
  object.member("metadata")
      .set("ownerReferences", Value::array({controllers::controller_reference(chart)}));
}

Value job_of(const api::Object& chart, const std::string& name, Value pod, std::string* hash) {
  const Value& spec = chart["spec"];
  Value job = object("batch/v1", "Job", chart.ns(), name);
  set_owner(job, chart);
  Value& metadata = job.member("metadata");
  metadata.set("labels", Value::object({{kHelmChartLabel, chart.name()}}));
  std::string all = *hash;
  controllers::append_canonical_json(all, pod);
  controllers::append_canonical_json(all, spec["backOffLimit"]);
  *hash = "SHA256=" + pki::sha256_hex(all);
  metadata.set("annotations", Value::object({{kHelmHash, *hash}}));
  pod.member("metadata").member("annotations").set(kHelmHash, *hash);
  Value body = Value::object({{"backoffLimit", spec["backOffLimit"].as_int(1000)}});
  body.set("template", std::move(pod));
  job.set("spec", std::move(body));
  return job;
}

std::vector<Value> account_of(const api::Object& chart) {
  Value account = object("v1", "ServiceAccount", chart.ns(), helm_account_name(chart.root()));
  set_owner(account, chart);
  std::vector<Value> out;
  out.push_back(std::move(account));
  if (!helm_is_privileged(chart.root())) return out;
  Value binding = object("rbac.authorization.k8s.io/v1", "ClusterRoleBinding", "",
                         helm_binding_name(chart.root()));
  binding.set("roleRef", Value::object({{"apiGroup", "rbac.authorization.k8s.io"},
                                        {"kind", "ClusterRole"},
                                        {"name", kPrivilegedRole}}));
  Value subject = Value::object({{"kind", "ServiceAccount"}, {"namespace", chart.ns()}});
  subject.set("name", helm_account_name(chart.root()));
  binding.set("subjects", Value::array({std::move(subject)}));
  out.push_back(std::move(binding));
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
  const Value& annotations = chart["metadata"]["annotations"];
  if (annotations.has(kUnmanaged)) return "it is annotated as unmanaged";
  const std::string& manager = annotations[kManagedBy].as_string();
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
  Values values(root);
  values.add(spec, "0", "HelmChart");
  values.add(config["spec"], "1", "HelmChartConfig");
  if (!text(spec, "repoCA").empty()) values.put("RepoCA", "ca-file.pem", text(spec, "repoCA"));

  Value pod = pod_template(root, settings);
  Value& body = pod.member("spec");
  Value& container = body.member("containers").mutable_items().front();
  container.set("args", install_arguments(spec));
  container.set("env", environment(root, config, settings));
  add_access(body, spec);
  add_volume(body, "values", "/config", values.volume());
  Value content = object("v1", "ConfigMap", chart.ns(), content_name(root));
  if (!text(spec, "chartContent").empty()) {
    content.set("data", Value::object({{chart.name() + ".tgz.base64", spec["chartContent"]}}));
  }
  Value source = Value::object({{"name", content_name(root)}});
  add_volume(body, "content", "/chart", Value::object({{"configMap", std::move(source)}}));

  out.needed = account_of(chart);
  out.needed.push_back(values.secret(chart.ns()));
  out.needed.push_back(std::move(content));
  for (std::size_t i = out.needed.size() - 2; i < out.needed.size(); ++i) {
    set_owner(out.needed[i], chart);
    controllers::append_canonical_json(out.hash, out.needed[i]["data"]);
  }
  for (const ObjectPtr& secret : secrets)
    controllers::append_canonical_json(out.hash, (*secret)["data"]);
  out.job = job_of(chart, install_job_name(root), std::move(pod), &out.hash);
  return out;
}

HelmInstall plan_uninstall(const api::Object& chart, const HelmSettings& settings) {
  HelmInstall out;
  const Value none;
  Value pod = pod_template(chart.root(), settings);
  Value& container = pod.member("spec").member("containers").mutable_items().front();
  container.set("args", Value::array({"delete"}));
  container.set("env", environment(chart.root(), none, settings));
  out.needed = account_of(chart);
  out.job = job_of(chart, uninstall_job_name(chart.root()), std::move(pod), &out.hash);
  return out;
}

Value helm_status(const Value& chart, const Value& job) {
  const std::string name = install_job_name(chart);
  Value created = Value::object({{"type", "JobCreated"}, {"status", "True"}});
  created.set("reason", "Job created");
  created.set("message", "Applying HelmChart using Job " + ns_of(chart) + "/" + name);
  Value failed = Value::object({{"type", "Failed"}, {"status", "False"}});
  const Value& end = api::find_condition(job["status"], "Failed");
  if (end["status"].as_string() == "True") {
    failed.set("status", "True");
    failed.set("reason", "Job failed");
    failed.set("message",
               "Job " + ns_of(chart) + "/" + name + " failed: " + end["message"].as_string());
  }
  Value status = Value::object({{"jobName", name}});
  status.set("conditions", Value::array({std::move(created), std::move(failed)}));
  return status;
}

}  // namespace skiff::helm
