// The CustomResourceDefinition strategy: storedVersions and deletion.
#include "strategy/strategy.hpp"

namespace skiff::registry::kinds {
namespace {

// The controller takes it away when no object of the kind is left.
constexpr std::string_view kCleanup = "customresourcecleanup.apiextensions.k8s.io";

// Objects may still be stored in every version that ever was the one to store in.
void record_stored_version(Value& doc) {
  for (const Value& v : doc["spec"]["versions"].items()) {
    if (!v["storage"].as_bool()) continue;
    Value& stored = doc.member("status").member("storedVersions");
    const auto known = stored.items();
    if (std::find(known.begin(), known.end(), v["name"]) == known.end()) {
      stored.push_back(v["name"]);
    }
    return;  // validation rejects a second storage version
  }
}

}  // namespace

Result<void> crd_create(Call&, Value& doc) {
  record_stored_version(doc);
  return {};
}

Result<void> crd_update(Call&, Value& doc, const Value&) {
  record_stored_version(doc);
  return {};
}

void crd_delete(Call& call, Value& doc) {
  Value& finalizers = doc.member("metadata").member("finalizers");
  const auto have = finalizers.items();
  if (std::find(have.begin(), have.end(), Value(kCleanup)) == have.end()) {
    finalizers.push_back(kCleanup);
  }
  Value& conditions = doc.member("status").member("conditions");
  std::erase_if(conditions.mutable_items(),
                [](const Value& c) { return c["type"].as_string() == "Terminating"; });
  Value condition = Value::object({{"type", "Terminating"}, {"status", "True"}});
  condition.set("lastTransitionTime", call.core.now());
  condition.set("reason", "InstanceDeletionPending");
  condition.set("message",
                "CustomResourceDefinition marked for deletion; CustomResource deletion will begin "
                "soon");
  conditions.push_back(std::move(condition));
}

}  // namespace skiff::registry::kinds
