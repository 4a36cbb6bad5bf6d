#include "generate.hpp"

#include "key_data.hpp"
#include "skiff/api/editors/apps.hpp"
#include "skiff/api/editors/batch.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/networking.hpp"
#include "skiff/api/editors/policy.hpp"
#include "skiff/api/editors/rbac.hpp"
#include "skiff/api/editors/scheduling.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
namespace rbacv1 = api::rbacv1;
using api::Document;
using api::omit_empty;
using api::Value;
using StringMap = api::MapView<std::string>;

// Below, calls such as `object.edit().status();` add the empty structs that upstream prints.
template <class T>
Document<T> new_object(const std::string& name) {
  Document<T> object;
  object.edit().metadata().set_name(name);
  return object;
}

Result<Value> config_map(const std::string& name, const Request& r) {
  auto object = new_object<corev1::ConfigMap>(name);
  SKIFF_TRY(const auto data, read_key_data(r.options));
  for (const auto& [key, value] : data) {
    if (api::is_utf8(value)) {
      object.edit().data().set(key, value);
    } else {
      object.edit().binary_data().set(key, base64_encode(value));
    }
  }
  return object.json();
}

Result<Value> secret(const std::string& subtype, const std::string& name, const Request& r) {
  const Options& o = r.options;
  auto object = new_object<corev1::Secret>(name);
  const auto edit = object.edit();
  if (subtype == "generic") {
    SKIFF_TRY(const auto data, read_key_data(o));
    for (const auto& [key, value] : data) edit.data().set(key, base64_encode(value));
    edit.set_type(omit_empty(o.type));
    return object.json();
  }
  if (subtype == "tls") {
    if (o.cert.empty() || o.key.empty()) return bad_request("--cert and --key are required");
    SKIFF_TRY(const std::string cert, read_flag_file(o.cert));
    SKIFF_TRY(const std::string key, read_flag_file(o.key));
    if (const Result<void> valid = http::check_identity({cert, key}); !valid)
      return bad_request(valid.error().message);
    edit.data().set("tls.crt", base64_encode(cert));
    edit.data().set("tls.key", base64_encode(key));
    edit.set_type("kubernetes.io/tls");
    return object.json();
  }
  if (subtype != "docker-registry")
    return bad_request("expected create secret generic|tls|docker-registry NAME");
  edit.set_type("kubernetes.io/dockerconfigjson");
  for (const std::string& source : o.from_file) {
    const Result<KeyValue> keyed = KeyValue::parse(source);
    SKIFF_TRY(const std::string bytes, read_flag_file(keyed ? keyed->value : source));
    edit.data().set(keyed ? keyed->key : ".dockerconfigjson", base64_encode(bytes));
  }
  if (!o.from_file.empty()) return object.json();
  if (o.docker_username.empty() || o.docker_password.empty() || o.docker_server.empty()) {
    return bad_request(
        "--docker-username, --docker-password and --docker-server must not be empty");
  }
  Value login = Value::object({{"username", o.docker_username}, {"password", o.docker_password}});
  if (!o.docker_email.empty()) login.set("email", o.docker_email);
  login.set("auth", base64_encode(o.docker_username + ":" + o.docker_password));
  Value config = Value::object();
  config.member("auths").set(o.docker_server, std::move(login));
  edit.data().set(".dockerconfigjson", base64_encode(api::to_json(config)));
  return object.json();
}

// "registry/web.site:1" is "web-site".
std::string container_name(const std::string& image) {
  std::string name = image.substr(image.rfind('/') + 1);
  std::ranges::replace_if(
      name, [](char c) { return c == '.' || c == '_'; }, '-');
  return name.substr(0, name.find_first_of(":@"));
}

Result<Value> deployment(const std::string& name, const Request& r) {
  const Options& o = r.options;
  const auto& images = o.image;
  if (images.empty()) return bad_request("required flag(s) \"image\" not set");
  if (images.size() > 1 && !r.after_dashes.empty()) {
    return bad_request("cannot specify multiple --image options and command");
  }
  auto object = new_object<api::appsv1::Deployment>(name);
  object.edit().metadata().labels().set("app", name);
  const auto spec = object.edit().spec();
  spec.set_replicas(r.replicas.value_or(1));
  spec.selector().match_labels().set("app", name);
  spec.strategy();
  spec.template_().metadata().labels().set("app", name);
  const auto containers = spec.template_().spec().containers();
  for (const std::string& image : images) {
    const bool first = containers.view().empty();
    const auto container = containers.add().set_image(image).set_name(container_name(image));
    if (!r.after_dashes.empty()) container.set_command(r.after_dashes);
    if (o.port > 0 && first) container.ports().add().set_container_port(o.port);
    container.resources();
  }
  object.edit().status();
  return object.json();
}

