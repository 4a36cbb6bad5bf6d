// Uses API discovery to resolve kinds without a built-in schema, such as custom resources.

#include <deque>

#include "skiff/api/views/apidiscovery.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

using api::Resource;
using api::Value;

// Owns the strings that the discovered resources point to.
struct StringPool {
  std::deque<std::string> texts;
  std::deque<std::vector<std::string_view>> lists;

  std::string_view intern(const std::string& text) { return texts.emplace_back(text); }
  std::span<const std::string_view> intern_list(api::ListView<std::string> list) {
    auto& out = lists.emplace_back();
    for (const auto& item : list) out.push_back(intern(item));
    return out;
  }
};

namespace {

std::uint16_t verbs_of(api::ListView<std::string> list) {
  std::uint16_t verbs = 0;
  for (const auto& [verb, name] : api::kVerbNames) {
    if (list.contains(std::string(name))) verbs |= verb;
  }
  return verbs;
}

void add_discovered_resource(Session& s, StringPool& strings, const std::string& group,
                             const std::string& version,
                             api::apidiscoveryv2::APIResourceDiscovery resource) {
  if (resource.response_kind().kind().empty()) return;  // it has only subresources
  Resource r;
  r.group = strings.intern(group);
  r.version = strings.intern(version);
  r.plural = strings.intern(resource.resource());
  if (api::find_resource(r.group, r.version, r.plural) != nullptr) return;
  r.singular = strings.intern(resource.singular_resource());
  r.kind = strings.intern(resource.response_kind().kind());
  r.namespaced = resource.scope() == api::apidiscoveryv2::ResourceScope::kNamespaced;
  r.short_names = strings.intern_list(resource.short_names());
  r.categories = strings.intern_list(resource.categories());
  r.verbs = verbs_of(resource.verbs());
  r.storage_group = r.group;
  r.storage_version = r.version;
  s.discovered_resources.push_back(r);
}

std::vector<std::string> known_type_names(const Session& s) {
  std::vector<std::string> out;
  const auto add = [&](const Resource& r) {
    out.emplace_back(r.plural);
    out.emplace_back(r.singular);
    for (const std::string_view name : r.short_names) out.emplace_back(name);
  };
  for (const Resource& r : api::resources()) add(r);
  for (const Resource& r : s.discovered_resources) add(r);
  return out;
}

// Suggests a similar name for an unknown resource type.
Error with_suggestion(const Session& s, Error error) {
  if (error.reason != kUnknownResourceType) return error;
  const std::string suggestion = cmdutil::closest_match(error.details->kind, known_type_names(s));
  if (!suggestion.empty()) error.message += "\n\nDid you mean this?\n\t" + suggestion;
  return error;
}

}  // namespace

Task<Result<void>> discover_resources(Session* s) {
  if (s->discovered_strings) co_return Result<void>();
  const std::string accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
  SKIFF_CO_TRY(const Value groups, co_await s->get("/apis", accept));
  const auto strings = std::make_shared<StringPool>();
  s->discovered_strings = strings;
  for (const auto group : api::apidiscoveryv2::APIGroupDiscoveryList(groups).items()) {
    for (const auto version : group.versions()) {
      for (const auto resource : version.resources())
        add_discovered_resource(*s, *strings, group.name(), version.version(), resource);
    }
  }
  co_return Result<void>();
}

Task<Result<std::vector<NamedResource>>> find_names(Session* s,
                                                    std::vector<std::string> arguments) {
  auto names = parse_names(arguments, s->discovered_resources);
  const bool unknown = !names && names.error().reason == kUnknownResourceType;
  // A category, such as "all", may include custom resources.
  const bool has_several_types = names && arguments.size() == 1 && names->size() > 1;
  if (!unknown && !has_several_types) co_return names;
  SKIFF_CO_CHECK(co_await discover_resources(s));
  names = parse_names(arguments, s->discovered_resources);
  if (!names) co_return with_suggestion(*s, names.error());
  co_return names;
}

Task<Result<std::vector<NamedResource>>> find_name(Session* s, std::string argument) {
  return find_names(s, std::vector<std::string>(1, argument));
}

}  // namespace skiff::kubectl
