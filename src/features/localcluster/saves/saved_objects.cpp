#include "saves/saved_objects.hpp"

#include <cctype>
#include <filesystem>
#include <set>

#include "cluster/registry_hosting.hpp"
#include "skiff/api/editors/apps.hpp"
#include "skiff/api/editors/batch.hpp"
#include "skiff/api/editors/coordination.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/storage.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/default_class.hpp"
#include "skiff/api/pod_security.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"

namespace skiff::localcluster {
namespace {

namespace corev1 = api::corev1;

// As it appears inside a JSON string.
std::string json_escaped(const std::string& text) {
  const std::string quoted = api::to_json(api::Value(text));
  return quoted.substr(1, quoted.size() - 2);
}

bool continues_file_name(char c) {
  return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '-' || c == '_' || c == '.';
}

// Both are absolute.
bool is_within(const std::string& path, const std::string& directory) {
  const auto normal = [](const std::string& p) {
    return std::filesystem::path(p + "/").lexically_normal().string();
  };
  return normal(path).starts_with(normal(directory));
}

bool mounts_writable(corev1::PodSpec pod, const std::string& volume) {
  for (const auto containers : {pod.init_containers(), pod.containers()}) {
    for (const auto container : containers) {
      for (const auto mount : container.volume_mounts()) {
        if (mount.name() == volume && !mount.read_only()) return true;
      }
    }
  }
  return false;
}

corev1::PodTemplateSpec pod_template_of(auto workload) { return workload.spec().template_(); }

corev1::PodTemplateSpec pod_template_of(api::batchv1::CronJob job) {
  return job.spec().job_template().spec().template_();
}

void remove_registry_hosting(backup::ClusterState& state) {
  backup::filter_objects(state, corev1::ConfigMap::kResource, [](const api::Value& object) {
    const corev1::ConfigMap map(object);
    if (map.key().ns != kHostingNamespace || map.name() != kHostingName) return true;
    const api::Value& managers = map.metadata().json()["managedFields"];
    return managers.size() != 1 ||
           managers[std::size_t{0}]["manager"] != api::Value(kHostingManager);
  });
}

void make_standard_default(backup::ClusterState& state) {
  using api::storagev1::StorageClass;
  constexpr std::string_view kDefault = api::kDefaultStorageClassAnnotations[0];
  std::map<std::string, std::string> marks;
  std::set<std::string> provisioners;
  backup::edit_objects<StorageClass>(state, [&](const api::Document<StorageClass>& one) {
    if (one->name() != "standard" && one->name() != "local-path") return;
    marks[one->name()] = one->annotations()[kDefault];
    provisioners.insert(one->provisioner());
  });
  const decltype(marks) of_skiff_up = {{"local-path", "true"}, {"standard", ""}};
  if (marks != of_skiff_up || provisioners.size() != 1) return;
  backup::edit_objects<StorageClass>(state, [&](api::Document<StorageClass>& one) {
    if (!marks.contains(one->name())) return;
    const char* mark = one->name() == "standard" ? "true" : "false";
    one.edit().metadata().annotations().set(kDefault, mark);
  });
}

}  // namespace

void relocate_objects(backup::ClusterState& state, const std::string& from, const std::string& to) {
  if (from == to) return;
  const std::string old_path = json_escaped(from);
  const std::string new_path = json_escaped(to);
  for (store::Record& record : state.records) {
    const std::string& value = record.item->value;
    std::string changed;
    std::size_t copied = 0;
    for (std::size_t at = value.find(old_path); at != std::string::npos;
         at = value.find(old_path, at + old_path.size())) {
      const std::size_t end = at + old_path.size();
      if (at == 0 || continues_file_name(value[at - 1]) || continues_file_name(value[end]))
        continue;
      changed.append(value, copied, at - copied).append(new_path);
      copied = end;
    }
    if (copied != 0) backup::set_value(record, changed.append(value, copied));
  }
}

void apply_conventions(backup::ClusterState& state, const ClusterConventions& conventions) {
  if (!conventions.context.empty()) remove_registry_hosting(state);
  if (conventions.standard_is_default) make_standard_default(state);
}

std::vector<std::string> missing_taints(backup::ClusterState& state, const std::string& node,
                                        std::vector<std::string> taints) {
  backup::edit_objects<corev1::Node>(state, [&](const api::Document<corev1::Node>& one) {
    if (one->name() != node) return;
    for (const auto taint : one->spec().taints()) {
      const std::string effect = ":" + taint.effect().str();
      std::erase(taints, taint.key() + "=" + taint.value() + effect);
      if (taint.value().empty()) std::erase(taints, taint.key() + effect);
    }
  });
  return taints;
}

PodNames mark_as_restarted(backup::ClusterState& state, const LocalClusterSettings& settings,
                           WallTime now) {
  std::set<std::string> nodes;
  backup::edit_objects<corev1::Node>(state, [&](api::Document<corev1::Node>& node) {
    if (settings.number_of_node(node->name()) == 0 || wellknown::is_virtual(node.json())) return;
    nodes.insert(node->name());
    // No other key may take the name of a Node whose kubelet has reported.
    node.edit().status().node_info().set_kubelet_version("");
  });
  PodNames ready;
  backup::edit_objects<corev1::Pod>(state, [&](api::Document<corev1::Pod>& pod) {
    if (!nodes.contains(pod->spec().node_name()) || !api::is_ready(*pod)) return;
    const bool is_stopped =
        std::ranges::count(settings.stopped_nodes, pod->spec().node_name()) != 0;
    if (!pod->deleting() && !is_stopped) ready[pod->uid()] = pod->key().to_string();
    const auto status = pod.edit().status();
    for (const char* type : {"Ready", "ContainersReady"}) {
      api::set_condition(status, {type, "False", "ContainersNotReady", ""}, now);
    }
    for (const auto container : status.container_statuses().items()) container.set_ready(false);
  });
  // Otherwise each operator would wait for the Lease of its previous process to expire.
  using api::coordinationv1::Lease;
  backup::edit_objects<Lease>(state, [](api::Document<Lease>& lease) {
    if (lease->key().ns == "kube-node-lease" || lease->spec().holder_identity().empty()) return;
    lease.edit().spec().set_holder_identity("");
  });
  return ready;
}

std::vector<std::string> host_folders_in_use(backup::ClusterState& state,
                                             const LocalClusterSettings& settings,
                                             const std::string& directory) {
  std::vector<std::string> shared;
  if (settings.share_home == HomeSharing::read_write && !settings.home.empty())
    shared.push_back(settings.home);
  std::vector<NodeMount> mounts = settings.mounts;
  for (const NodeSettings& node : settings.node_settings)
    mounts.insert(mounts.end(), node.mounts.begin(), node.mounts.end());
  for (const NodeMount& mount : mounts) {
    if (!mount.read_only) shared.push_back(mount.target);
  }
  std::vector<std::string> out;
  std::set<std::string> named;
  const auto add = [&](const std::string& path, const std::string& used_by) {
    const auto overlaps = [&](const std::string& folder) {
      return is_within(path, folder) || is_within(folder, path);
    };
    if (path.empty() || is_within(path, directory)) return;
    // Volumes in a directory that a server flag names are below kHostRoot.
    if (!is_within(path, kHostRoot) && std::ranges::none_of(shared, overlaps)) return;
    if (named.insert(path).second) out.push_back(path + " (" + used_by + ")");
  };
  const auto add_pod = [&](corev1::PodSpec pod, const std::string& used_by) {
    for (const auto volume : pod.volumes()) {
      if (mounts_writable(pod, volume.name())) add(volume.host_path().path(), used_by);
    }
  };
  backup::edit_objects<corev1::Pod>(state, [&](const api::Document<corev1::Pod>& pod) {
    add_pod(pod->spec(), "pod " + pod->key().to_string());
  });
  // A workload may have no pod at the moment of the save.
  const auto add_workload = [&]<class T>(const api::Document<T>& workload) {
    add_pod(pod_template_of(*workload).spec(),
            std::string(T::kResource.kind) + " " + workload->key().to_string());
  };
  backup::edit_objects<api::appsv1::Deployment>(state, add_workload);
  backup::edit_objects<api::appsv1::ReplicaSet>(state, [&](const auto& set) {
    // The others are revisions of a Deployment.
    if (set->metadata().owner_references()[0].kind() != "Deployment") add_workload(set);
  });
  backup::edit_objects<corev1::ReplicationController>(state, add_workload);
  backup::edit_objects<api::appsv1::StatefulSet>(state, add_workload);
  backup::edit_objects<api::appsv1::DaemonSet>(state, add_workload);
  backup::edit_objects<api::batchv1::Job>(state, add_workload);
  backup::edit_objects<api::batchv1::CronJob>(state, add_workload);
  using corev1::PersistentVolume;
  backup::edit_objects<PersistentVolume>(state, [&](const api::Document<PersistentVolume>& volume) {
    add(volume->spec().host_path().path(), "PersistentVolume " + volume->name());
    add(volume->spec().local().path(), "PersistentVolume " + volume->name());
  });
  return out;
}

std::vector<std::string> volumes_outside(backup::ClusterState& state,
                                         const std::string& directory) {
  using corev1::PersistentVolume;
  std::vector<std::string> out;
  backup::edit_objects<PersistentVolume>(state, [&](const api::Document<PersistentVolume>& volume) {
    const auto spec = volume->spec();
    const std::string path = spec.has_local() ? spec.local().path() : spec.host_path().path();
    if (!volume->labels().contains(wellknown::local_path::kNode) || is_within(path, directory))
      return;
    out.push_back(
        fmt::format("{}/{} ({})", spec.claim_ref().namespace_(), spec.claim_ref().name(), path));
  });
  return out;
}

std::vector<std::string> privileged_pods(backup::ClusterState& state) {
  namespace security = api::pod_security;
  std::vector<std::string> out;
  backup::edit_objects<corev1::Pod>(state, [&](const api::Document<corev1::Pod>& pod) {
    if (pod->status().phase() == "Succeeded" || pod->status().phase() == "Failed") return;
    const auto found =
        security::violations({.level = security::Level::baseline}, pod->metadata(), pod->spec());
    if (!found.empty()) out.push_back(pod->key().to_string());
  });
  return out;
}

}  // namespace skiff::localcluster
