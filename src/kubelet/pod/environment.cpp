#include "pod/environment.hpp"

#include <algorithm>
#include <cctype>

#include <climits>
#include "skiff/api/quantity.hpp"
#include "skiff/base/memory.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubelet {
namespace {

using client::resources::kConfigMaps;
using client::resources::kSecrets;

std::string upper_name(const std::string& service) {
  std::string out = upper(service);
  std::replace(out.begin(), out.end(), '-', '_');
  return out;
}

// {SVC}_SERVICE_HOST and the variables of Docker's old links, as every kubelet still sets them.
void add_service(Environment& env, const Value& service) {
  const std::string& ip = service["spec"]["clusterIP"].as_string();
  if (ip.empty() || ip == "None") return;
  const std::string prefix = upper_name(service["metadata"]["name"].as_string());
  const auto ports = service["spec"]["ports"].items();
  env.put(prefix + "_SERVICE_HOST", ip);
  if (ports.empty()) return;
  const auto number = [](const Value& p) { return std::to_string(p["port"].as_int()); };
  env.put(prefix + "_SERVICE_PORT", number(ports[0]));
  for (const Value& p : ports) {
    if (!p["name"].as_string().empty()) {
      env.put(prefix + "_SERVICE_PORT_" + upper_name(p["name"].as_string()), number(p));
    }
  }
  for (std::size_t i = 0; i < ports.size(); ++i) {
    std::string protocol(ports[i]["protocol"].as_string_or("TCP"));
    const std::string scheme = lower(protocol);
    const std::string url = scheme + "://" + ip + ":" + number(ports[i]);
    const std::string port_prefix = prefix + "_PORT_" + number(ports[i]) + "_" + protocol;
    if (i == 0) env.put(prefix + "_PORT", url);
    env.put(port_prefix, url);
    env.put(port_prefix + "_PROTO", scheme);
    env.put(port_prefix + "_PORT", number(ports[i]));
    env.put(port_prefix + "_ADDR", ip);
  }
}

void add_services(Environment& env, const Value& pod, const EnvironmentSources& sources) {
  const bool links = pod["spec"]["enableServiceLinks"].as_bool(true);
  const std::string& ns = pod["metadata"]["namespace"].as_string();
  for (const ObjectPtr& service : sources.services) {
    const bool is_api = service->ns() == "default" && service->name() == "kubernetes";
    if (is_api || (links && service->ns() == ns)) add_service(env, service->root());
  }
}

// An entry as text: ConfigMaps' as they are, Secrets' decoded. (Items of a list do not name their
// kind, so the object cannot be asked.)
Result<std::string> entry_text(bool secret, const Value& entry) {
  if (secret) return base64_decode(entry.as_string());
  return entry.as_string();
}

bool is_env_name(std::string_view name) {
  return !name.empty() && name.find('=') == std::string_view::npos;
}

// Reads each ConfigMap and Secret once for a run of references to it.
struct SourceReader {
  ObjectCache* cache;
  std::string resource, name;
  Result<ObjectPtr> object = Error{};

