#include "generate.hpp"

#include <filesystem>
#include <sstream>

#include "skiff/api/schema.hpp"
#include "skiff/base/files.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;
using api::Value;

Value head(const char* version, const char* kind, const std::string& name) {
  Value v = Value::object({{"apiVersion", version}, {"kind", kind}});
  v.member("metadata").set("name", name);
  return v;
}

Value strings(const std::vector<std::string>& words) {
  Value out = Value::array();
  for (const std::string& w : words) out.push_back(w);
  return out;
}

// A flag that may be repeated, and may have commas.
std::vector<std::string> flag_values(const std::vector<std::string>& values) {
  std::vector<std::string> out;
  for (const std::string& value : values) {
    std::stringstream in(value);
    for (std::string word; std::getline(in, word, ',');) out.push_back(word);
  }
  return out;
}

Result<std::string> read_file(const std::string& path) {
  Result<std::string> text = files::read(path);
  if (text || text.error().code != Code::not_found) return text;
  return bad_request("error reading " + path + ": no such file or directory");
}

// --from-literal, --from-file and --from-env-file: key to bytes.
Result<std::map<std::string, std::string>> read_data(const Options& o) {
  std::map<std::string, std::string> out;
  for (const std::string& literal : o.list("from-literal")) {
    const std::size_t equals = literal.find('=');
    if (equals == std::string::npos || equals == 0) {
      return bad_request("invalid literal source " + literal + ", expected key=value");
    }
    std::string value = literal.substr(equals + 1);
    const bool quoted =
        value.size() > 1 && (value[0] == '"' || value[0] == '\'') && value.front() == value.back();
    out[literal.substr(0, equals)] = quoted ? value.substr(1, value.size() - 2) : value;
  }
  for (const std::string& file : o.list("from-file")) {
    const std::size_t equals = file.find('=');
    const std::string path = equals == std::string::npos ? file : file.substr(equals + 1);
    std::error_code ec;
    if (fs::is_directory(path, ec)) {
      for (const auto& entry : fs::directory_iterator(path, ec)) {
        if (!entry.is_regular_file(ec)) continue;
        SKIFF_TRY(out[entry.path().filename().string()], read_file(entry.path().string()));
      }
      continue;
    }
    const std::string key =
        equals == std::string::npos ? fs::path(path).filename().string() : file.substr(0, equals);
    SKIFF_TRY(out[key], read_file(path));
  }
  for (const std::string& file : o.list("from-env-file")) {
    SKIFF_TRY(const std::string text, read_file(file));
    std::stringstream in(text);
    for (std::string line; std::getline(in, line);) {
      const std::size_t equals = line.find('=');
      if (line.empty() || line[0] == '#' || equals == std::string::npos) continue;
      out[line.substr(0, equals)] = line.substr(equals + 1);
    }
  }
  return out;
}

Result<Value> config_map(const std::string& name, const Request& r) {
  Value v = head("v1", "ConfigMap", name);
  SKIFF_TRY(const auto data, read_data(r.options));
  for (const auto& [key, value] : data) {
    if (api::is_utf8(value)) {
      v.member("data").set(key, value);
    } else {
      v.member("binaryData").set(key, base64_encode(value));
    }
  }
  return v;
}

Result<Value> secret(const std::string& sort, const std::string& name, const Request& r) {
  const Options& o = r.options;
  Value v = head("v1", "Secret", name);
  if (sort == "generic") {
    SKIFF_TRY(const auto data, read_data(o));
    for (const auto& [key, value] : data) v.member("data").set(key, base64_encode(value));
    if (!o.text("type").empty()) v.set("type", o.text("type"));
    return v;
  }
  if (sort == "tls") {
    SKIFF_TRY(const std::string cert, read_file(o.text("cert")));
    SKIFF_TRY(const std::string key, read_file(o.text("key")));
    v.member("data").set("tls.crt", base64_encode(cert));
    v.member("data").set("tls.key", base64_encode(key));
    v.set("type", "kubernetes.io/tls");
    return v;
  }
  if (sort != "docker-registry")
    return bad_request("expected create secret generic|tls|docker-registry NAME");
  const std::string server = o.text("docker-server");
  const std::string user = o.text("docker-username");
  const std::string password = o.text("docker-password");
  Value login = Value::object({{"username", user}, {"password", password}});
  if (!o.text("docker-email").empty()) login.set("email", o.text("docker-email"));
  login.set("auth", base64_encode(user + ":" + password));
  Value config = Value::object();
  config.member("auths").set(server, std::move(login));
  v.member("data").set(".dockerconfigjson", base64_encode(api::to_json(config)));
  v.set("type", "kubernetes.io/dockerconfigjson");
  return v;
}