// Requires --image.
void fill_job_spec(api::Editor<api::batchv1::JobSpec> spec, const std::string& name,
                   const Request& r, corev1::RestartPolicy::Constant restart_policy) {
  spec.template_().metadata();
  const auto pod = spec.template_().spec();
  const auto container = pod.containers().add().set_image(r.options.image.back()).set_name(name);
  container.resources();
  if (!r.after_dashes.empty()) container.set_command(r.after_dashes);
  pod.set_restart_policy(restart_policy);
}

Result<Value> job(const std::string& name, const Request& r) {
  if (r.options.image.empty()) return bad_request("either --image or --from must be specified");
  auto object = new_object<api::batchv1::Job>(name);
  fill_job_spec(object.edit().spec(), name, r, corev1::RestartPolicy::kNever);
  object.edit().status();
  return object.json();
}

Result<Value> cron_job(const std::string& name, const Request& r) {
  if (r.options.image.empty()) return bad_request("--image must be specified");
  if (r.options.schedule.empty()) return bad_request("--schedule must be specified");
  auto object = new_object<api::batchv1::CronJob>(name);
  const auto spec = object.edit().spec();
  spec.job_template().metadata().set_name(name);
  const corev1::RestartPolicy::Constant restart{r.options.restart};
  fill_job_spec(spec.job_template().spec(), name, r,
                restart.text.empty() ? corev1::RestartPolicy::kOnFailure : restart);
  spec.set_schedule(r.options.schedule);
  object.edit().status();
  return object.json();
}

// --tcp=80:8080,443
Result<Value> service(const std::string& subtype, const std::string& name, const Request& r) {
  const std::string type = service_type(subtype);
  if (type.empty())
    return bad_request("expected create service clusterip|nodeport|loadbalancer|externalname NAME");
  if (type == "ExternalName" && r.options.external_name.empty())
    return bad_request("--external-name is required");
  if (type != "ExternalName" && r.options.tcp.empty() && r.options.clusterip != "None")
    return bad_request("--tcp is required");
  auto object = new_object<corev1::Service>(name);
  object.edit().metadata().labels().set("app", name);
  const auto spec = object.edit().spec();
  if (type == "ExternalName") spec.set_external_name(r.options.external_name);
  for (const TcpPort& given : r.options.tcp) {
    const auto port = spec.ports().add().set_name(given.name);
    if (r.options.node_port > 0) port.set_node_port(r.options.node_port);
    port.set_port(std::int64_t{given.number}).set_protocol(corev1::Protocol::kTCP);
    port.set_target_port(given.target);
  }
  spec.selector().set("app", name);
  spec.set_type(corev1::ServiceType::Constant{type});
  spec.set_cluster_ip(omit_empty(r.options.clusterip));
  object.edit().status().load_balancer();
  return object.json();
}

std::vector<std::string> role_verbs(Session& s) {
  constexpr const char* kStandard =
      "get list watch create update patch delete deletecollection proxy use bind escalate "
      "impersonate";
  const Options& o = s.request.options;
  if (contains(o.verb, "*")) return {"*"};
  std::vector<std::string> out;
  for (const std::string& verb : o.verb) {
    if (!o.resource.empty() && !lists_verb(kStandard, verb))
      s.warn("unusual verb \"" + verb + "\"");
    if (!contains(out, verb)) out.push_back(verb);
  }
  return out;
}

