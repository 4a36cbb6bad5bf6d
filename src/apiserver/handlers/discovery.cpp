#include "handlers/discovery.hpp"

#include "serializer/negotiation.hpp"
#include "serializer/response_encoder.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/group_priority.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/base/text.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

std::string aggregated_type(std::string_view version) {
  return "application/json;g=apidiscovery.k8s.io;v=" + std::string(version) +
         ";as=APIGroupDiscoveryList";
}

// "v1" before "v1beta2" before "v1alpha1", "v10" before "v2"; other names after these, in order.
struct VersionRank {
  int stage = 0;  // 3: stable, 2: beta, 1: alpha
  int major = 0;
  int minor = 0;
  auto operator<=>(const VersionRank&) const = default;
};

VersionRank rank_of(std::string_view version) {
  const auto number = [&](int& into) {
    const auto [end, error] =
        std::from_chars(version.data(), version.data() + version.size(), into);
    if (error != std::errc()) return false;
    version.remove_prefix(static_cast<std::size_t>(end - version.data()));
    return true;
  };
  VersionRank r;
  if (!version.starts_with('v')) return {};
  version.remove_prefix(1);
  if (!number(r.major)) return {};
  r.stage = version.empty()                ? 3
            : version.starts_with("beta")  ? 2
            : version.starts_with("alpha") ? 1
                                           : 0;
  if (r.stage == 0) return {};
  if (r.stage == 3) return r;
  version.remove_prefix(r.stage == 2 ? 4 : 5);
  return number(r.minor) && version.empty() ? r : VersionRank{};
}

bool comes_before(std::string_view a, std::string_view b) {
  const VersionRank x = rank_of(a);
  const VersionRank y = rank_of(b);
  return x == y ? a < b : x > y;
}

struct Version {
  std::string name;
  int priority = 0;
  std::vector<const api::Resource*> resources;
  Value remote;  // an aggregated server's APIVersionDiscovery; null if local
};

struct Group {
  std::string name;
  int priority = 0;
  std::vector<Version> versions;  // the preferred one first
};

// The server's own API of APIServices comes first; metrics.k8s.io where a metrics server would put
// it.
std::pair<int, int> default_priority(const api::Resource& r) {
  if (r.custom) return {api::kCustomGroupPriority, api::kCustomVersionPriority};
  if (r.group == "apiregistration.k8s.io") return {20000, 1};
  const api::GroupPriority* p = api::built_in_priority(r.group, r.version);
  return p ? std::pair(p->group_priority, p->version_priority) : std::pair(100, 100);
}

Version& version_of(std::vector<Group>& groups, std::string_view group, std::string_view version,
                    std::pair<int, int> priority) {
  auto g = std::find_if(groups.begin(), groups.end(),
                        [&](const Group& known) { return known.name == group; });
  if (g == groups.end()) g = groups.insert(groups.end(), Group{std::string(group), 0, {}});
  g->priority = std::max(g->priority, priority.first);
  auto v = std::find_if(g->versions.begin(), g->versions.end(),
                        [&](const Version& known) { return known.name == version; });
  if (v == g->versions.end()) {
    v = g->versions.insert(g->versions.end(), {std::string(version), priority.second, {}, {}});
  }
  return *v;
}

void sort(std::vector<Group>& groups) {
  for (Group& g : groups) {
    std::stable_sort(g.versions.begin(), g.versions.end(), [](const Version& a, const Version& b) {
      return a.priority == b.priority ? comes_before(a.name, b.name) : a.priority > b.priority;
    });
  }
  std::stable_sort(groups.begin(), groups.end(), [](const Group& a, const Group& b) {
    return a.priority == b.priority ? a.name < b.name : a.priority > b.priority;
  });
}

Value verbs(std::uint16_t mask) {
  // In the order upstream lists them: alphabetical.
  static constexpr std::pair<api::Verb, std::string_view> kNames[] = {
      {api::kCreate, "create"},
      {api::kDelete, "delete"},
      {api::kDeleteCollection, "deletecollection"},
      {api::kGet, "get"},
      {api::kList, "list"},
      {api::kPatch, "patch"},
      {api::kUpdate, "update"},
      {api::kWatch, "watch"}};
  Value out = Value::array();
  for (const auto& [bit, name] : kNames) {
    if ((mask & bit) != 0) out.push_back(name);
  }
  return out;
}

Value names(std::span<const std::string_view> list) {
  Value out = Value::array();
  for (const std::string_view n : list) out.push_back(n);
  return out;
}

std::string group_version(std::string_view group, std::string_view version) {
  return api::GroupVersion{std::string(group), std::string(version)}.to_string();
}

