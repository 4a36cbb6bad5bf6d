#include "storage/volume_plan.hpp"

#include <algorithm>

#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/api/local_path.hpp"
#include "skiff/api/simulated_node.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/api/volume_match.hpp"

namespace skiff::controllers {

bool prebound_to(const Value& volume, const api::Object& claim) {
  const Value& ref = volume["spec"]["claimRef"];
  const std::string& uid = ref["uid"].as_string();
  return ref["name"].as_string() == claim.name() && ref["namespace"].as_string() == claim.ns() &&
         (uid.empty() || uid == claim.uid());
}

bool reaches(const Value& volume, const api::Object& node) {
  return api::volume_allows_node(volume, node.labels(), node.name());
}

ObjectPtr best_volume(const api::Object& claim, std::span<const ObjectPtr> volumes,
                      const api::Object* node) {
  const auto requested = api::storage_size(claim["spec"]["resources"]["requests"]);
  ObjectPtr best;
  for (const ObjectPtr& volume : volumes) {
    if (volume->deleting()) continue;
    if (!(*volume)["spec"]["claimRef"].is_null()) {
      if (prebound_to(volume->root(), claim)) return volume;
      continue;
    }
    if (!api::volume_matches_claim(volume->root(), claim.root())) continue;
    if (node != nullptr && !reaches(volume->root(), *node)) continue;
    const auto size = api::storage_size((*volume)["spec"]["capacity"]);
    if (size <= requested) return volume;  // no smaller one satisfies the PVC
    if (!best || size < api::storage_size((*best)["spec"]["capacity"])) best = volume;
  }
  return best;
}

Value bound_volume(const api::Object& volume, const api::Object& claim) {
  Value out = volume.root();
  Value& spec = out.member("spec");
  if (spec["claimRef"].is_null()) {
    out.member("metadata").member("annotations").set(kBoundByController, "yes");
  }
  Value ref = Value::object({{"apiVersion", "v1"}, {"kind", "PersistentVolumeClaim"}});
  ref.set("namespace", claim.ns());
  ref.set("name", claim.name());
  ref.set("uid", claim.uid());
  ref.set("resourceVersion", claim.metadata()["resourceVersion"]);
  spec.set("claimRef", std::move(ref));
  return out;
}

Value bound_claim(const api::Object& claim, const std::string& volume) {
  Value out = claim.root();
  Value& notes = out.member("metadata").member("annotations");
  if (out["spec"]["volumeName"].as_string().empty()) notes.set(kBoundByController, "yes");
  notes.set(kBindCompleted, "yes");
  out.member("spec").set("volumeName", volume);
  return out;
}

Value bound_status(const api::Object& claim, const api::Object& volume) {
  Value status = claim["status"];
  // During expansion, keep the old capacity until the node has resized the file system.
  const bool grows = status["phase"].as_string() == "Bound" && volume["spec"]["csi"].is_object();
  // After binding, the driver maintains this field.
  const Value& attributes = volume["spec"]["volumeAttributesClassName"];
  if (status["phase"].as_string() != "Bound" && attributes.is_string()) {
    status.set("currentVolumeAttributesClassName", attributes);
  }
  status.set("phase", "Bound");
  status.set("accessModes", volume["spec"]["accessModes"]);
  if (!grows) status.set("capacity", volume["spec"]["capacity"]);
  return status;
}

Result<Value> local_volume(const api::Object& claim, const api::Object& storage_class,
                           const api::Object& node) {
  // Behind a simulated node there is no directory, so that none has to be removed.
  const bool simulated = api::is_simulated(node.root());
  const std::string directory =
      simulated ? "/simulated" : node.annotations()[kLocalDirectory].as_string();
  if (directory.empty()) {
    return Error{Code::unavailable,
                 "node " + node.name() + " has no directory for local-path volumes"};
  }
  if (claim["spec"]["volumeMode"].as_string_or("Filesystem") != "Filesystem") {
    return Error{Code::invalid,
                 "local-path volumes are directories: volumeMode must be Filesystem"};
  }
  const std::string name = "pvc-" + claim.uid();
  Value metadata = Value::object({{"name", name}});
  metadata.set("labels", Value::object({{kLocalNode, node.name()}}));
  metadata.set("annotations", Value::object({{kProvisionedBy, kLocalPath}}));
  if (const Value* source = claim.annotations().find(api::local_path::kRestoreFrom)) {
    metadata.member("annotations").set(api::local_path::kRestoreFrom, *source);
  }
  for (const auto owner : api::metav1::ObjectMeta(claim.metadata()).owner_references()) {
    if (owner.kind() == "Pod") metadata.member("annotations").set(api::local_path::kEphemeral, "");
  }
  if (!simulated) {
    metadata.set("finalizers", Value::array({kLocalFinalizer}));
    metadata.member("annotations").set(api::local_path::kDirectory, api::local_path::kUnused);
  }
  Value spec = Value::object();
  spec.set("capacity",
           Value::object({{"storage", claim["spec"]["resources"]["requests"]["storage"]}}));
  spec.set("accessModes", claim["spec"]["accessModes"]);
  spec.set("storageClassName", storage_class.name());
  spec.set("persistentVolumeReclaimPolicy", storage_class["reclaimPolicy"].as_string_or("Delete"));
  spec.set("volumeMode", "Filesystem");
  spec.set("local", Value::object({{"path", directory + "/" + name}}));
  Value here = Value::object({{"key", "kubernetes.io/hostname"}, {"operator", "In"}});
  const std::string& host = node.labels()["kubernetes.io/hostname"].as_string();
  here.set("values", Value::array({host.empty() ? node.name() : host}));
  Value term = Value::object();
  term.set("matchExpressions", Value::array({std::move(here)}));
  spec.member("nodeAffinity")
      .member("required")
      .set("nodeSelectorTerms", Value::array({std::move(term)}));
  Value doc = Value::object({{"apiVersion", "v1"}, {"kind", "PersistentVolume"}});
  doc.set("metadata", std::move(metadata));
  doc.set("spec", std::move(spec));
  return bound_volume(*api::Object::make(std::move(doc)), claim);
}

}  // namespace skiff::controllers