// --verb=get,list --resource=pods,deployments.apps/scale: one rule for each API group.
Result<Value> role(const char* kind, const std::string& name, Session& s) {
  const Request& r = s.request;
  const std::vector<std::string> verbs = role_verbs(s);
  if (verbs.empty()) return bad_request("at least one verb must be specified");
  std::map<std::string, std::vector<std::string>> by_group;
  for (const std::string& given : r.options.resource) {
    const std::size_t slash = given.find('/');
    if (given == "*" || (given.starts_with("*.") && slash == std::string::npos)) {
      by_group[given == "*" ? "" : given.substr(2)].emplace_back("*");
      continue;
    }
    SKIFF_TRY(const auto named, parse_names({given.substr(0, slash)}, s.discovered_resources));
    if (named.size() != 1) return bad_request("\"" + given + "\" is not a single resource type");
    const api::Resource& resource = *named.front().resource;
    by_group[std::string(resource.group)].push_back(
        std::string(resource.plural) + (slash == std::string::npos ? "" : given.substr(slash)));
  }
  auto object = new_object<rbacv1::Role>(name);
  const auto rules = object.edit().set_kind(kind).rules();
  for (const auto& [group, resources] : by_group) {
    const auto rule = rules.add();
    rule.api_groups().add(group);
    if (!r.options.resource_name.empty()) {
      rule.set_resource_names(r.options.resource_name);
    }
    rule.set_resources(resources).set_verbs(verbs);
  }
  const auto& urls = r.options.non_resource_url;
  if (!urls.empty()) rules.add().set_non_resource_urls(urls).set_verbs(verbs);
  if (rules.view().empty()) return bad_request("at least one resource must be specified");
  return object.json();
}

Result<Value> role_binding(const char* kind, const std::string& name, const Request& r) {
  constexpr const char* kGroup = "rbac.authorization.k8s.io";
  const bool cluster_role = !r.options.clusterrole.empty();
  const std::string& role_name = cluster_role ? r.options.clusterrole : r.options.role;
  if (cluster_role != r.options.role.empty())
    return bad_request("exactly one of clusterrole or role must be specified");
  auto object = new_object<rbacv1::RoleBinding>(name);
  const auto role_ref = object.edit().set_kind(kind).role_ref();
  role_ref.set_api_group(kGroup)
      .set_kind(cluster_role ? "ClusterRole" : "Role")
      .set_name(role_name);
  const auto subjects = object.edit().subjects();
  for (const auto& [names, subject_kind] :
       {std::pair{r.options.user, "User"}, std::pair{r.options.group, "Group"}}) {
    for (const std::string& subject : names) {
      subjects.add().set_api_group(kGroup).set_kind(subject_kind).set_name(subject);
    }
  }
  for (const api::NamespacedName& account : r.options.serviceaccount) {
    subjects.add().set_kind("ServiceAccount").set_name(account.name).set_namespace(account.ns);
  }
  return object.json();
}

Result<Value> quota(const std::string& name, const Request& r) {
  auto object = new_object<corev1::ResourceQuota>(name);
  object.edit().spec().set_hard(api::MapView<Value>(r.options.hard));
  object.edit().status();
  return object.json();
}

Result<Value> disruption_budget(const std::string& name, const Request& r) {
  if (r.selector.empty()) return bad_request("--selector is required");
  if (r.options.max_unavailable.is_null() == r.options.min_available.is_null()) {
    return bad_request("pass either --min-available or --max-unavailable");
  }
  auto object = new_object<api::policyv1::PodDisruptionBudget>(name);
  const auto spec = object.edit().spec();
  if (!r.options.max_unavailable.is_null()) spec.set_max_unavailable(r.options.max_unavailable);
  if (!r.options.min_available.is_null()) spec.set_min_available(r.options.min_available);
  SKIFF_TRY(const auto selector, api::LabelSelector::parse(r.selector));
  for (const auto& [key, op, values] : selector.requirements()) {
    if (op != api::LabelSelector::Operator::in || values.size() != 1 ||
        spec.view().selector().match_labels().contains(key)) {
      return bad_request("--selector supports only KEY=VALUE,... here; use create -f for others");
    }
    spec.selector().match_labels().set(key, values[0]);
  }
  const auto status = object.edit().status();
  status.set_current_healthy(0).set_desired_healthy(0).set_disruptions_allowed(0).set_expected_pods(
      0);
  return object.json();
}

Result<Value> priority_class(const std::string& name, const Request& r) {
  using Policy = corev1::PreemptionPolicy;
  const Policy::Constant policy{r.options.preemption_policy};
  auto object = new_object<api::schedulingv1::PriorityClass>(name);
  object.edit()
      .set_value(r.options.value)
      .set_global_default(omit_empty(r.options.global_default))
      .set_description(omit_empty(r.options.description))
      .set_preemption_policy(policy.text.empty() ? Policy::kPreemptLowerPriority : policy);
  return object.json();
}

