#include "aggregator/remote_discovery.hpp"

#include <set>

#include "skiff/base/contain.hpp"
#include "skiff/base/fan_out.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::size_t kMaxDocument = 32U << 20U;
constexpr Duration kCacheTtl = 1min;
constexpr Duration kRetryDelay = 2s;
constexpr const char* kAccept =
    "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,"
    "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList";

// The group-version's own part of an APIGroupDiscoveryList; null when it has none.
const Value& version_in(const Value& document, const ApiService& service) {
  static const Value none;
  for (const Value& group : document["items"].items()) {
    if (group["metadata"]["name"].as_string() != service.group) continue;
    for (const Value& v : group["versions"].items()) {
      if (v["version"].as_string() == service.version) return v;
    }
  }
  return none;
}

Value response_kind(const Value& resource, std::string_view group, std::string_view version) {
  return Value::object({{"group", resource["group"].as_string_or(group)},
                        {"version", resource["version"].as_string_or(version)},
                        {"kind", resource["kind"].as_string()}});
}

}  // namespace

Value to_aggregated(const Value& list, std::string_view group, std::string_view version) {
  Value out = Value::array();
  for (const Value& r : list.items()) {
    const std::string& name = r["name"].as_string();
    const std::size_t slash = name.find('/');
    if (slash != std::string::npos) {
      Value sub = Value::object({{"subresource", name.substr(slash + 1)}});
      sub.set("responseKind", response_kind(r, group, version));
      sub.set("verbs", r["verbs"]);
      for (Value& parent : out.mutable_items()) {
        if (parent["resource"].as_string() != name.substr(0, slash)) continue;
        parent.member("subresources").push_back(std::move(sub));
        break;
      }
      continue;
    }
    Value resource = Value::object({{"resource", name}});
    resource.set("responseKind", response_kind(r, group, version));
    resource.set("scope", r["namespaced"].as_bool() ? "Namespaced" : "Cluster");
    resource.set("singularResource", r["singularName"].as_string());
    resource.set("verbs", r["verbs"]);
    for (const char* names : {"shortNames", "categories"}) {
      if (!r[names].empty()) resource.set(names, r[names]);
    }
    out.push_back(std::move(resource));
  }
  return out;
}

Value RemoteDiscovery::version(const ApiService& service) const {
  const auto at = by_name_.find(service.name);
  Value out = Value::object({{"version", service.version}});
  if (at != by_name_.end() && !at->second.version.is_null()) out = at->second.version;
  out.set("freshness", at != by_name_.end() && at->second.current ? "Current" : "Stale");
  return out;
}

Task<Result<Value>> RemoteDiscovery::fetch(ApiServicePtr service) {
  if (!service->available) co_return Error{Code::unavailable, "the APIService is not available"};
  auto all_groups = co_await aggregator_.send_request(service, "/apis", kAccept);
  if (!all_groups) co_return all_groups.error();
  const bool aggregated =
      all_groups->headers.get("Content-Type").find("apidiscovery.k8s.io") != std::string_view::npos;
  if (all_groups->status == 200 && aggregated) {
    SKIFF_CO_TRY(const Value document, api::parse_json(all_groups->body));
    const Value& found = version_in(document, *service);
    if (!found.is_null()) co_return Value(found);
  }
  // An older server.
  const std::string path = "/apis/" + service->group + "/" + service->version;
  auto response = co_await aggregator_.send_request(service, path, "application/json");
  if (!response) co_return response.error();
  if (response->status != 200) {
    co_return Error{Code::unavailable, "status " + std::to_string(response->status)};
  }
  SKIFF_CO_TRY(const Value list, api::parse_json(response->body));
  Value out = Value::object({{"version", service->version}});
  out.set("resources", to_aggregated(list["resources"], service->group, service->version));
  co_return out;
}

// Its index of documents names ours with a hash ("/openapi/v3/apis/example.com/v1?hash=ABC").
Task<std::string> RemoteDiscovery::fetch_openapi_hash(ApiServicePtr service) {
  constexpr std::string_view kHash = "hash=";
  auto response = co_await aggregator_.send_request(service, "/openapi/v3", "application/json");
  if (!response || response->status != 200) co_return "";
  const auto index = api::parse_json(response->body);
  if (!index) co_return "";
  const std::string path = "apis/" + service->group + "/" + service->version;
  const std::string& url = (*index)["paths"][path]["serverRelativeURL"].as_string();
  if (url.empty()) co_return "";
  const std::size_t at = url.find(kHash);
  const std::string hash = at == std::string::npos ? url : url.substr(at + kHash.size());
  co_return pki::sha256_hex(hash).substr(0, 32);
}

Task<void> RemoteDiscovery::fetch_openapi_v2(ApiServicePtr service, std::vector<Value>* into) {
  auto response = co_await aggregator_.send_request(service, "/openapi/v2", "application/json");
  if (!response || response->status != 200) co_return;
  auto document = api::parse_json(response->body, {.max_bytes = kMaxDocument});
  if (document) into->push_back(std::move(*document));
}

Task<std::vector<Value>> RemoteDiscovery::openapi_v2() {
  std::vector<Value> out;
  std::set<std::string> requested;  // one server may answer for several group-versions
  TaskGroup group(env_.executor);
  for (const ApiServicePtr& service : aggregator_.remotes()) {
    const bool first = requested.insert(api::to_json(service->spec["service"])).second;
    if (service->available && first) {
      group.spawn("OpenAPI of " + service->name,
                  contain(env_, "apiserver", service->name, fetch_openapi_v2(service, &out)));
    }
  }
  co_await wait_for_all(&group);
  co_return out;
}

std::string RemoteDiscovery::openapi_hash(const ApiService& service) const {
  const auto at = by_name_.find(service.name);
  return at == by_name_.end() ? "" : at->second.openapi_hash;
}

Task<void> RemoteDiscovery::refresh_one(ApiServicePtr service) {
  const std::uint64_t aggregator_generation = aggregator_.generation();
  auto found = co_await fetch(service);
  const std::string reason = found ? "" : found.error().message;
  if (std::exchange(by_name_[service->name].logged_error, reason) != reason && !found) {
    log::warn("apiserver", "discovery failed for aggregated APIService",
              {{"apiservice", service->name}, {"error", reason}});
  }
  const bool current = found.has_value();
  std::string hash;
  if (current) hash = co_await fetch_openapi_hash(service);
  CacheEntry& known = by_name_[service->name];
  const bool same = !found || (*found == known.version && hash == known.openapi_hash);
  if (known.current != current || !same) ++generation_;
  if (found) {
    known.version = std::move(*found);
    known.openapi_hash = std::move(hash);
  }
  known.current = current;
  known.aggregator_generation = aggregator_generation;
  known.expires = env_.clock->now() + (current ? kCacheTtl : kRetryDelay);
}

Task<void> RemoteDiscovery::refresh() {
  const std::vector<ApiServicePtr> services = aggregator_.remotes();
  if (services.empty()) {
    by_name_.clear();
    co_return;
  }
  const auto lock = co_await fetching_.lock();
  TaskGroup group(env_.executor);
  for (const ApiServicePtr& service : services) {
    const CacheEntry& known = by_name_[service->name];
    const bool fresh = known.aggregator_generation == aggregator_.generation() &&
                       env_.clock->now() < known.expires;
    if (!fresh)
      group.spawn("discovery of " + service->name,
                  contain(env_, "apiserver", service->name, refresh_one(service)));
  }
  if (group.size() > 0) co_await wait_for_all(&group);
}

}  // namespace skiff::apiserver
