#include "handlers/discovery.hpp"

#include "serializer/negotiation.hpp"
#include "serializer/response_encoder.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/apidiscovery.hpp"
#include "skiff/api/group_priority.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/api/version_order.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::apiserver {
namespace {

namespace apidiscoveryv2 = api::apidiscoveryv2;
using api::Value;

std::string aggregated_type(std::string_view version) {
  return "application/json;g=apidiscovery.k8s.io;v=" + std::string(version) +
         ";as=APIGroupDiscoveryList";
}

using Version = Discovery::Version;
using Group = Discovery::Group;

// Returns the group and version priorities. metrics.k8s.io gets those that metrics-server uses.
std::pair<int, int> default_priority(const api::Resource& r) {
  if (r.custom) return {api::kCustomGroupPriority, api::kCustomVersionPriority};
  if (r.group == "apiregistration.k8s.io") return {20000, 1};
  const api::GroupPriority* p = api::built_in_priority(r.group, r.version);
  return p ? std::pair(p->group_priority, p->version_priority) : std::pair(100, 100);
}

Version& find_or_add_version(std::vector<Group>& groups, std::string_view group,
                             std::string_view version, std::pair<int, int> priority) {
  auto g = std::ranges::find(groups, group, &Group::name);
  if (g == groups.end()) g = groups.insert(groups.end(), Group{std::string(group), 0, {}});
  g->priority = std::max(g->priority, priority.first);
  auto v = std::ranges::find(g->versions, version, &Version::name);
  if (v == g->versions.end()) {
    v = g->versions.insert(g->versions.end(), {std::string(version), priority.second, {}, {}});
  }
  return *v;
}

void sort(std::vector<Group>& groups) {
  for (Group& g : groups) {
    std::stable_sort(g.versions.begin(), g.versions.end(), [](const Version& a, const Version& b) {
      return a.priority == b.priority ? api::is_preferred_version(a.name, b.name)
                                      : a.priority > b.priority;
    });
  }
  std::stable_sort(groups.begin(), groups.end(), [](const Group& a, const Group& b) {
    return a.priority == b.priority ? a.name < b.name : a.priority > b.priority;
  });
}

std::vector<std::string> verb_names(std::uint16_t mask) {
  std::vector<std::string> out;
  for (const auto& [bit, name] : api::kVerbNames) {
    if ((mask & bit) != 0) out.emplace_back(name);
  }
  return out;
}

// Upstream still serves updates of a terminating CRD's objects, but does not list them.
std::vector<std::string> verb_names(const api::Resource& r) {
  constexpr std::uint16_t kWhileTerminating =
      api::kGet | api::kList | api::kWatch | api::kDelete | api::kDeleteCollection;
  return verb_names(r.custom && r.custom->terminating ? kWhileTerminating : r.verbs);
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

void fill_legacy_resource(api::Editor<api::metav1::APIResource> out, const api::Resource& r) {
  out.set_name(r.plural).set_singular_name(r.singular).set_namespaced(r.namespaced);
  out.set_kind(r.kind).set_verbs(verb_names(r));
  for (const std::string_view name : r.short_names) out.short_names().add(name);
  for (const std::string_view name : r.categories) out.categories().add(name);
  if (r.allows(api::kGet)) out.set_storage_version_hash(storage_hash(r));
}

void fill_legacy_subresource(api::Editor<api::metav1::APIResource> out, const api::Resource& r,
                             const api::Subresource& s) {
  out.set_name(std::string(r.plural) + "/" + std::string(s.name));
  out.set_singular_name("").set_namespaced(r.namespaced);
  if (!s.version.empty() && (s.group != r.group || s.version != r.version)) {
    out.set_group(api::omit_empty(s.group)).set_version(s.version);
  }
  out.set_kind(s.kind).set_verbs(verb_names(s.verbs));
}

Value legacy_list(std::string_view group, std::string_view version,
                  const std::vector<const api::Resource*>& resources) {
  Value doc;
  const auto out = api::edit<api::metav1::APIResourceList>(doc);
  out.set_kind("APIResourceList").set_api_version("v1");
  const auto list = out.set_group_version(group_version(group, version)).resources();
  list.reset();
  for (const api::Resource* r : resources) {
    fill_legacy_resource(list.add(), *r);
    for (const api::Subresource& s : r->subresources) fill_legacy_subresource(list.add(), *r, s);
  }
  return doc;
}

api::Document<api::metav1::APIGroup> legacy_group(const Group& g, bool top_level) {
  api::Document<api::metav1::APIGroup> doc;
  const auto out = doc.edit();
  if (top_level) out.set_kind("APIGroup").set_api_version("v1");
  out.set_name(g.name);
  for (const Version& v : g.versions) {
    out.versions().add().set_group_version(group_version(g.name, v.name)).set_version(v.name);
  }
  out.set_preferred_version(doc->versions()[0]);
  return doc;
}

void fill_aggregated_resource(api::Editor<apidiscoveryv2::APIResourceDiscovery> out,
                              const api::Resource& r) {
  using Scope = apidiscoveryv2::ResourceScope;
  out.set_resource(r.plural);
  out.response_kind().set_group(r.group).set_version(r.version).set_kind(r.kind);
  out.set_scope(r.namespaced ? Scope::kNamespaced : Scope::kCluster);
  out.set_singular_resource(r.singular).set_verbs(verb_names(r));
  for (const std::string_view name : r.short_names) out.short_names().add(name);
  for (const std::string_view name : r.categories) out.categories().add(name);
  for (const api::Subresource& s : r.subresources) {
    const auto sub = out.subresources().add().set_subresource(s.name);
    const bool inherits = s.version.empty();
    sub.response_kind()
        .set_group(inherits ? r.group : s.group)
        .set_version(inherits ? r.version : s.version)
        .set_kind(s.kind);
    sub.set_verbs(verb_names(s.verbs));
  }
}

void fill_aggregated_group(api::Editor<apidiscoveryv2::APIGroupDiscovery> out, const Group& g) {
  out.metadata().set_name(api::omit_empty(g.name));
  for (const Version& v : g.versions) {
    if (!v.remote.is_null()) {
      out.versions().add(apidiscoveryv2::APIVersionDiscovery(v.remote));
      continue;
    }
    const auto entry = out.versions().add().set_version(v.name);
    entry.resources().reset();
    for (const api::Resource* r : v.resources) {
      fill_aggregated_resource(entry.resources().add(), *r);
    }
    entry.set_freshness(apidiscoveryv2::DiscoveryFreshness::kCurrent);
  }
}

Value aggregated(const std::vector<Group>& all, bool core, std::string_view version) {
  Value doc;
  const auto out = api::edit<apidiscoveryv2::APIGroupDiscoveryList>(doc);
  out.set_kind("APIGroupDiscoveryList");
  out.set_api_version("apidiscovery.k8s.io/" + std::string(version)).metadata();
  out.items().reset();
  for (const Group& g : all) {
    if (g.name.empty() == core) fill_aggregated_group(out.items().add(), g);
  }
  return doc;
}

// Null if `path` has no local document.
Value legacy_document(const std::vector<Group>& all, std::string_view path) {
  if (path == "/api") {
    api::Document<api::metav1::APIVersions> versions;
    versions.edit().set_kind("APIVersions").versions().add("v1");
    versions.edit().server_address_by_client_cidrs().reset();
    return std::move(versions).release();
  }
  if (path == "/apis") {
    api::Document<api::metav1::APIGroupList> list;
    list.edit().set_kind("APIGroupList").set_api_version("v1").groups().reset();
    for (const Group& g : all) {
      if (!g.name.empty()) list.edit().groups().add(legacy_group(g, false));
    }
    return std::move(list).release();
  }
  const bool core = path.starts_with("/api/");
  if (!core && !path.starts_with("/apis/")) return {};
  path.remove_prefix(core ? sizeof("/api") - 1 : sizeof("/apis/") - 1);
  const std::string_view name = path.substr(0, path.find('/'));
  const auto g = std::ranges::find(all, name, &Group::name);
  if (g == all.end() || name.empty() != core) return {};
  if (path == name) return legacy_group(*g, true).release();
  const auto v = std::ranges::find(g->versions, path.substr(name.size() + 1), &Version::name);
  if (v == g->versions.end() || !v->remote.is_null()) return {};
  return legacy_list(g->name, v->name, v->resources);
}

// The version of aggregated discovery that the client prefers, or "" for legacy discovery.
std::string wanted_version(const http::Request& request) {
  for (const http::MediaRange& range : http::parse_accept(request.headers.get("Accept"))) {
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
  const std::uint64_t input_generation =
      catalog_.generation() + aggregator_.generation() + remote_.generation();
  if (generation_ == input_generation) return;
  documents_.clear();
  std::vector<Group> all;
  for (const api::ResourcePtr& r : catalog_.all()) {
    const ApiServicePtr api_service = aggregator_.find(r->group, r->version);
    if (api_service && api_service->client) continue;
    const auto priority =
        api_service ? std::pair(api_service->group_priority, api_service->version_priority)
                    : default_priority(*r);
    auto& listed = find_or_add_version(all, r->group, r->version, priority).resources;
    // As upstream, a built-in group-version, whose kinds come first, lists no custom ones.
    if (!r->custom || listed.empty() || listed.front()->custom) listed.push_back(r.get());
  }
  for (const ApiServicePtr& remote_service : aggregator_.remotes()) {
    const std::pair priority(remote_service->group_priority, remote_service->version_priority);
    find_or_add_version(all, remote_service->group, remote_service->version, priority).remote =
        remote_.version(*remote_service);
  }
  sort(all);
  groups_ = std::move(all);
  generation_ = input_generation;
}

const Discovery::Document* Discovery::find_or_build(std::string_view path,
                                                    const std::string& version) {
  refresh();
  Key key(path, version);
  if (const auto it = documents_.find(key); it != documents_.end()) return &it->second;
  const Value doc = version.empty() ? legacy_document(groups_, path)
                                    : aggregated(groups_, path == "/api", version);
  if (doc.is_null()) return nullptr;
  std::string json = api::to_json(doc);
  std::string etag = "\"" + pki::sha256_hex(json) + "\"";
  Document built{http::Buffer(std::move(json)), std::move(etag)};
  return &documents_.emplace(std::move(key), std::move(built)).first->second;
}

std::optional<http::Response> Discovery::make_response(const http::Request& request) {
  std::string_view path = request.path;
  while (path.size() > 1 && path.ends_with('/')) path.remove_suffix(1);
  const std::string version =
      path == "/api" || path == "/apis" ? wanted_version(request) : std::string();
  const bool aggregate = !version.empty();
  const Document* found = find_or_build(path, version);
  if (found == nullptr) return std::nullopt;
  const Document& document = *found;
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
