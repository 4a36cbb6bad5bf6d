#include "network/service_pods.hpp"

#include "network/endpoint_plan.hpp"
#include "pod_index.hpp"

namespace skiff::controllers {
namespace {

// Compares the pod fields that affect endpoints, except labels.
bool endpoints_unchanged(const Value& a, const Value& b) {
  return a["status"]["podIPs"] == b["status"]["podIPs"] &&
         a["status"]["podIP"] == b["status"]["podIP"] && api::is_ready(a) == api::is_ready(b) &&
         api::is_pod_terminal(a) == api::is_pod_terminal(b) &&
         a["metadata"]["deletionTimestamp"].is_null() ==
             b["metadata"]["deletionTimestamp"].is_null() &&
         a["spec"]["nodeName"] == b["spec"]["nodeName"];
}

}  // namespace

ServicePods::ServicePods(Context context)
    : services_(&context.informers->get(resources::kServices)),
      pods_(&context.informers->get(resources::kPods)) {
  index_by_label(*pods_);
  services_->add_index(kByLabel, [](const api::Object& service) {
    return label_keys(service.ns(), service["spec"]["selector"]);
  });
}

void ServicePods::watch(WorkQueue& queue, Changed changed) {
  queue_ = &queue;
  changed_ = std::move(changed);
  services_->add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
    service_changed(previous, current);
  });
  pods_->add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
    pod_changed(previous, current);
  });
}

void ServicePods::service_changed(const ObjectPtr& previous, const ObjectPtr& current) {
  const NamespacedName key = (current ? current : previous)->key();
  const bool selects = current && !(*current)["spec"]["selector"].empty();
  if (selects) {
    selectors_.insert_or_assign(key, api::LabelSelector::from_map((*current)["spec"]["selector"]));
  } else {
    selectors_.erase(key);
  }
  changed_(key, nullptr);
  queue_->add(key);
}

void ServicePods::pod_changed(const ObjectPtr& previous, const ObjectPtr& current) {
  const bool moved = previous && current && !(previous->labels() == current->labels());
  if (previous && current && !moved && endpoints_unchanged(previous->root(), current->root()))
    return;
  enqueue_services_of(current ? *current : *previous);
  if (moved) enqueue_services_of(*previous);
}

void ServicePods::enqueue_services_of(const api::Object& pod) {
  for (const NamespacedName& service : services_of(pod)) {
    changed_(service, &pod);
    enqueue(service);
  }
}

// Each write of a slice or an Endpoints object costs as much as hundreds of changes, here and in
// every Service proxy.
void ServicePods::enqueue(const NamespacedName& service) const {
  // Cap the delay, because traffic may reach a dead pod until it ends.
  constexpr Duration kMax = 1s;
  std::optional<std::size_t> pods;
  if (const ObjectPtr object = services_->get(service)) {
    for (const std::string& label : label_keys(service.ns, (*object)["spec"]["selector"])) {
      pods = std::min(pods.value_or(SIZE_MAX), pods_->count_by_index(kByLabel, label));
    }
  }
  queue_->add_after(service, std::min(kMax, batch_period(pods.value_or(0))));
}

std::vector<NamespacedName> ServicePods::services_of(const api::Object& pod) const {
  std::vector<NamespacedName> out;
  std::set<const api::Object*> seen;  // a Service is found by each of its labels
  for (const std::string& label : label_keys(pod.ns(), pod.labels())) {
    for (const ObjectPtr& service : services_->by_index(kByLabel, label)) {
      if (!seen.insert(service.get()).second) continue;
      NamespacedName key = service->key();
      const api::LabelSelector* selector = selector_of(key);
      if (selector != nullptr && selector->matches(pod.labels())) out.push_back(std::move(key));
    }
  }
  return out;
}

std::vector<ObjectPtr> ServicePods::candidates(const NamespacedName& service) const {
  const api::LabelSelector* selector = selector_of(service);
  if (selector == nullptr) return {};
  return pod_candidates(*pods_, service.ns, *selector);
}

const api::LabelSelector* ServicePods::selector_of(const NamespacedName& service) const {
  const auto found = selectors_.find(service);
  return found != selectors_.end() ? &found->second : nullptr;
}

}  // namespace skiff::controllers