Result<Value> deployment(const std::string& name, const Request& r) {
  const Options& o = r.options;
  const auto images = flag_values(o.list("image"));
  if (images.empty()) return bad_request("required flag(s) \"image\" not set");
  if (images.size() > 1 && !r.after_dashes.empty()) {
    return bad_request("cannot specify multiple --image options and command");
  }
  Value v = head("apps/v1", "Deployment", name);
  const Value labels = Value::object({{"app", name}});
  v.member("metadata").set("labels", labels);
  Value& spec = v.member("spec");
  spec.set("replicas", std::max<std::int64_t>(r.replicas, r.replicas < 0 ? 1 : 0));
  spec.member("selector").set("matchLabels", labels);
  spec.set("strategy", Value::object());
  spec.member("template").member("metadata").set("labels", labels);
  Value containers = Value::array();
  for (const std::string& image : images) {
    Value c = Value::object({{"image", image}, {"name", container_name(image)}});
    if (!r.after_dashes.empty()) c.set("command", strings(r.after_dashes));
    if (o.number("port") > 0 && containers.empty()) {
      c.set("ports", Value::array({Value::object({{"containerPort", o.number("port")}})}));
    }
    c.set("resources", Value::object());
    containers.push_back(std::move(c));
  }
  spec.member("template").member("spec").set("containers", std::move(containers));
  v.set("status", Value::object());
  return v;
}

Value job_spec(const std::string& name, const Request& r) {
  const std::string image = r.options.list("image").empty() ? "" : r.options.list("image")[0];
  Value c = Value::object({{"image", image}, {"name", name}, {"resources", Value::object()}});
  if (!r.after_dashes.empty()) c.set("command", strings(r.after_dashes));
  Value spec = Value::object();
  Value& pod = spec.member("template");
  pod.set("metadata", Value::object());
  pod.member("spec").set("containers", Value::array({std::move(c)}));
  return spec;
}

Result<Value> job(const std::string& name, const Request& r) {
  if (r.options.list("image").empty())
    return bad_request("either --image or --from must be specified");
  Value v = head("batch/v1", "Job", name);
  v.set("spec", job_spec(name, r));
  v.member("spec").member("template").member("spec").set("restartPolicy", "Never");
  v.set("status", Value::object());
  return v;
}

Result<Value> cron_job(const std::string& name, const Request& r) {
  if (r.options.list("image").empty()) return bad_request("--image must be specified");
  if (r.options.text("schedule").empty()) return bad_request("--schedule must be specified");
  Value v = head("batch/v1", "CronJob", name);
  Value& spec = v.member("spec");
  spec.member("jobTemplate").member("metadata").set("name", name);
  spec.member("jobTemplate").set("spec", job_spec(name, r));
  const std::string& restart = r.options.text("restart");
  spec.member("jobTemplate")
      .member("spec")
      .member("template")
      .member("spec")
      .set("restartPolicy", restart.empty() ? "OnFailure" : restart);
  spec.set("schedule", r.options.text("schedule"));
  v.set("status", Value::object());
  return v;
}