Result<Value> ingress(const std::string& name, const Request& r) {
  if (r.options.rule.empty()) return bad_request("an ingress needs a --rule");
  using api::networkingv1::PathType;
  auto object = new_object<api::networkingv1::Ingress>(name);
  object.edit().status().load_balancer();
  const auto spec =
      object.edit().spec().set_ingress_class_name(omit_empty(r.options.ingress_class));
  for (const RoutingRule& rule : r.options.rule) {
    const std::string& host = rule.host;
    auto host_rule = spec.rules().find_if([&](auto other) { return other.host() == host; });
    if (!host_rule) host_rule = spec.rules().add().set_host(omit_empty(host));
    const auto http_path = host_rule->http().paths().add().set_path(rule.path);
    http_path.set_path_type(rule.prefix ? PathType::kPrefix : PathType::kExact);
    const auto backend_port = http_path.backend().service().set_name(rule.service).port();
    if (rule.port.is_int()) {
      backend_port.set_number(rule.port.as_int());
    } else {
      backend_port.set_name(rule.port.as_string());
    }
    if (!rule.tls) continue;
    auto entry = spec.tls().find_if([&](auto other) { return other.secret_name() == rule.secret; });
    if (!entry) entry = spec.tls().add().set_secret_name(omit_empty(rule.secret));
    if (!host.empty() && !entry->view().hosts().contains(host)) entry->hosts().add(host);
  }
  return object.json();
}

Result<Value> generate_named(const std::string& type, const std::string& name, const Request& r) {
  if (type == "namespace" || type == "ns") {
    auto object = new_object<corev1::Namespace>(name);
    object.edit().spec();
    object.edit().status();
    return object.json();
  }
  if (type == "serviceaccount" || type == "sa")
    return new_object<corev1::ServiceAccount>(name).json();
  if (type == "configmap" || type == "cm") return config_map(name, r);
  if (type == "deployment" || type == "deploy") return deployment(name, r);
  if (type == "ingress" || type == "ing") return ingress(name, r);
  if (type == "job") return job(name, r);
  if (type == "cronjob" || type == "cj") return cron_job(name, r);
  if (type == "rolebinding") return role_binding("RoleBinding", name, r);
  if (type == "clusterrolebinding") return role_binding("ClusterRoleBinding", name, r);
  if (type == "quota" || type == "resourcequota") return quota(name, r);
  if (type == "poddisruptionbudget" || type == "pdb") return disruption_budget(name, r);
  if (type == "priorityclass" || type == "pc") return priority_class(name, r);
  return bad_request("creating a " + type +
                     " from flags is not supported; use kubectl create -f, or the full kubectl");
}

}  // namespace

std::string service_type(std::string_view subtype) {
  for (const char* type : {"ClusterIP", "NodePort", "LoadBalancer", "ExternalName"}) {
    if (subtype == lower(type)) return type;
  }
  return "";
}

StringMap selector_labels(const Value& object) {
  // All workloads but ReplicationControllers have the selector of a Deployment.
  const StringMap labels = api::appsv1::Deployment(object).spec().selector().match_labels();
  return labels.is_set() ? labels : corev1::Service(object).spec().selector();
}

Result<Value> generate(const std::vector<std::string>& arguments, Session& s) {
  const Request& r = s.request;
  if (arguments.empty()) return bad_request("must specify one of -f and -k");
  const std::string& type = arguments[0];
  const bool has_subtype = type == "secret" || type == "service" || type == "svc";
  const std::size_t expected = has_subtype ? 3 : 2;
  if (arguments.size() != expected) {
    return bad_request(
        fmt::format("exactly one NAME is required, got {}",
                    arguments.size() + 1 < expected ? 0 : arguments.size() + 1 - expected));
  }
  SKIFF_CHECK(check_object_name(arguments.back()));
  if (type == "role") return role("Role", arguments[1], s);
  if (type == "clusterrole") return role("ClusterRole", arguments[1], s);
  if (type == "secret") return secret(arguments[1], arguments[2], r);
  if (has_subtype) return service(arguments[1], arguments[2], r);
  return generate_named(type, arguments[1], r);
}

}  // namespace skiff::kubectl
