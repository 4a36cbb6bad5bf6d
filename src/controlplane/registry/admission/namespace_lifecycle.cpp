// NamespaceLifecycle and NamespaceExists reject writes in a missing or terminating namespace.
#include "admission/steps.hpp"
#include "core/errors.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "storage/keys.hpp"

namespace skiff::registry::admission {
namespace {

// Runs for every create, so it scans the stored JSON instead of parsing it. The field names come
// from a typed editor, so that the compiler checks them.
bool is_namespace_terminating(const store::Item& ns) {
  static const Value example = [] {
    Value out;
    api::edit<api::metav1::PartialObjectMetadata>(out).metadata().set_deletion_timestamp("");
    return out;
  }();
  const api::Member& metadata = example.members().front();
  return !scan::find(ns.value, {metadata.name, metadata.value.members().front().name}).empty();
}

Error missing_namespace(const Call& call) {
  return errors::not_found(*api::find_resource("", "v1", "namespaces"), call.target.ns);
}

// Null if the write needs no stored namespace.
Result<ItemPtr> find_namespace(Call& call) {
  const std::string& ns = call.target.ns;
  if (!call.target.resource->namespaced || call.context.bootstrap) return ItemPtr();
  ItemPtr item = call.core.find("", "namespaces", "", ns);
  if (!item) {
    if (call.core.find_for(call.context, "namespaces", "", ns)) return ItemPtr();
    return missing_namespace(call);
  }
  // Otherwise the object could outlive a namespace that is deleted before the commit.
  call.require_unchanged(*item);
  return item;
}

Error terminating_error(const Call& call, const Value& doc) {
  const std::string& ns = call.target.ns;
  Error rejection = forbid(
      call, doc,
      fmt::format("unable to create new content in namespace {} because it is being terminated",
                  ns));
  auto details = std::make_shared<ErrorDetails>(*rejection.details);
  details->causes.push_back(
      {"NamespaceTerminating", "namespace " + ns + " is being terminated", "metadata.namespace"});
  rejection.details = std::move(details);
  return rejection;
}

}  // namespace

Result<void> require_namespace(Call& call, const Value&) {
  SKIFF_CHECK(find_namespace(call));
  return {};
}

Result<void> require_active_namespace(Call& call, const Value& doc) {
  SKIFF_TRY(const ItemPtr item, find_namespace(call));
  if (!item || !is_namespace_terminating(*item)) return {};
  return terminating_error(call, doc);
}

Result<void> check_namespace_of_request(Call& call, const AdmissionRequest& request) {
  const bool update = request.operation == Operation::update;
  if (!update && (request.operation != Operation::create || creates_object(request))) return {};
  if (call.target.ns.empty()) return {};
  const ItemPtr item = call.core.find_for(call.context, "namespaces", "", call.target.ns);
  if (!item && update) return missing_namespace(call);
  if (!item || update || !is_namespace_terminating(*item)) return {};
  return terminating_error(call, *request.object);
}

}  // namespace skiff::registry::admission
