// Formats `describe` output as sections of aligned labels and values.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/batch.hpp"
#include "skiff/api/views/coordination.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/api/views/rbac.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::kubectl {

template <class T>
using Objects = std::vector<api::Ptr<T>>;
using Pods = Objects<api::corev1::Pod>;
using EndpointSlices = Objects<api::discoveryv1::EndpointSlice>;

// Aligns tab-terminated cells. A column's width is that of its widest cell among adjacent lines
// plus two spaces, so each section is aligned independently.
std::string align(std::string_view text);

class Description {
 public:
  // Adds a line, indented by `level` times two spaces. Tabs separate its cells.
  void line(int level, std::string_view text);
  void field(int level, std::string_view label, std::string_view value);
  void field_if_set(int level, std::string_view label, std::string_view value);
  // One value per line; "<none>" if there is none.
  void values(int level, std::string_view label, const std::vector<std::string>& all);
  // Nothing for an empty map.
  void quantities(int level, std::string_view label, api::MapView<api::Value> map);
  // One "key=value" per line, sorted; "<none>" for an empty map.
  void labels(int level, std::string_view label, api::MapView<std::string> map);
  void annotations(int level, std::string_view label, api::MapView<std::string> map);
  // Aligns the rows added so far independently of later ones.
  void end_section();
  std::string take();

 private:
  std::string aligned_;
  std::string pending_;
};

template <class T>
std::map<std::string, T> sorted_entries(api::MapView<T> map) {
  std::map<std::string, T> out;
  for (const auto [key, value] : map) out.emplace(key, value);
  return out;
}
// "a=1,b=2", sorted; "<none>" for none.
std::string joined_labels(api::MapView<std::string> map);
// A selector with its expressions: "app=web,tier in (a,b)".
std::string selector_text(api::metav1::LabelSelector selector);
// Formats an RFC 3339 time as "Thu, 24 Dec 2026 20:15:00 +0000", in the local time zone.
std::string long_time(const std::string& timestamp);
// A string as it is, and anything else as JSON.
std::string text_of(const api::Value& value);
// "5m", or for a repeated event "10s (x3 over 5m)".
std::string event_age(api::corev1::Event event, WallTime now);

// Sections that many kinds have: name and namespace, labels and annotations, and so on.
void describe_name(Description& out, api::ObjectView object);
void describe_labels_and_annotations(Description& out, api::ObjectView object);
void describe_controller(Description& out, api::ObjectView object);
void describe_conditions(Description& out, api::ObjectView object);
void describe_pod_phases(Description& out, const Pods& pods);
void describe_template(Description& out, api::corev1::PodTemplateSpec pod_template);

// Whole objects of one kind, without their events.
void describe_pod(Description& out, api::corev1::Pod pod, WallTime now);
void describe_deployment(Description& out, api::appsv1::Deployment deployment,
                         const Objects<api::appsv1::ReplicaSet>& replica_sets);
void describe_replica_set(Description& out, api::appsv1::ReplicaSet set, const Pods& pods);
void describe_service(Description& out, api::corev1::Service service, const EndpointSlices& slices);
// `services` and `slices` are all of the namespace.
void describe_ingress(Description& out, api::networkingv1::Ingress ingress,
                      const Objects<api::corev1::Service>& services, const EndpointSlices& slices);
void describe_job(Description& out, api::batchv1::Job job);
void describe_cron_job(Description& out, api::batchv1::CronJob cron);
void describe_daemon_set(Description& out, api::appsv1::DaemonSet set, const Pods& pods);
void describe_stateful_set(Description& out, api::appsv1::StatefulSet set, const Pods& pods);
void describe_namespace(Description& out, api::corev1::Namespace ns,
                        const Objects<api::corev1::ResourceQuota>& quotas,
                        const Objects<api::corev1::LimitRange>& limit_ranges);
void describe_quota(Description& out, api::corev1::ResourceQuota quota);
// `pods` are all pods of the namespace.
void describe_claim(Description& out, api::corev1::PersistentVolumeClaim claim, const Pods& pods);
void describe_storage_class(Description& out, api::storagev1::StorageClass storage);
void describe_service_account(Description& out, api::corev1::ServiceAccount account);
// These two also describe the cluster-scoped kinds.
void describe_role(Description& out, api::rbacv1::Role role);
void describe_role_binding(Description& out, api::rbacv1::RoleBinding binding);
void describe_config_map(Description& out, api::corev1::ConfigMap config_map);
void describe_secret(Description& out, api::corev1::Secret secret);
// `lease` is absent if the node has none.
void describe_node(Description& out, api::corev1::Node node, api::coordinationv1::Lease lease,
                   const Pods& pods, WallTime now);
// Any other kind: its fields as they are, under readable names.
void describe_any(Description& out, const api::Value& object);

}  // namespace skiff::kubectl
