#include "plugins/storage.hpp"

#include <algorithm>

#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/api/volume_match.hpp"

namespace skiff::scheduler {
namespace {

using api::ObjectPtr;
using api::Value;
namespace resources = client::resources;

const client::Ref kClasses{"storage.k8s.io", "v1", "storageclasses"};
const client::Ref kCsiNodes{"storage.k8s.io", "v1", "csinodes"};
const client::Ref kDrivers{"storage.k8s.io", "v1", "csidrivers"};
const client::Ref kCapacities{"storage.k8s.io", "v1", "csistoragecapacities"};
constexpr const char* kSelectedNode = "volume.kubernetes.io/selected-node";
constexpr const char* kByClass = "scheduler: free volumes of a class";
constexpr const char* kCapacityByClass = "scheduler: room for a class";

// allowedTopologies of a storage class: one term has to hold, and all labels of it.
bool is_allowed(const Value& terms, const NodeInfo& node) {
  if (terms.empty()) return true;
  return std::ranges::any_of(terms.items(), [&](const Value& term) {
    return std::ranges::all_of(term["matchLabelExpressions"].items(), [&](const Value& wanted) {
      const std::string* label = node.label(wanted["key"].as_string());
      return label && std::ranges::any_of(wanted["values"].items(),
                                          [&](const Value& v) { return v.as_string() == *label; });
    });
  });
}

}  // namespace

bool volume_fits(const api::Object& volume, const NodeInfo& node) {
  return api::volume_allows_node(volume.root(), node.labels, node.name);
}

client::Write selected_node_patch(const api::Object& claim, const std::string& node) {
  client::Write w;
  w.type = client::Write::Type::patch;
  w.ref = resources::kPersistentVolumeClaims.at(claim.key());
  w.object = Value::object();
  w.object.member("metadata").set("uid", claim.uid());
  w.object.member("metadata").member("annotations").set(kSelectedNode, node);
  return w;
}

Storage::Storage(client::InformerFactory& informers,
                 std::function<void(const std::string&, const std::string&)> changed)
    : claims_(informers.get(resources::kPersistentVolumeClaims)),
      volumes_(informers.get(resources::kPersistentVolumes)),
      classes_(informers.get(kClasses)),
      nodes_(informers.get(kCsiNodes)),
      drivers_(informers.get(kDrivers)),
      capacities_(informers.get(kCapacities)) {
  capacities_.add_index(kCapacityByClass, [](const api::Object& c) {
    return std::vector<std::string>{c["storageClassName"].as_string()};
  });
  capacities_.add_handler([changed](const ObjectPtr&, const ObjectPtr& current) {
    if (current) changed("", "");
  });
  volumes_.add_index(kByClass, [](const api::Object& volume) {
    const bool free = volume["spec"]["claimRef"].is_null();
    return free ? std::vector<std::string>{volume["spec"]["storageClassName"].as_string()}
                : std::vector<std::string>();
  });
  claims_.add_handler([changed](const ObjectPtr& previous, const ObjectPtr& current) {
    const api::Object& claim = current ? *current : *previous;
    changed(claim.ns(), claim.name());
  });
  volumes_.add_handler([changed](const ObjectPtr& previous, const ObjectPtr& current) {
    if (!current) return;
    const Value& claim = (*current)["spec"]["claimRef"];
    // A PV can reach the cache after the PVC that is bound to it.
    if (!previous || (*previous)["spec"]["claimRef"] != claim) {
      changed(claim["namespace"].as_string(), claim["name"].as_string());
    }
  });
  for (client::Informer* settings : {&classes_, &nodes_, &drivers_}) {
    settings->add_handler([changed](const ObjectPtr&, const ObjectPtr&) { changed("", ""); });
  }
}

StorageDemand Storage::demand_of(const PodInfo& pod) const {
  StorageDemand out;
  for (const std::string& name : pod.pvc_names) {
    const ObjectPtr claim = claims_.get(pod.key.ns, name);
    if (!claim) {
      out.missing = "persistentvolumeclaim \"" + name + "\" not found";
    } else if (claim->deleting()) {
      out.missing = "persistentvolumeclaim \"" + name + "\" is being deleted";
    } else if ((*claim)["status"]["phase"].as_string() == "Lost") {
      out.missing = "persistentvolumeclaim \"" + name +
                    "\" bound to non-existent persistentvolume \"" +
                    (*claim)["spec"]["volumeName"].as_string() + "\"";
    }
    if (!out.missing.empty()) return out;
    const std::string& volume_name = (*claim)["spec"]["volumeName"].as_string();
    const ObjectPtr volume = volume_name.empty() ? nullptr : volumes_.get("", volume_name);
    if (volume && (*claim)["status"]["phase"].as_string() == "Bound") {
      out.volumes.push_back(volume);
      continue;
    }
    const ObjectPtr storage_class =
        classes_.get("", (*claim)["spec"]["storageClassName"].as_string());
    const bool waits = storage_class &&
                       (*storage_class)["volumeBindingMode"].as_string() == "WaitForFirstConsumer";
    const std::string& node = claim->annotations()[kSelectedNode].as_string();
    if (!waits || !volume_name.empty()) {
      out.missing = "pod has unbound immediate PersistentVolumeClaims";
      return out;
    }
    if (node.empty()) {
      out.unbound_claims.push_back(claim);
    } else {
      out.selected_nodes.push_back(node);
    }
  }
  return out;
}

std::string_view Storage::conflict_reason(const api::Object& claim, const NodeInfo& node) const {
  constexpr std::string_view kNothing = "node(s) didn't find available persistent volumes to bind";
  const std::string name = api::storage_class_of(claim.root());
  for (const ObjectPtr& volume : volumes_.by_index(kByClass, name)) {
    if (api::volume_matches_claim(volume->root(), claim.root()) && volume_fits(*volume, node))
      return "";
  }
  const ObjectPtr storage_class = classes_.get("", name);
  if (!storage_class) return kNothing;
  const bool makes = (*storage_class)["provisioner"].as_string() != "kubernetes.io/no-provisioner";
  if (!makes || !is_allowed((*storage_class)["allowedTopologies"], node)) return kNothing;
  return has_capacity(claim, *storage_class, node) ? ""
                                                   : "node(s) did not have enough free storage";
}

// Only drivers that opt in report their capacity ("Storage Capacity").
bool Storage::has_capacity(const api::Object& claim, const api::Object& storage_class,
                           const NodeInfo& node) const {
  const ObjectPtr driver = drivers_.get("", storage_class["provisioner"].as_string());
  if (!driver || !(*driver)["spec"]["storageCapacity"].as_bool()) return true;
  const api::Quantity size = api::storage_size(claim["spec"]["resources"]["requests"]);
  const auto all = capacities_.by_index(kCapacityByClass, storage_class.name());
  return std::ranges::any_of(all, [&](const ObjectPtr& c) {
    const Value& limit = (*c)["maximumVolumeSize"];
    const auto capacity_left =
        api::Quantity::parse((limit.is_null() ? (*c)["capacity"] : limit).as_string());
    const auto counts = api::LabelSelector::from((*c)["nodeTopology"]);
    return capacity_left && *capacity_left >= size && counts && counts->matches(node.labels);
  });
}

bool Storage::is_read_write_once_pod(const std::string& ns, const std::string& name) const {
  const ObjectPtr claim = claims_.get(ns, name);
  return claim && std::ranges::any_of((*claim)["spec"]["accessModes"].items(), [](const Value& m) {
           return m.as_string() == "ReadWriteOncePod";
         });
}

void Storage::add_csi_volumes(const PodInfo& pod, std::set<CsiVolume>& out) const {
  for (const std::string& name : pod.pvc_names) {
    const ObjectPtr claim = claims_.get(pod.key.ns, name);
    if (!claim) continue;
    const std::string& volume_name = (*claim)["spec"]["volumeName"].as_string();
    if (const ObjectPtr volume = volume_name.empty() ? nullptr : volumes_.get("", volume_name)) {
      const Value& csi = (*volume)["spec"]["csi"];
      if (csi.is_object()) out.insert({csi["driver"].as_string(), csi["volumeHandle"].as_string()});
      continue;
    }
    // An unprovisioned volume counts against its provisioner's limit.
    const ObjectPtr made_by = classes_.get("", (*claim)["spec"]["storageClassName"].as_string());
    if (made_by) out.insert({(*made_by)["provisioner"].as_string(), claim->key().to_string()});
  }
}

std::vector<std::pair<std::string, std::int64_t>> Storage::volume_limits(
    const std::string& node) const {
  std::vector<std::pair<std::string, std::int64_t>> out;
  const ObjectPtr csi_node = nodes_.get("", node);
  if (!csi_node) return out;
  for (const Value& driver : (*csi_node)["spec"]["drivers"].items()) {
    const Value& count = driver["allocatable"]["count"];
    if (count.is_int()) out.emplace_back(driver["name"].as_string(), count.as_int());
  }
  return out;
}

}  // namespace skiff::scheduler
