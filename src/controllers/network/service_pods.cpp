#include "network/service_pods.hpp"

#include "network/endpoint_plan.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kByLabel = "label";

std::vector<std::string> label_keys(const std::string& ns, const Value& labels) {
  std::vector<std::string> out;
  for (const auto& [name, value] : labels.members()) {
    out.push_back(ns + " " + std::string(name) + "=" + value.as_string());
  }
  return out;
}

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
  pods_->add_index(kByLabel,
                   [](const api::Object& pod) { return label_keys(pod.ns(), pod.labels()); });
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
  if (changed_) changed_(key);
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
  // Cap the delay, because traffic may reach a dead pod until it ends.
  constexpr Duration kMax = 1s;
  std::map<const api::Object*, bool> matches;  // a Service is found by each of its labels
  for (const std::string& label : label_keys(pod.ns(), pod.labels())) {
    const Duration wait = std::min(kMax, batch_period(pods_->count_by_index(kByLabel, label)));
    for (const ObjectPtr& service : services_->by_index(kByLabel, label)) {
      const auto [known, first] = matches.try_emplace(service.get());
      if (first) {
        const auto selector = selectors_.find(service->key());
        known->second = selector != selectors_.end() && selector->second.matches(pod.labels());
      }
      if (!known->second) continue;
      if (changed_) changed_(service->key());
      queue_->add_after(service->key(), wait);
    }
  }
}

std::vector<ObjectPtr> ServicePods::of(const api::Object& service) const {
  const auto selector = selectors_.find(service.key());
  const std::vector<std::string> labels = label_keys(service.ns(), service["spec"]["selector"]);
  if (selector == selectors_.end() || labels.empty()) return {};
  const auto rarest = std::ranges::min_element(labels, {}, [this](const std::string& label) {
    return pods_->count_by_index(kByLabel, label);
  });
  std::vector<ObjectPtr> out;
  for (ObjectPtr& pod : pods_->by_index(kByLabel, *rarest)) {
    if (selector->second.matches(pod->labels())) out.push_back(std::move(pod));
  }
  return out;
}

}  // namespace skiff::controllers