// Tells clients whether two resources share storage.
std::string storage_hash(const api::Resource& r) {
  const bool stored_as_other = !r.storage_version.empty();
  const std::string_view group = stored_as_other ? r.storage_group : r.group;
  const std::string_view version = r.custom          ? r.custom->stored->version
                                   : stored_as_other ? r.storage_version
                                                     : r.version;
  const std::string text =
      std::string(group) + "/" + std::string(version) + "/" + std::string(r.kind);
  return base64_encode(pki::sha256(text).substr(0, 8));
}

Value legacy_resource(const api::Resource& r) {
  Value out = Value::object({{"name", r.plural},
                             {"singularName", r.singular},
                             {"namespaced", r.namespaced},
                             {"kind", r.kind},
                             {"verbs", verbs(r.verbs)}});
  if (!r.short_names.empty()) out.set("shortNames", names(r.short_names));
  if (!r.categories.empty()) out.set("categories", names(r.categories));
  if (r.allows(api::kGet)) out.set("storageVersionHash", storage_hash(r));
  return out;
}

Value legacy_subresource(const api::Resource& r, const api::Subresource& s) {
  const std::string name = std::string(r.plural) + "/" + std::string(s.name);
  Value out = Value::object({{"name", name}, {"singularName", ""}, {"namespaced", r.namespaced}});
  if (!s.version.empty() && (s.group != r.group || s.version != r.version)) {
    if (!s.group.empty()) out.set("group", s.group);
    out.set("version", s.version);
  }
  out.set("kind", s.kind);
  out.set("verbs", verbs(s.verbs));
  return out;
}

Value legacy_list(std::string_view group, std::string_view version,
                  const std::vector<const api::Resource*>& resources) {
  Value list = Value::array();
  for (const api::Resource* r : resources) {
    list.push_back(legacy_resource(*r));
    for (const api::Subresource& s : r->subresources) list.push_back(legacy_subresource(*r, s));
  }
  Value out = Value::object({{"kind", "APIResourceList"}, {"apiVersion", "v1"}});
  out.set("groupVersion", group_version(group, version));
  out.set("resources", std::move(list));
  return out;
}

Value version_entry(std::string_view group, std::string_view version) {
  return Value::object({{"groupVersion", group_version(group, version)}, {"version", version}});
}

Value legacy_group(const Group& g, bool top_level) {
  Value versions = Value::array();
  for (const Version& v : g.versions) versions.push_back(version_entry(g.name, v.name));
  Value out = Value::object();
  if (top_level) {
    out.set("kind", "APIGroup");
    out.set("apiVersion", "v1");
  }
  out.set("name", g.name);
  out.set("versions", std::move(versions));
  out.set("preferredVersion", version_entry(g.name, g.versions.front().name));
  return out;
}

Value response_kind(std::string_view group, std::string_view version, std::string_view kind) {
  return Value::object({{"group", group}, {"version", version}, {"kind", kind}});
}

Value aggregated_resource(const api::Resource& r) {
  Value out = Value::object({{"resource", r.plural}});
  out.set("responseKind", response_kind(r.group, r.version, r.kind));
  out.set("scope", r.namespaced ? "Namespaced" : "Cluster");
  out.set("singularResource", r.singular);
  out.set("verbs", verbs(r.verbs));
  if (!r.short_names.empty()) out.set("shortNames", names(r.short_names));
  if (!r.categories.empty()) out.set("categories", names(r.categories));
  Value subresources = Value::array();
  for (const api::Subresource& s : r.subresources) {
    Value sub = Value::object({{"subresource", s.name}});
    const bool own = s.version.empty();
    sub.set("responseKind",
            response_kind(own ? r.group : s.group, own ? r.version : s.version, s.kind));
    sub.set("verbs", verbs(s.verbs));
    subresources.push_back(std::move(sub));
  }
  if (!subresources.empty()) out.set("subresources", std::move(subresources));
  return out;
}

Value aggregated_group(const Group& g) {
  Value versions = Value::array();
  for (const Version& v : g.versions) {
    if (!v.remote.is_null()) {
      versions.push_back(v.remote);
      continue;
    }
    Value list = Value::array();
    for (const api::Resource* r : v.resources) list.push_back(aggregated_resource(*r));
    Value one = Value::object({{"version", v.name}});
    one.set("resources", std::move(list));
    one.set("freshness", "Current");
    versions.push_back(std::move(one));
  }
  Value metadata = Value::object();
  if (!g.name.empty()) metadata.set("name", g.name);
  Value out = Value::object({{"metadata", std::move(metadata)}});
  out.set("versions", std::move(versions));
  return out;
}