// --tcp=80:8080,443
Result<Value> service(const std::string& sort, const std::string& name, const Request& r) {
  constexpr std::pair<const char*, const char*> kTypes[] = {{"clusterip", "ClusterIP"},
                                                            {"nodeport", "NodePort"},
                                                            {"loadbalancer", "LoadBalancer"},
                                                            {"externalname", "ExternalName"}};
  std::string type;
  for (const auto& [word, meaning] : kTypes) {
    if (sort == word) type = meaning;
  }
  if (type.empty())
    return bad_request("expected create service clusterip|nodeport|loadbalancer|externalname NAME");
  const Value labels = Value::object({{"app", name}});
  Value v = head("v1", "Service", name);
  v.member("metadata").set("labels", labels);
  Value& spec = v.member("spec");
  if (type == "ExternalName") spec.set("externalName", r.options.text("external-name"));
  Value ports = Value::array();
  for (const std::string& pair : flag_values(r.options.list("tcp"))) {
    const std::size_t colon = pair.find(':');
    const std::int64_t port = std::atoll(pair.c_str());
    if (port < 1 || port > 65535) return bad_request("invalid port: " + pair);
    Value p = Value::object();
    std::string title = pair;
    std::replace(title.begin(), title.end(), ':', '-');
    p.set("name", title);
    const std::int64_t own = r.options.number("node-port");
    if (own > 0) p.set("nodePort", own);
    p.set("port", port);
    p.set("protocol", "TCP");
    const std::string target = colon == std::string::npos ? pair : pair.substr(colon + 1);
    const bool numeric = target.find_first_not_of("0123456789") == std::string::npos;
    p.set("targetPort", numeric ? Value(std::atoll(target.c_str())) : Value(target));
    ports.push_back(std::move(p));
  }
  if (!ports.empty()) spec.set("ports", std::move(ports));
  spec.set("selector", labels);
  spec.set("type", type);
  const std::string& address = r.options.text("clusterip");
  if (!address.empty()) spec.set("clusterIP", address);
  v.set("status", Value::object({{"loadBalancer", Value::object()}}));
  return v;
}

// --verb=get,list --resource=pods,deployments.apps/scale: one rule for each API group.
Result<Value> rules(const Request& r) {
  const auto verbs = flag_values(r.options.list("verb"));
  if (verbs.empty()) return bad_request("at least one verb must be specified");
  std::map<std::string, std::vector<std::string>> by_group;
  for (const std::string& given : flag_values(r.options.list("resource"))) {
    const std::size_t slash = given.find('/');
    const auto named = parse_names({given.substr(0, slash)});
    if (!named) return named.error();
    const api::Resource& kind = *named->front().resource;
    by_group[std::string(kind.group)].push_back(
        std::string(kind.plural) + (slash == std::string::npos ? "" : given.substr(slash)));
  }
  Value out = Value::array();
  for (const auto& [group, resources] : by_group) {
    Value rule = Value::object({{"apiGroups", Value::array({group})}});
    if (!r.options.list("resource-name").empty()) {
      rule.set("resourceNames", strings(flag_values(r.options.list("resource-name"))));
    }
    rule.set("resources", strings(resources));
    rule.set("verbs", strings(verbs));
    out.push_back(std::move(rule));
  }
  const auto urls = flag_values(r.options.list("non-resource-url"));
  if (!urls.empty()) {
    out.push_back(Value::object({{"nonResourceURLs", strings(urls)}, {"verbs", strings(verbs)}}));
  }
  if (out.empty()) return bad_request("at least one resource must be specified");
  return out;
}

Result<Value> role(const char* kind, const std::string& name, const Request& r) {
  Value v = head("rbac.authorization.k8s.io/v1", kind, name);
  SKIFF_TRY(Value all, rules(r));
  v.set("rules", std::move(all));
  return v;
}

