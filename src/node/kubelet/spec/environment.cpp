#include "spec/environment.hpp"

#include <algorithm>
#include <cctype>
#include <climits>
#include <set>

#include "skiff/api/client/resource.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {

std::size_t variable_bytes(std::string_view name, std::string_view value) {
  constexpr std::size_t kOverhead = 64;
  return name.size() + value.size() + kOverhead;
}

namespace {

Error expansion_too_large(std::string message) {
  return {Code::invalid, std::move(message), nullptr, kExpansionTooLarge};
}

Error oversized_environment(std::size_t max_bytes) {
  return expansion_too_large(fmt::format(
      "failed to build the environment: it exceeds {:.3g} MiB; use a volume for large data",
      static_cast<double>(max_bytes) / (1U << 20U)));
}

std::string upper_name(const std::string& service) {
  std::string out = upper(service);
  std::ranges::replace(out, '-', '_');
  return out;
}

// {SVC}_SERVICE_HOST and the variables of Docker's old links, as every kubelet still sets them.
template <class Put>
void for_each_link(corev1::Service service, const Put& put) {
  const auto& ip = service.spec().cluster_ip();
  const std::string prefix = upper_name(service.name());
  const auto ports = service.spec().ports();
  put(prefix + "_SERVICE_HOST", ip);
  if (ports.empty()) return;
  put(prefix + "_SERVICE_PORT", fmt::to_string(ports[0].port()));
  for (const auto p : ports) {
    if (p.name().empty()) continue;
    put(prefix + "_SERVICE_PORT_" + upper_name(p.name()), fmt::to_string(p.port()));
  }
  const std::string host = bracket_host(ip);
  for (std::size_t i = 0; i < ports.size(); ++i) {
    const std::string protocol = ports[i].protocol().empty() ? "TCP" : ports[i].protocol().str();
    const std::string scheme = lower(protocol);
    const std::string number = fmt::to_string(ports[i].port());
    const std::string url = scheme + "://" + host + ":" + number;
    const std::string port_prefix = prefix + "_PORT_" + number + "_" + protocol;
    if (i == 0) put(prefix + "_PORT", url);
    put(port_prefix, url);
    put(port_prefix + "_PROTO", scheme);
    put(port_prefix + "_PORT", number);
    put(port_prefix + "_ADDR", ip);
  }
}

Result<void> add_services(Environment& env, corev1::Pod pod, const EnvironmentSources& sources) {
  const bool links = !pod.spec().has_enable_service_links() || pod.spec().enable_service_links();
  const auto& ns = pod.ns();
  std::map<std::string_view, corev1::Service> by_name;  // the pod's namespace takes precedence
  for (const Ptr<corev1::Service>& service : sources.services) {
    const auto& ip = service->spec().cluster_ip();
    if (ip.empty() || ip == "None") continue;
    const auto& name = service->name();
    if (links && service->ns() == ns) by_name.insert_or_assign(name, *service);
    if (service->ns() == "default" && name == "kubernetes") by_name.emplace(name, *service);
  }
  // Their size does not depend on that of the pod, so it is known before any is stored.
  Budget bytes(env.max_bytes());
  for (const auto& entry : by_name) {
    for_each_link(entry.second, [&](const std::string& name, const std::string& value) {
      bytes.spend(variable_bytes(name, value));
    });
    if (!bytes.exceeded()) continue;
    Error error = oversized_environment(env.max_bytes());
    error.message += ", or set enableServiceLinks to false";
    return error;
  }
  for (const auto& entry : by_name)
    for_each_link(entry.second, std::bind_front(&Environment::put, &env));
  return {};
}

// The text of a value in the `data` of a ConfigMap or a Secret.
Result<std::string> entry_text(corev1::ConfigMap, const std::string& value) { return value; }
Result<std::string> entry_text(corev1::Secret, const std::string& value) {
  return base64_decode(value);
}

bool is_env_name(std::string_view name) {
  return !name.empty() && name.find('=') == std::string_view::npos;
}

// Reads each ConfigMap and Secret of a container once, however often and in whichever order it is
// named. Keeps only the entries that the container uses, so it holds no more than the environment.
class SourceReader {
 public:
  using Entries = std::map<std::string, std::string, std::less<>>;

  // `container` must outlive the reader.
  SourceReader(ObjectCache* cache, std::string ns, corev1::Container container,
               std::size_t max_bytes)
      : cache_(cache), ns_(std::move(ns)), max_bytes_(max_bytes), bytes_(max_bytes) {
    using corev1::ConfigMap, corev1::Secret;
    for (const auto from : container.env_from()) {
      if (from.has_config_map_ref()) source<ConfigMap>(from.config_map_ref().name()).whole = true;
      if (from.has_secret_ref()) source<Secret>(from.secret_ref().name()).whole = true;
    }
    for (const auto variable : container.env()) {
      if (const auto ref = variable.value_from().config_map_key_ref(); ref.is_set())
        source<ConfigMap>(ref.name()).keys.insert(ref.key());
      if (const auto ref = variable.value_from().secret_key_ref(); ref.is_set())
        source<Secret>(ref.name()).keys.insert(ref.key());
    }
  }