  Task<Result<ObjectPtr>> get(client::Ref ref) {
    if (ref.resource != resource || ref.name != name) {
      object = co_await cache->get(ref);
      resource = ref.resource;
      name = ref.name;
    }
    co_return object;
  }
};

Task<Result<void>> add_from(Environment* env, const Value* source, std::string ns,
                            SourceReader* objects) {
  for (const char* kind : {"configMapRef", "secretRef"}) {
    const Value& ref = (*source)[kind];
    if (!ref.is_object()) continue;
    const client::Ref target =
        (kind[0] == 's' ? kSecrets : kConfigMaps).at(ns, ref["name"].as_string());
    Result<ObjectPtr> object = co_await objects->get(target);
    if (!object) {
      if (ref["optional"].as_bool() && object.error().code == Code::not_found) continue;
      co_return invalid(object.error().message);
    }
    const std::string& prefix = (*source)["prefix"].as_string();
    for (const auto& [name, value] : (**object)["data"].members()) {
      const std::string full = prefix + std::string(name);
      if (!is_env_name(full)) continue;
      SKIFF_CO_TRY(std::string text, entry_text(kind[0] == 's', value));
      env->put(full, std::move(text));
      SKIFF_CO_CHECK(env->check_size());
    }
  }
  co_return Result<void>();
}

// configMapKeyRef and secretKeyRef; an absent optional one leaves the variable undefined.
Task<Result<std::optional<std::string>>> key_value(const Value* ref, bool secret, std::string ns,
                                                   SourceReader* objects) {
  const std::string& name = (*ref)["name"].as_string();
  const std::string& key = (*ref)["key"].as_string();
  const bool optional = (*ref)["optional"].as_bool();
  const client::Ref target = (secret ? kSecrets : kConfigMaps).at(ns, name);
  Result<ObjectPtr> object = co_await objects->get(target);
  if (!object) {
    if (optional && object.error().code == Code::not_found) co_return std::optional<std::string>();
    co_return invalid(object.error().message);
  }
  if (const Value* value = (**object)["data"].find(key)) {
    SKIFF_CO_TRY(std::string text, entry_text(secret, *value));
    co_return std::optional<std::string>(std::move(text));
  }
  if (optional) co_return std::optional<std::string>();
  co_return invalid("couldn't find key " + key + " in " + (secret ? "Secret " : "ConfigMap ") + ns +
                    "/" + name);
}

// fileKeyRef: what an earlier container wrote into a volume.
Task<Result<std::optional<std::string>>> file_value(ObjectPtr pod, const Value* ref,
                                                    const EnvironmentSources* sources) {
  const std::string& path = (*ref)["path"].as_string();
  const std::string& key = (*ref)["key"].as_string();
  const bool optional = (*ref)["optional"].as_bool();
  Result<std::string> text = Error{Code::invalid, "this node does not support fileKeyRef"};
  if (sources->read_file) {
    Task<Result<std::string>> reading =
        sources->read_file(pod, (*ref)["volumeName"].as_string(), path);
    text = co_await std::move(reading);
  }
  if (!text) {
    if (optional && text.error().code == Code::not_found) co_return std::optional<std::string>();
    co_return invalid("couldn't read env file " + path + ": " + text.error().message);
  }
  SKIFF_CO_TRY(auto value, env_file_value(*text, key));
  if (value || optional) co_return value;
  co_return invalid("environment variable key \"" + key + "\" not found in file \"" + path + "\"");
}

// metadata.labels['key'] -> key; empty when `path` has no subscript.
std::string subscript(const std::string& path, std::string_view prefix) {
  if (path.size() < prefix.size() + 4 || path.compare(0, prefix.size(), prefix) != 0) return "";
  return path.substr(prefix.size() + 2, path.size() - prefix.size() - 4);
}

std::string map_text(const Value& map) {
  std::vector<std::string> lines;
  for (const auto& [k, v] : map.members()) {
    lines.push_back(std::string(k) + "=" + api::to_json(v));
  }
  std::sort(lines.begin(), lines.end());
  std::string out;
  for (const std::string& line : lines) out += (out.empty() ? "" : "\n") + line;
  return out;
}

}  // namespace

Environment::Environment(std::initializer_list<Variable> variables) {
  for (const auto& [name, value] : variables) put(name, value);
}

void Environment::put(const std::string& name, std::string value) {
  constexpr std::size_t kOverhead = 32;
  bytes_.spend(name.size() + value.size() + kOverhead);
  const auto [it, added] = positions_.try_emplace(name, variables_.size());
  if (added) variables_.emplace_back(name, "");
  variables_[it->second].second = std::move(value);
}

const std::string* Environment::find(std::string_view name) const {
  const auto it = positions_.find(name);
  return it == positions_.end() ? nullptr : &variables_[it->second].second;
}

