#include "network/service_pods.hpp"

#include <map>

#include "pod_index.hpp"

namespace skiff::controllers {
namespace {

// Compares the pod fields that affect endpoints, except labels.
bool endpoints_unchanged(corev1::Pod a, corev1::Pod b) {
  return a.status().pod_ips() == b.status().pod_ips() &&
         a.status().pod_ip() == b.status().pod_ip() && api::is_ready(a) == api::is_ready(b) &&
         api::is_pod_terminal(a) == api::is_pod_terminal(b) && a.deleting() == b.deleting() &&
         a.spec().node_name() == b.spec().node_name();
}

}  // namespace

ServicePods::ServicePods(LoopController& loop, int spacing, Changed changed)
    : services_(loop.reconciles<corev1::Service>()),
      pods_(loop.resource<corev1::Pod>()),
      loop_(loop),
      spacing_(spacing),
      changed_(std::move(changed)) {
  index_by_label(pods_);
  services_.add_index(kByLabel, [](corev1::Service service) {
    return label_keys(service.ns(), service.spec().selector());
  });
  loop.on_change(services_, [this](const auto& previous, const auto& current) {
    if (!current) due_.erase(previous->key());
    changed_((current ? current : previous)->key(), api::absent<corev1::Pod>());
  });
  loop.on_change(pods_, [this](const auto& previous, const auto& current) {
    pod_changed(*previous, *current);
  });
}

void ServicePods::pod_changed(corev1::Pod previous, corev1::Pod current) {
  const bool updated = previous.is_set() && current.is_set();
  const bool relabeled = updated && previous.labels() != current.labels();
  if (updated && !relabeled && endpoints_unchanged(previous, current)) return;
  enqueue_services_of(current.is_set() ? current : previous);
  if (relabeled) enqueue_services_of(previous);
}

void ServicePods::enqueue_services_of(corev1::Pod pod) {
  for (const NamespacedName& service : services_of(pod)) {
    changed_(service, pod);
    enqueue(service);
  }
}

// Each write of a slice or an Endpoints object costs as much as hundreds of changes, here and in
// every Service proxy.
void ServicePods::enqueue(const NamespacedName& service) {
  // Cap the delay, because traffic may reach a dead pod until it ends.
  constexpr Duration kMax = 1s;
  const TimePoint now = loop_.context().env.clock->now();
  const auto last = due_.find(service);
  if (last != due_.end() && last->second > now) return loop_.enqueue(service, last->second - now);
  std::optional<std::size_t> pods;
  const auto object = services_.get(service);
  constexpr std::size_t kMaxLabels = 64;  // estimating the pods must not cost more than it saves
  if (object->spec().selector().size() > kMaxLabels) return loop_.enqueue(service, kMax);
  for (const std::string& label : label_keys(service.ns, object->spec().selector())) {
    pods = std::min(pods.value_or(SIZE_MAX), pods_.count_by_index(kByLabel, label));
  }
  const Duration period = std::min(kMax, batch_period(pods.value_or(0)));
  if (period == Duration::zero()) return loop_.enqueue(service);
  TimePoint due = now + period;
  if (last != due_.end()) due = std::max(due, last->second + std::min(kMax, spacing_ * period));
  due_.insert_or_assign(service, due);
  loop_.enqueue(service, due - now);
}

std::vector<NamespacedName> ServicePods::services_of(corev1::Pod pod) const {
  std::vector<NamespacedName> out;
  std::map<const api::Object*, std::size_t> matching;  // a Service is found by each of its labels
  for (const std::string& label : label_keys(pod.ns(), pod.labels())) {
    for (const auto& service : services_.by_index(kByLabel, label)) {
      if (++matching[service.object().get()] == service->spec().selector().size())
        out.push_back(service->key());
    }
  }
  return out;
}

std::vector<PodPtr> ServicePods::candidates(const NamespacedName& service) const {
  const Ptr<corev1::Service> object = services_.get(service);
  return pod_candidates(pods_, service.ns,
                        api::LabelSelector::from_map(object->spec().selector().json()));
}

}  // namespace skiff::controllers
