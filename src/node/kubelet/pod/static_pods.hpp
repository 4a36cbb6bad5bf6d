// Static pods: every manifest in a directory runs on this node, without scheduling and without the
// API server. Each has a mirror pod in the API (kubernetes.io/config.mirror), which only shows its
// status: it is recreated if deleted and removed with its file.
#pragma once

#include <map>
#include <string>

#include "pod/status_writer.hpp"
#include "pod/sync_trigger.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

// Returns the defaulted Pod for a manifest (YAML or JSON) on the node `node`. Fails unless the
// manifest is a valid Pod that references no API objects.
Result<api::Document<corev1::Pod>> static_pod(std::string_view text, const std::string& node);

// Returns true if `pod`, which comes from the API, is the mirror of a static pod.
bool is_mirror_pod(corev1::Pod pod);

class StaticPods {
 public:
  // Either pod may be null.
  using Handler = std::function<void(const PodPtr& previous, const PodPtr& current)>;

  // `pods` has this node's pods. All references must outlive this object.
  StaticPods(Env env, client::Client& client, client::TypedInformer<corev1::Pod>& pods,
             StatusWriter& statuses, const Options& options);

  // Reads the manifests. Call once, before start().
  Task<void> load();
  // Passes the loaded pods and all later changes to `handler`, and maintains the mirror pods. A pod
  // whose manifest changed or is gone gets a deletionTimestamp and stays until finished().
  void start(TaskGroup& group, Handler handler);
  // Reports that nothing is left of the pod with this UID. Other UIDs are ignored.
  void finished(const std::string& uid);

  std::vector<PodPtr> all() const;
  PodPtr find(const api::NamespacedName& key) const;  // null when absent

 private:
  using Manifests = std::map<api::NamespacedName, api::Document<corev1::Pod>>;
  struct Entry {
    PodPtr pod;
    std::optional<StatusPatch> status;  // as the worker last reported it
  };
  struct ManifestFile {
    api::NamespacedName pod;  // a key of manifests_
    TimePoint invalid_since = TimePoint::max();
  };

  bool is_test_mirror(corev1::Pod pod) const;
  Task<void> read_manifests();
  Task<void> watch_manifests();
  Task<void> run_pods();
  void sync_pods();
  void replace(Entry& entry, api::Document<corev1::Pod> pod);
  Task<void> run_mirrors();
  Task<Result<void>> delete_stale_mirrors();
  Task<Result<void>> sync_mirror(api::NamespacedName key);

  Env env_;
  client::Client& client_;
  client::TypedInformer<corev1::Pod>& pods_;
  StatusWriter& statuses_;
  const Options& options_;
  Handler handler_;
  Manifests manifests_;
  std::map<std::string, ManifestFile> files_;  // by path
  std::map<api::NamespacedName, Entry> entries_;
  SyncTrigger pods_changed_{env_}, mirrors_changed_{env_};
};

}  // namespace skiff::kubelet
