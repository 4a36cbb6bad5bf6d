#include "restore_reads.hpp"

#include <set>

#include "skiff/api/editors/meta.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::history {
namespace {

std::string qualified_plural(const api::Resource& r) {
  return std::string(r.plural) + (r.group.empty() ? "" : ".") + std::string(r.group);
}

using Crd = api::apiextensionsv1::CustomResourceDefinition;

const api::Resource* served_storage_version(const Session& s, const api::Resource& r, Crd crd) {
  const auto storage = crd.spec().versions().find_if([](auto v) { return v.storage(); });
  for (const api::Resource& other : s.discovered_resources) {
    if (other.is(r.group, r.plural) && storage.name() == other.version) return &other;
  }
  return &r;
}

// One version of each resource of `scope`.
Task<Result<std::vector<const api::Resource*>>> restorable_resources(Session* s, UndoScope scope,
                                                                     std::string* warnings) {
  SKIFF_CO_CHECK(co_await discover_resources(s));
  const Result<api::Value> crds = co_await read_document(s, kCrdsPath);
  if (!crds && crds.error().code != Code::forbidden) co_return crds.error();
  if (!crds) {
    *warnings +=
        "warning: custom resources are not restored: " + one_line(crds.error().message) + "\n";
  }
  std::set<std::string> seen;
  const auto is_restorable = [&](const api::Resource& r) {
    const bool in_scope =
        scope == UndoScope::everything || r.namespaced == (scope == UndoScope::session_namespace);
    return in_scope && !r.is_volatile && r.allows(api::kList) && r.allows(api::kCreate) &&
           r.group == r.storage_group && r.version == r.storage_version &&
           seen.insert(qualified_plural(r)).second;
  };
  std::vector<const api::Resource*> restorable;
  for (const api::Resource& r : api::resources()) {
    if (is_restorable(r)) restorable.push_back(&r);
  }
  for (const api::Resource& r : s->discovered_resources) {
    if (!crds || !is_restorable(r)) continue;
    const std::string name = qualified_plural(r);
    const auto crd = api::apiextensionsv1::CustomResourceDefinitionList(*crds).items().find_if(
        [&](Crd one) { return one.name() == name; });
    if (crd.is_set()) {
      restorable.push_back(served_storage_version(*s, r, crd));
    } else {
      *warnings += "warning: " + name + " are not restored: an aggregated API has no history\n";
    }
  }
  co_return restorable;
}

}  // namespace

Task<Result<api::Value>> read_document(Session* s, std::string path) {
  // Session::get() would warn of deprecated kinds that the user has not asked for.
  Result<api::Value> document = co_await cmdutil::get_json(&s->client, std::move(path));
  if (!document && document.error().code == Code::not_found) co_return api::Value();
  co_return document;
}

Task<Result<const api::Resource*>> in_storage_version(Session* s, const api::Resource* r) {
  if (api::find_resource(r->group, r->version, r->plural) != nullptr) co_return r;
  const Result<api::Value> crd =
      co_await read_document(s, fmt::format("{}/{}", kCrdsPath, qualified_plural(*r)));
  if (!crd && crd.error().code != Code::forbidden) co_return crd.error();
  co_return crd ? served_storage_version(*s, *r, Crd(*crd)) : r;
}

std::string exact_revision_query(std::int64_t revision) {
  return fmt::format("?resourceVersion={}&resourceVersionMatch=Exact", revision);
}

Task<Result<ObjectSet>> read_objects(Session* s, UndoScope scope, std::int64_t revision) {
  ObjectSet out;
  SKIFF_CO_TRY(const auto restorable, co_await restorable_resources(s, scope, &out.warnings));
  for (const api::Resource* resource : restorable) {
    client::Ref ref = s->ref_of(*resource);
    if (scope == UndoScope::everything) ref.ns.clear();
    std::string path = client::path_of(ref);
    if (revision > 0) path += exact_revision_query(revision);
    Result<api::Value> list = co_await read_document(s, std::move(path));
    if (!list) {
      out.unreadable.push_back(qualified_plural(*resource));
      if (!out.error) out.error = list.error();
      continue;
    }
    if (list->is_null()) continue;
    for (const auto item :
         api::edit<api::metav1::PartialObjectMetadataList>(*list).items().items()) {
      ResourceObject d{resource, std::move(item.json())};
      const auto type = api::edit<api::metav1::TypeMeta>(d.object);
      type.set_api_version(api::metav1::TypeMeta(*list).api_version()).set_kind(resource->kind);
      out.objects.push_back(std::move(d));
    }
  }
  co_return out;
}

}  // namespace skiff::history