Result<void> Environment::check_size() const {
  if (!bytes_.exceeded()) return {};
  const bool reduced = max_bytes_ < kMaxExpandedBytes;
  return invalid(fmt::format(
      "failed to build the environment: it exceeds {}; use a volume for large data",
      reduced ? fmt::format("the {} KiB left for this pod", max_bytes_ >> 10U) : "8 MiB"));
}

std::size_t EnvironmentBudget::reserve(const std::string& container) {
  constexpr std::size_t kMinBytes = 128 * 1024;
  set_used(container, 0);
  const std::size_t pod_limit = std::min(2 * kMaxExpandedBytes, MemoryMonitor::available() / 64);
  const std::size_t bytes =
      std::clamp(pod_limit - std::min(pod_limit, total_), kMinBytes, kMaxExpandedBytes);
  set_used(container, bytes);
  return bytes;
}

void EnvironmentBudget::set_used(const std::string& container, std::size_t bytes) {
  total_ += bytes - std::exchange(used_[container], bytes);
}

Result<std::string> downward_field(const Value& pod, const std::string& path,
                                   const EnvironmentSources& sources) {
  const Value& m = pod["metadata"];
  if (path == "metadata.name") return m["name"].as_string();
  if (path == "metadata.namespace") return m["namespace"].as_string();
  if (path == "metadata.uid") return m["uid"].as_string();
  if (path == "metadata.labels") return map_text(m["labels"]);
  if (path == "metadata.annotations") return map_text(m["annotations"]);
  if (path == "spec.nodeName") return pod["spec"]["nodeName"].as_string();
  if (path == "spec.serviceAccountName") return pod["spec"]["serviceAccountName"].as_string();
  const auto both = [](const std::string& first, const std::string& second) {
    return first + (second.empty() ? "" : "," + second);
  };
  const std::string host_ips = both(sources.host_ip, sources.second_host_ip);
  const bool host = is_host_network(pod);
  if (path == "status.podIP") return host ? sources.host_ip : sources.pod_ip;
  if (path == "status.podIPs") {
    return host ? host_ips : both(sources.pod_ip, sources.second_pod_ip);
  }
  if (path == "status.hostIP") return sources.host_ip;
  if (path == "status.hostIPs") return host_ips;
  if (const std::string key = subscript(path, "metadata.labels"); !key.empty()) {
    return m["labels"][key].as_string();
  }
  if (const std::string key = subscript(path, "metadata.annotations"); !key.empty()) {
    return m["annotations"][key].as_string();
  }
  return invalid("unsupported fieldPath: " + path);
}

Result<std::string> downward_resource(const Value& pod, const std::string& container,
                                      const Value& reference, const EnvironmentSources& sources) {
  const std::string& resource = reference["resource"].as_string();
  const std::string& name = reference["containerName"].as_string();
  const Value* c = find_container(pod, name.empty() ? container : name);
  if (c == nullptr) return invalid("container " + name + " not found");
  const std::size_t dot = resource.find('.');
  const std::string kind = resource.substr(0, dot);
  const std::string what = dot == std::string::npos ? "" : resource.substr(dot + 1);
  if ((kind != "limits" && kind != "requests") || what.empty()) {
    return invalid("unsupported container resource : " + resource);
  }
  std::string text = (*c)["resources"][kind][what].as_string();
  if (text.empty() && kind == "limits") text = pod["spec"]["resources"][kind][what].as_string();
  if (text.empty() && kind == "limits") {
    const auto it = sources.node_allocatable.find(what);
    if (it != sources.node_allocatable.end()) text = it->second;
  }
  SKIFF_TRY(const auto quantity, api::Quantity::parse(text.empty() ? "0" : text));
  const std::string& given = reference["divisor"].as_string();
  SKIFF_TRY(const auto divisor, api::Quantity::parse(given.empty() || given == "0" ? "1" : given));
  const std::int64_t by = std::max<std::int64_t>(1, divisor.milli_value());
  if (what == "cpu") {
    return std::to_string((quantity.milli_value() + by - 1) / by);
  }
  const std::int64_t unit = std::max<std::int64_t>(1, divisor.value());
  return std::to_string((quantity.value() + unit - 1) / unit);
}