  const std::string& ns() const { return ns_; }

  // Null if the object is missing and the reference is optional.
  template <class Kind, class Reference>
  Task<Result<const Entries*>> get(Reference ref) {
    Source& known = source<Kind>(ref.name());
    if (known.missing && ref.optional()) co_return static_cast<const Entries*>(nullptr);
    if (!known.entries) {
      const Result<ObjectPtr> object =
          co_await cache_->get(client::ref_of<Kind>().at(ns_, ref.name()));
      known.missing = !object && object.error().code == Code::not_found;
      if (known.missing && ref.optional()) co_return static_cast<const Entries*>(nullptr);
      if (!object) co_return invalid(object.error().message);
      SKIFF_CO_TRY(known.entries, used_entries(Kind((*object)->root()), known));
    }
    co_return static_cast<const Entries*>(&*known.entries);
  }

 private:
  struct Source {
    bool whole = false;
    bool missing = false;
    std::set<std::string_view> keys;
    std::optional<Entries> entries;
  };

  template <class Kind>
  Source& source(std::string_view name) {
    return (std::is_same_v<Kind, corev1::Secret> ? secrets_ : config_maps_)[name];
  }

  template <class Kind>
  Result<Entries> used_entries(Kind object, const Source& use) {
    Entries out;
    for (const auto [key, value] : object.data()) {
      if (!use.whole && !use.keys.contains(key)) continue;
      SKIFF_TRY(std::string text, entry_text(object, value));
      if (!bytes_.spend(variable_bytes(use.whole ? key : std::string_view(), text)))
        return oversized_environment(max_bytes_);
      out.emplace(key, std::move(text));
    }
    return out;
  }

  ObjectCache* cache_;
  std::string ns_;
  std::size_t max_bytes_;
  Budget bytes_;
  std::map<std::string_view, Source> config_maps_, secrets_;
};

// envFrom. `Kind` is ConfigMap or Secret, and `ref` the reference to one, which may be absent.
template <class Kind, class Reference>
Task<Result<void>> add_all_keys(Environment* env, Reference ref, const api::String* prefix,
                                SourceReader* objects) {
  if (!ref.is_set()) co_return Result<void>();
  SKIFF_CO_TRY(const SourceReader::Entries* entries, co_await objects->get<Kind>(ref));
  if (entries == nullptr) co_return Result<void>();
  for (const auto& [key, text] : *entries) {
    const std::string name = *prefix + key;
    if (!is_env_name(name)) continue;
    env->put(name, text);
    SKIFF_CO_CHECK(env->check_size());
  }
  co_return Result<void>();
}

// configMapKeyRef and secretKeyRef; an absent optional one leaves the variable undefined.
template <class Kind, class Selector>
Task<Result<std::optional<std::string>>> key_value(Selector ref, SourceReader* objects) {
  SKIFF_CO_TRY(const SourceReader::Entries* entries, co_await objects->get<Kind>(ref));
  if (entries == nullptr) co_return std::optional<std::string>();
  if (const auto found = entries->find(std::string_view(ref.key())); found != entries->end())
    co_return std::optional<std::string>(found->second);
  if (ref.optional()) co_return std::optional<std::string>();
  co_return invalid(fmt::format("couldn't find key {} in {} {}/{}", ref.key(), Kind::kResource.kind,
                                objects->ns(), ref.name()));
}

// fileKeyRef: what an earlier container wrote into a volume.
Task<Result<std::optional<std::string>>> file_value(PodPtr pod, corev1::FileKeySelector ref,
                                                    const EnvironmentSources* sources) {
  const auto& path = ref.path();
  Result<std::string> text = invalid("this node does not support fileKeyRef");
  if (sources->read_file) {
    text = co_await sources->read_file(pod, ref.volume_name(), path);
  }
  // As upstream, `optional` applies only to the key.
  if (!text) co_return invalid("couldn't read env file " + path + ": " + text.error().message);
  SKIFF_CO_TRY(auto value, env_file_value(*text, ref.key()));
  if (value && value->empty()) value.reset();
  if (value || ref.optional()) co_return value;
  co_return invalid("environment variable key \"" + ref.key() + "\" not found in file \"" + path +
                    "\"");
}

// metadata.labels['key'] -> key; empty when `path` has no subscript.
std::string subscript(const std::string& path, std::string_view prefix) {
  if (path.size() < prefix.size() + 4 || path.compare(0, prefix.size(), prefix) != 0) return "";
  return path.substr(prefix.size() + 2, path.size() - prefix.size() - 4);
}

std::string map_text(api::MapView<std::string> map) {
  std::map<std::string_view, std::string> sorted;
  for (const auto& [k, v] : map.members()) sorted.emplace(k, api::to_json(v));
  std::string out;
  for (const auto& [k, v] : sorted) out += fmt::format("{}{}={}", out.empty() ? "" : "\n", k, v);
  return out;
}

}  // namespace

