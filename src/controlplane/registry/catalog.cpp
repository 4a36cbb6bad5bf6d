// The catalog of served kinds, including CRDs.
#include "skiff/controlplane/registry/catalog.hpp"

#include "skiff/api/crd.hpp"
#include "skiff/api/helpers/crd_status.hpp"
#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::registry {

bool Catalog::serves(const api::Resource* built_in) const {
  return built_in != nullptr && !(is_disabled_ && is_disabled_(*built_in));
}

void Catalog::apply(const store::Item& item, bool erased) {
  const bool existed = definitions_.erase(item.key) != 0;
  installing_.erase(item.key);
  std::vector<api::ResourcePtr> served;
  if (!erased) {
    const api::ObjectPtr crd = api::Object::wrap(nullptr, item.value);
    const api::apiextensionsv1::CustomResourceDefinition definition(crd->root());
    if (api::serves_objects(definition)) served = api::compile_crd(crd->root());
    if (api::is_installing(definition)) installing_.insert(item.key);
  }
  if (!existed && served.empty()) return;
  ++generation_;
  if (!served.empty()) definitions_.emplace(item.key, std::move(served));
}

void Catalog::refresh() {
  const auto clear = [this] {
    definitions_.clear();
    installing_.clear();
    ++generation_;
  };
  mirror_.catch_up(clear, std::bind_front(&Catalog::apply, this));
}

template <class Match>
api::ResourcePtr Catalog::first_custom(Match match) {
  refresh();
  for (const auto& [key, served] : definitions_) {
    for (const api::ResourcePtr& r : served) {
      if (match(*r)) return r;
    }
  }
  return {};
}

api::ResourcePtr Catalog::find(std::string_view group, std::string_view version,
                               std::string_view plural) {
  if (const api::Resource* built_in = api::find_resource(group, version, plural); serves(built_in))
    return built_in;
  if (group.empty()) return {};
  return first_custom([&](const api::Resource& r) {
    return r.plural == plural && r.group == group && r.version == version;
  });
}

api::ResourcePtr Catalog::find_kind(std::string_view group, std::string_view version,
                                    std::string_view kind) {
  if (const api::Resource* built_in = api::find_kind(group, version, kind); serves(built_in))
    return built_in;
  if (group.empty()) return {};
  return first_custom([&](const api::Resource& r) {
    return r.kind == kind && r.group == group && r.version == version;
  });
}

api::ResourcePtr Catalog::stored(std::string_view group, std::string_view plural) {
  if (const api::Resource* built_in = api::storage_resource(group, plural); serves(built_in))
    return built_in;
  const api::ResourcePtr any =
      first_custom([&](const api::Resource& r) { return r.plural == plural && r.group == group; });
  // The stored version has the same owner, though it may not be served.
  return any ? any.sibling(any->custom->stored) : any;
}

std::vector<api::ResourcePtr> Catalog::equivalent_resources(const api::Resource& resource) {
  if (resource.custom) {
    const api::ResourcePtr storage = stored(resource.group, resource.plural);
    std::vector<api::ResourcePtr> others;
    if (!storage || !storage->custom) return others;
    for (const api::Resource* version : storage->custom->versions) {
      if (version->version != resource.version) others.push_back(storage.sibling(version));
    }
    return others;
  }
  if (resource.storage_version.empty()) return {};
  std::vector<api::ResourcePtr> out = all();
  std::erase_if(out, [&](const api::ResourcePtr& r) {
    const bool same = r->plural == resource.plural && r->storage_group == resource.storage_group &&
                      r->storage_version == resource.storage_version;
    return !same || (r->group == resource.group && r->version == resource.version);
  });
  return out;
}

std::vector<api::ResourcePtr> Catalog::custom() {
  refresh();
  std::vector<api::ResourcePtr> out;
  for (const auto& [key, served] : definitions_) {
    if (!installing_.contains(key)) out.insert(out.end(), served.begin(), served.end());
  }
  std::stable_sort(
      out.begin(), out.end(),
      [](const api::ResourcePtr& a, const api::ResourcePtr& b) { return a->group < b->group; });
  return out;
}

std::vector<api::ResourcePtr> Catalog::all() {
  std::vector<api::ResourcePtr> out;
  for (const api::Resource& r : api::resources()) {
    if (serves(&r)) out.emplace_back(&r);
  }
  std::vector<api::ResourcePtr> more = custom();
  std::move(more.begin(), more.end(), std::back_inserter(out));
  return out;
}

store::ItemPtr Catalog::definition_of(const api::Resource& resource) const {
  if (!resource.custom) return nullptr;
  const auto item = store_.get(fmt::format("{}{}.{}", kCrdKeys, resource.plural, resource.group));
  return item ? *item : nullptr;
}

std::uint64_t Catalog::generation() {
  refresh();
  return generation_;
}

}  // namespace skiff::registry
