// The CustomResourceDefinition strategy: storedVersions and deletion.
#include "skiff/api/editors/apiextensions.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::kinds {
namespace {

using api::apiextensionsv1::CustomResourceDefinition;

// Objects may still be stored in any version that has ever been the storage version.
void record_stored_version(Value& doc) {
  const auto crd = api::edit<CustomResourceDefinition>(doc);
  // Validation rejects a second storage version.
  const auto version = crd.view().spec().versions().find_if([](auto v) { return v.storage(); });
  if (!version.is_set()) return;
  const std::string name = version.name();
  const auto stored = crd.status().stored_versions();
  if (!stored.view().contains(name)) stored.add(name);
}

}  // namespace

Result<void> crd_create(Call&, Value& doc) {
  record_stored_version(doc);
  return {};
}

void crd_delete(Call& call, Value& doc) {
  // The controller removes it when no object of the kind is left.
  add_finalizer(doc, "customresourcecleanup.apiextensions.k8s.io");
  const auto conditions = api::edit<CustomResourceDefinition>(doc).status().conditions();
  conditions.erase_if([](auto c) { return c.type() == "Terminating"; });
  conditions.add()
      .set_type("Terminating")
      .set_status("True")
      .set_last_transition_time(call.core.now())
      .set_reason("InstanceDeletionPending")
      .set_message(
          "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon");
}

}  // namespace skiff::registry::kinds