Result<Value> binding(const char* kind, const std::string& name, const Request& r) {
  constexpr const char* kGroup = "rbac.authorization.k8s.io";
  Value v = head("rbac.authorization.k8s.io/v1", kind, name);
  const bool whole = !r.options.text("clusterrole").empty();
  const std::string& to = r.options.text(whole ? "clusterrole" : "role");
  if (to.empty()) return bad_request("exactly one of clusterrole or role must be specified");
  v.set("roleRef",
        Value::object(
            {{"apiGroup", kGroup}, {"kind", whole ? "ClusterRole" : "Role"}, {"name", to}}));
  Value subjects = Value::array();
  for (const auto& [flag, who] : {std::pair{"user", "User"}, std::pair{"group", "Group"}}) {
    for (const std::string& one : flag_values(r.options.list(flag))) {
      subjects.push_back(Value::object({{"apiGroup", kGroup}, {"kind", who}, {"name", one}}));
    }
  }
  for (const std::string& account : flag_values(r.options.list("serviceaccount"))) {
    const std::size_t colon = account.find(':');
    if (colon == std::string::npos) return bad_request("serviceaccount must be <namespace>:<name>");
    subjects.push_back(Value::object({{"kind", "ServiceAccount"},
                                      {"name", account.substr(colon + 1)},
                                      {"namespace", account.substr(0, colon)}}));
  }
  if (!subjects.empty()) v.set("subjects", std::move(subjects));
  return v;
}

Result<Value> quota(const std::string& name, const Request& r) {
  Value v = head("v1", "ResourceQuota", name);
  SKIFF_TRY(Value hard, parse_labels(r.options.text("hard")));
  v.member("spec").set("hard", std::move(hard));
  v.set("status", Value::object());
  return v;
}

Result<Value> budget(const std::string& name, const Request& r) {
  Value v = head("policy/v1", "PodDisruptionBudget", name);
  Value& spec = v.member("spec");
  for (const auto& [flag, field] : {std::pair{"max-unavailable", "maxUnavailable"},
                                    std::pair{"min-available", "minAvailable"}}) {
    const std::string& text = r.options.text(flag);
    if (text.empty()) continue;
    const bool numeric = text.find_first_not_of("0123456789") == std::string::npos;
    spec.set(field, numeric ? Value(std::atoll(text.c_str())) : Value(text));
  }
  SKIFF_TRY(Value labels, parse_labels(r.selector));
  spec.member("selector").set("matchLabels", std::move(labels));
  v.set("status", Value::object({{"currentHealthy", 0},
                                 {"desiredHealthy", 0},
                                 {"disruptionsAllowed", 0},
                                 {"expectedPods", 0}}));
  return v;
}

Result<Value> priority_class(const std::string& name, const Request& r) {
  Value v = head("scheduling.k8s.io/v1", "PriorityClass", name);
  v.set("value", r.options.number("value"));
  if (r.options.on("global-default")) v.set("globalDefault", true);
  if (!r.options.text("description").empty()) v.set("description", r.options.text("description"));
  const std::string& policy = r.options.text("preemption-policy");
  v.set("preemptionPolicy", policy.empty() ? "PreemptLowerPriority" : policy);
  return v;
}

// The item of `list` whose `key` is `value`, which is added if there is none. "" is left out.
Value& item_with(Value& list, const char* key, const std::string& value) {
  if (!list.is_array()) list = Value::array();
  for (Value& item : list.mutable_items()) {
    if (std::as_const(item)[key].as_string() == value) return item;
  }
  return list.push_back(value.empty() ? Value::object() : Value::object({{key, value}}));
}