namespace {

// Collects the names that have no value in `missing`.
Result<std::string> expand_into(std::string_view text, const Environment& environment,
                                Budget& bytes, std::vector<std::string>& missing) {
  const std::string_view closed = text.substr(0, text.rfind(')') + 1);  // keeps the search linear
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '$' || i + 1 >= text.size()) {
      out += text[i];
      continue;
    }
    if (text[i + 1] == '$') {
      out += '$';
      ++i;
      continue;
    }
    const std::size_t end = text[i + 1] == '(' ? closed.find(')', i) : std::string_view::npos;
    if (end == std::string_view::npos) {
      out += '$';
      continue;
    }
    const std::string_view name = text.substr(i + 2, end - i - 2);
    const std::string* value = environment.find(name);
    if (!value || value->empty()) missing.emplace_back(name);
    if (value && !bytes.spend(value->size())) {
      return invalid("failed to expand $(" + std::string(name) + "): the result is too large");
    }
    out += value ? std::string_view(*value) : text.substr(i, end - i + 1);
    i = end;
  }
  return out;
}

}  // namespace

Result<std::string> expand(std::string_view text, const Environment& environment, Budget& bytes) {
  std::vector<std::string> missing;
  return expand_into(text, environment, bytes, missing);
}

Result<std::string> expand_path(std::string_view text, const Environment& environment) {
  std::vector<std::string> missing;
  Budget bytes(PATH_MAX);
  SKIFF_TRY(std::string out, expand_into(text, environment, bytes, missing));
  if (missing.empty()) return out;
  std::string names;
  for (const std::string& name : missing) names += (names.empty() ? "" : ", ") + name;
  return invalid("missing value for " + names);
}

Task<Result<Environment>> make_environment(ObjectPtr pod, std::string container,
                                           EnvironmentSources sources, ObjectCache* cache) {
  SourceReader reader{cache};
  const Value& root = pod->root();
  const Value* spec = find_container(root, container);
  if (spec == nullptr) co_return invalid("container " + container + " not found");
  Environment env(sources.max_bytes);
  Budget expanded(sources.max_bytes);
  // Service variables can be referenced as $(NAME) and overridden by the container.
  add_services(env, root, sources);
  for (const Value& source : (*spec)["envFrom"].items()) {
    SKIFF_CO_CHECK(co_await add_from(&env, &source, pod->ns(), &reader));
  }
  for (const Value& e : (*spec)["env"].items()) {
    const std::string& name = e["name"].as_string();
    const Value& from = e["valueFrom"];
    if (!from.is_object()) {
      SKIFF_CO_TRY(auto text, expand(e["value"].as_string(), env, expanded));
      env.put(name, std::move(text));
    } else if (from.has("fieldRef")) {
      SKIFF_CO_TRY(auto text,
                   downward_field(root, from["fieldRef"]["fieldPath"].as_string(), sources));
      env.put(name, std::move(text));
    } else if (from.has("resourceFieldRef")) {
      SKIFF_CO_TRY(auto text,
                   downward_resource(root, container, from["resourceFieldRef"], sources));
      env.put(name, std::move(text));
    } else if (from.has("fileKeyRef")) {
      SKIFF_CO_TRY(auto text, co_await file_value(pod, &from["fileKeyRef"], &sources));
      if (text) env.put(name, std::move(*text));
    } else {
      const bool secret = from.has("secretKeyRef");
      const Value* ref = &from[secret ? "secretKeyRef" : "configMapKeyRef"];
      if (!ref->is_object())
        co_return invalid("unsupported source of environment variable " + name);
      SKIFF_CO_TRY(auto text, co_await key_value(ref, secret, pod->ns(), &reader));
      if (text) env.put(name, std::move(*text));
    }
    SKIFF_CO_CHECK(env.check_size());
  }
  co_return env;
}

}  // namespace skiff::kubelet