Environment::Environment(std::initializer_list<Variable> variables) {
  for (const auto& [name, value] : variables) put(name, value);
}

void Environment::put(const std::string& name, std::string value) {
  bytes_.spend(variable_bytes(name, value));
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
  return oversized_environment(max_bytes_);
}

Result<std::string> downward_field(corev1::Pod pod, const std::string& path,
                                   const EnvironmentSources& sources) {
  if (path == "metadata.name") return pod.name();
  if (path == "metadata.namespace") return pod.ns();
  if (path == "metadata.uid") return pod.uid();
  if (path == "metadata.labels") return map_text(pod.labels());
  if (path == "metadata.annotations") return map_text(pod.annotations());
  if (path == "spec.nodeName") return pod.spec().node_name();
  if (path == "spec.serviceAccountName") return pod.spec().service_account_name();
  const auto join_ips = [](const std::string& first, const std::string& second) {
    return first + (second.empty() ? "" : "," + second);
  };
  const std::string host_ips = join_ips(sources.host_ip, sources.second_host_ip);
  const bool host = pod.spec().host_network();
  if (path == "status.podIP") return host ? sources.host_ip : sources.pod_ip;
  if (path == "status.podIPs") {
    return host ? host_ips : join_ips(sources.pod_ip, sources.second_pod_ip);
  }
  if (path == "status.hostIP") return sources.host_ip;
  if (path == "status.hostIPs") return host_ips;
  if (const std::string key = subscript(path, "metadata.labels"); !key.empty()) {
    return pod.labels()[key];
  }
  if (const std::string key = subscript(path, "metadata.annotations"); !key.empty()) {
    return pod.annotations()[key];
  }
  return invalid("unsupported fieldPath: " + path);
}

Result<std::string> downward_resource(corev1::Pod pod, const api::ContainersByName& containers,
                                      const std::string& container,
                                      corev1::ResourceFieldSelector reference,
                                      const EnvironmentSources& sources) {
  const auto& resource = reference.resource();
  const auto& name = reference.container_name();
  const auto c = containers[name.empty() ? std::string_view(container) : name.view()];
  if (!c.is_set()) return invalid("container " + name + " not found");
  const std::size_t dot = resource.find('.');
  const std::string kind = resource.substr(0, dot);
  const std::string resource_name = dot == std::string::npos ? "" : resource.substr(dot + 1);
  if ((kind != "limits" && kind != "requests") || resource_name.empty()) {
    return invalid("unsupported container resource : " + resource);
  }
  std::string text =
      (kind == "limits" ? c.resources().limits() : c.resources().requests())[resource_name]
          .as_string();
  const auto unlimited = [&] {
    return kind == "limits" && (text.empty() || text == "0") &&
           !resource_name.starts_with("hugepages-");
  };
  if (unlimited()) text = pod.spec().resources().limits()[resource_name].as_string();
  if (unlimited()) {
    const auto it = sources.node_allocatable.find(resource_name);
    if (it != sources.node_allocatable.end()) text = it->second;
  }
  SKIFF_TRY(const auto quantity, api::Quantity::parse(text.empty() ? "0" : text));
  const auto& given = reference.divisor().as_string();
  SKIFF_TRY(const auto divisor, api::Quantity::parse(given.empty() || given == "0" ? "1" : given));
  const std::int64_t milli_divisor = std::max<std::int64_t>(1, divisor.milli_value());
  if (resource_name == "cpu") {
    return fmt::to_string((quantity.milli_value() + milli_divisor - 1) / milli_divisor);
  }
  const std::int64_t unit = std::max<std::int64_t>(1, divisor.value());
  return fmt::to_string((quantity.value() + unit - 1) / unit);
}

namespace {

// Collects the names that have no value in `missing`.
Result<std::string> expand_into(std::string_view text, const Environment& environment,
                                Budget& bytes, std::set<std::string>& missing) {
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
    if (!value || value->empty()) missing.emplace(name);
    if (value && !bytes.spend(value->size())) {
      return expansion_too_large("failed to expand $(" + std::string(name) +
                                 "): the result is too large");
    }
    out += value ? std::string_view(*value) : text.substr(i, end - i + 1);
    i = end;
  }
  return out;
}

}  // namespace

Result<std::string> expand(std::string_view text, const Environment& environment, Budget& bytes) {
  std::set<std::string> missing;
  return expand_into(text, environment, bytes, missing);
}