Value aggregated(const std::vector<Group>& all, bool core, std::string_view version) {
  Value items = Value::array();
  for (const Group& g : all) {
    if (g.name.empty() == core) items.push_back(aggregated_group(g));
  }
  Value out = Value::object({{"kind", "APIGroupDiscoveryList"}});
  out.set("apiVersion", "apidiscovery.k8s.io/" + std::string(version));
  out.set("metadata", Value::object());
  out.set("items", std::move(items));
  return out;
}

// The version of the aggregated document the client wants most, or "" for the legacy one.
std::string wanted_version(const http::Request& request) {
  for (const MediaRange& range : parse_accept(request.headers.get("Accept"))) {
    if (range.type != "application/json") continue;
    const std::string_view version = range.parameter("v");
    const bool discovery = range.parameter("g") == "apidiscovery.k8s.io" &&
                           range.parameter("as") == "APIGroupDiscoveryList";
    if (discovery && (version == "v2" || version == "v2beta1")) return std::string(version);
    if (range.parameter("as").empty()) return {};
  }
  return {};
}

}  // namespace

void Discovery::refresh() {
  const std::uint64_t now = catalog_.generation() + aggregator_.generation() + remote_.generation();
  if (generation_ == now) return;
  generation_ = now;
  documents_.clear();
  aggregated_.clear();
  const std::vector<api::ResourcePtr> resources = catalog_.all();
  std::vector<Group> all;
  for (const api::ResourcePtr& r : resources) {
    const ApiServicePtr api_service = aggregator_.find(r->group, r->version);
    if (api_service && api_service->client) continue;
    const auto priority =
        api_service ? std::pair(api_service->group_priority, api_service->version_priority)
                    : default_priority(*r);
    version_of(all, r->group, r->version, priority).resources.push_back(r.get());
  }
  for (const ApiServicePtr& other : aggregator_.remotes()) {
    const std::pair priority(other->group_priority, other->version_priority);
    version_of(all, other->group, other->version, priority).remote = remote_.version(*other);
  }
  sort(all);
  const auto add = [](auto& into, std::string path, const Value& doc) {
    std::string json = api::to_json(doc);
    std::string etag = "\"" + pki::sha256_hex(json) + "\"";
    into.emplace(std::move(path), Document{http::Buffer(std::move(json)), std::move(etag)});
  };
  Value versions = Value::object({{"kind", "APIVersions"}, {"versions", Value::array({"v1"})}});
  versions.set("serverAddressByClientCIDRs", Value::array());
  add(documents_, "/api", versions);
  Value list = Value::array();
  for (const Group& g : all) {
    const bool core = g.name.empty();
    const std::string base = core ? "/api" : "/apis/" + g.name;
    if (!core) {
      list.push_back(legacy_group(g, false));
      add(documents_, base, legacy_group(g, true));
    }
    for (const Version& v : g.versions) {
      if (!v.remote.is_null()) continue;  // served by an aggregated API server
      add(documents_, base + "/" + v.name, legacy_list(g.name, v.name, v.resources));
    }
  }
  Value group_list = Value::object({{"kind", "APIGroupList"}, {"apiVersion", "v1"}});
  group_list.set("groups", std::move(list));
  add(documents_, "/apis", group_list);
  for (const std::string_view version : {"v2", "v2beta1"}) {
    add(aggregated_, "/api " + std::string(version), aggregated(all, true, version));
    add(aggregated_, "/apis " + std::string(version), aggregated(all, false, version));
  }
}

std::optional<http::Response> Discovery::make_response(const http::Request& request) {
  refresh();
  std::string_view path = request.path;
  while (path.size() > 1 && path.ends_with('/')) path.remove_suffix(1);
  const std::string version =
      path == "/api" || path == "/apis" ? wanted_version(request) : std::string();
  const bool aggregate = !version.empty();
  const auto& documents = aggregate ? aggregated_ : documents_;
  const auto at = documents.find(aggregate ? std::string(path) + " " + version : std::string(path));
  if (at == documents.end()) return std::nullopt;
  const Document& document = at->second;
  http::Response response;
  if (request.headers.get("If-None-Match") == document.etag) {
    response.status = 304;
  } else {
    Form form;
    if (!aggregate) {
      if (const auto wanted = negotiate(request)) form = *wanted;
    }
    http::Buffers body{document.json};
    const std::string type =
        aggregate ? aggregated_type(version) : std::string(form.content_type());
    response = http::Response::make(200, type, encode_as(form, std::move(body)));
  }
  response.headers.add("ETag", document.etag);
  response.headers.add("Vary", "Accept");
  return response;
}

}  // namespace skiff::apiserver