// A path that ends with * is a prefix.
Result<Value> ingress(const std::string& name, const Request& r) {
  if (r.options.list("rule").empty()) return bad_request("an ingress needs a --rule");
  Value v = head("networking.k8s.io/v1", "Ingress", name);
  v.set("status", Value::object({{"loadBalancer", Value::object()}}));
  Value& spec = v.member("spec");
  if (!r.options.text("class").empty()) spec.set("ingressClassName", r.options.text("class"));
  for (const std::string& rule : r.options.list("rule")) {
    std::istringstream in(rule);
    std::string host, path, service, port, tls, secret;
    for (const auto& [part, end] : {std::pair{&host, '/'},
                                    {&path, '='},
                                    {&service, ':'},
                                    {&port, ','},
                                    {&tls, '='},
                                    {&secret, '\n'}}) {
      std::getline(in, *part, end);
    }
    if (service.empty() || port.empty() || (!tls.empty() && tls != "tls")) {
      return bad_request("--rule " + rule + ": expected HOST/PATH=SERVICE:PORT[,tls[=SECRET]]");
    }
    const bool prefix = path.ends_with('*');
    if (prefix) path.pop_back();
    Value way = Value::object({{"path", "/" + path}, {"pathType", prefix ? "Prefix" : "Exact"}});
    Value& to = way.member("backend").set("service", Value::object({{"name", service}}));
    const bool numeric = port.find_first_not_of("0123456789") == std::string::npos;
    to.member("port").set(numeric ? "number" : "name",
                          numeric ? Value(std::atoll(port.c_str())) : Value(port));
    item_with(spec.member("rules"), "host", host).member("http").member("paths").push_back(way);
    if (tls.empty()) continue;
    Value& certificate = item_with(spec.member("tls"), "secretName", secret);
    const auto hosts = std::as_const(certificate)["hosts"].items();
    const bool known = host.empty() || std::ranges::find(hosts, Value(host)) != hosts.end();
    if (!known) certificate.member("hosts").push_back(host);
  }
  return v;
}

Result<Value> named(const std::string& type, const std::string& name, const Request& r) {
  if (type == "namespace" || type == "ns") {
    Value v = head("v1", "Namespace", name);
    v.set("spec", Value::object());
    v.set("status", Value::object());
    return v;
  }
  if (type == "serviceaccount" || type == "sa") return head("v1", "ServiceAccount", name);
  if (type == "configmap" || type == "cm") return config_map(name, r);
  if (type == "deployment" || type == "deploy") return deployment(name, r);
  if (type == "ingress" || type == "ing") return ingress(name, r);
  if (type == "job") return job(name, r);
  if (type == "cronjob" || type == "cj") return cron_job(name, r);
  if (type == "role") return role("Role", name, r);
  if (type == "clusterrole") return role("ClusterRole", name, r);
  if (type == "rolebinding") return binding("RoleBinding", name, r);
  if (type == "clusterrolebinding") return binding("ClusterRoleBinding", name, r);
  if (type == "quota" || type == "resourcequota") return quota(name, r);
  if (type == "poddisruptionbudget" || type == "pdb") return budget(name, r);
  if (type == "priorityclass" || type == "pc") return priority_class(name, r);
  return bad_request("creating a " + type +
                     " from flags is not supported; use kubectl create -f, or the full kubectl");
}

}  // namespace

std::string container_name(const std::string& image) {
  std::string name = image.substr(image.rfind('/') + 1);
  name = name.substr(0, name.find_first_of(":@"));
  for (char& c : name) {
    if (c == '.' || c == '_') c = '-';
  }
  return name;
}

Result<Value> parse_labels(const std::string& text) {
  Value out = Value::object();
  std::stringstream in(text);
  for (std::string pair; std::getline(in, pair, ',');) {
    const std::size_t equals = pair.find('=');
    if (equals == std::string::npos || equals == 0)
      return bad_request("unexpected label spec: " + pair);
    out.set(pair.substr(0, equals), pair.substr(equals + 1));
  }
  return out;
}

Result<Value> generate(const std::vector<std::string>& words, const Request& r) {
  if (words.empty()) return bad_request("must specify one of -f and -k");
  const std::string& type = words[0];
  const bool two = type == "secret" || type == "service" || type == "svc";
  const std::size_t wanted = two ? 3 : 2;
  if (words.size() != wanted) {
    return bad_request("exactly one NAME is required, got " +
                       std::to_string(words.size() + 1 < wanted ? 0 : words.size() + 1 - wanted));
  }
  if (type == "secret") return secret(words[1], words[2], r);
  if (two) return service(words[1], words[2], r);
  return named(type, words[1], r);
}

}  // namespace skiff::kubectl