Result<std::string> expand_path(std::string_view text, const Environment& environment) {
  std::set<std::string> missing;
  Budget bytes(PATH_MAX);
  SKIFF_TRY(std::string out, expand_into(text, environment, bytes, missing));
  if (missing.empty()) return out;
  return invalid("missing value for " + join(std::vector(missing.begin(), missing.end()), ", "));
}

Task<Result<Environment>> make_environment(PodPtr pod, std::string container,
                                           EnvironmentSources sources, ObjectCache* cache) {
  const api::ContainersByName containers(pod->spec());
  const corev1::Container spec = containers[container];
  if (!spec.is_set()) co_return invalid("container " + container + " not found");
  SourceReader reader(cache, pod->ns(), spec, sources.max_bytes);
  Environment env(sources.max_bytes);
  Budget expanded(sources.max_bytes);
  // Service variables can be referenced as $(NAME) and overridden by the container.
  SKIFF_CO_CHECK(add_services(env, *pod, sources));
  for (const auto source : spec.env_from()) {
    const api::String* prefix = &source.prefix();
    SKIFF_CO_CHECK(
        co_await add_all_keys<corev1::ConfigMap>(&env, source.config_map_ref(), prefix, &reader));
    SKIFF_CO_CHECK(
        co_await add_all_keys<corev1::Secret>(&env, source.secret_ref(), prefix, &reader));
  }
  for (const auto variable : spec.env()) {
    const auto from = variable.value_from();
    std::optional<std::string> text;
    if (!from.is_set()) {
      SKIFF_CO_TRY(text, expand(variable.value(), env, expanded));
    } else if (from.field_ref().is_set()) {
      SKIFF_CO_TRY(text, downward_field(*pod, from.field_ref().field_path(), sources));
    } else if (from.resource_field_ref().is_set()) {
      SKIFF_CO_TRY(
          text, downward_resource(*pod, containers, container, from.resource_field_ref(), sources));
    } else if (from.file_key_ref().is_set()) {
      SKIFF_CO_TRY(text, co_await file_value(pod, from.file_key_ref(), &sources));
    } else if (from.secret_key_ref().is_set()) {
      SKIFF_CO_TRY(text, co_await key_value<corev1::Secret>(from.secret_key_ref(), &reader));
    } else if (from.config_map_key_ref().is_set()) {
      SKIFF_CO_TRY(text, co_await key_value<corev1::ConfigMap>(from.config_map_key_ref(), &reader));
    } else {
      co_return invalid("unsupported source of environment variable " + variable.name());
    }
    if (text) env.put(variable.name(), std::move(*text));
    SKIFF_CO_CHECK(env.check_size());
  }
  co_return env;
}

namespace {

constexpr std::string_view kBlank = " \t\r";

std::string_view skip_blank(std::string_view line) {
  return line.substr(std::min(line.find_first_not_of(kBlank), line.size()));
}

}  // namespace

Result<std::optional<std::string>> env_file_value(std::string_view text, std::string_view name) {
  const auto parse_error = [](int line, const char* reason) {
    return invalid(fmt::format("invalid environment variable format at line {}: {}", line, reason));
  };
  int number = 0;
  while (!text.empty()) {
    const std::string_view whole = text;
    const std::string_view line = skip_blank(next_token(text, '\n'));
    ++number;
    if (line.empty() || line.front() == '#') continue;
    const std::size_t equals = line.find('=');
    if (equals == std::string_view::npos) return parse_error(number, "missing '='");
    const std::string_view variable = line.substr(0, equals);
    if (variable.empty()) return parse_error(number, "empty variable name");
    if (variable.find_first_of(kBlank) != std::string_view::npos) {
      return parse_error(number, "whitespace before '=' is not allowed");
    }
    const std::string_view rest = line.substr(equals + 1);
    // As in a shell, whitespace after the equals sign means an empty value.
    if (rest.empty() || kBlank.find(rest.front()) != std::string_view::npos) {
      if (variable == name) return std::optional<std::string>();
      continue;
    }
    if (rest.front() != '\'') return parse_error(number, "value must be enclosed in single quotes");
    const std::size_t begin = static_cast<std::size_t>(rest.data() - whole.data()) + 1;
    const std::size_t end = whole.find('\'', begin);
    if (end == std::string_view::npos) return parse_error(number, "unclosed single quote");
    const std::string_view value = whole.substr(begin, end - begin);
    text = whole.substr(end + 1);
    const std::string_view after = skip_blank(next_token(text, '\n'));
    number += static_cast<int>(std::ranges::count(value, '\n'));
    if (!after.empty() && after.front() != '#') {
      return parse_error(number, "unexpected content after closing quote");
    }
    if (variable == name) return std::optional<std::string>(value);
  }
  return std::optional<std::string>();
}

}  // namespace skiff::kubelet
