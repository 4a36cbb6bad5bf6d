// Computes a pod's total resource requests and limits.
#include "skiff/api/pod_resources.hpp"

#include "skiff/api/helpers/by_name.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/views/core.hpp"

namespace skiff::api {
namespace {

// Sums the requests or the limits of a pod's containers.
class ContainerSum {
 public:
  enum class List : std::uint8_t { requests, limits };
  ContainerSum(List list, corev1::PodStatus status, const ResourceOptions& options)
      : list_(list),
        status_(status),
        options_(options),
        infeasible_(
            corev1::PodCondition(find_condition(status.json(), "PodResizePending")).reason() ==
            "Infeasible") {}

  ResourceList total(corev1::PodSpec spec) const {
    ResourceList total;
    const ByName statuses(status_.container_statuses());
    const ByName init_statuses(status_.init_container_statuses());
    for (const auto container : spec.containers()) {
      add(total, with_defaults(effective(container, statuses)));
    }
    // Each init container runs beside the sidecars that were started before it.
    ResourceList sidecars;
    ResourceList peak;
    for (const auto container : spec.init_containers()) {
      if (is_sidecar(container.json())) {
        const ResourceList own = with_defaults(effective(container, init_statuses));
        add(total, own);
        add(sidecars, own);
      } else {
        ResourceList own = with_defaults(read(container.resources()));
        // For the resources that only the sidecars name, the total is at least as large.
        for (auto& [name, amount] : own) {
          if (const auto held = sidecars.find(name); held != sidecars.end()) amount += held->second;
        }
        merge_max(peak, own);
      }
    }
    merge_max(total, peak);
    return total;
  }

  // Pod-level resources take precedence over the sum of the containers.
  ResourceList pod_total(corev1::PodSpec spec) const {
    ResourceList out = total(spec);
    if (!spec.has_resources()) return out;
    const ResourceList actual = options_.use_status ? read(status_.resources()) : ResourceList();
    for (const auto& [name, desired] : read(spec.resources())) {
      if (name != "cpu" && name != "memory" && !name.starts_with("hugepages-")) continue;
      const auto held = actual.find(name);
      const bool keeps = held != actual.end() && (infeasible_ || desired < held->second);
      out[name] = keeps ? held->second : desired;
    }
    return out;
  }

 private:
  ResourceList read(corev1::ResourceRequirements resources) const {
    return amounts_of((list_ == List::requests ? resources.requests() : resources.limits()).json());
  }

  ResourceList with_defaults(ResourceList amounts) const {
    amounts.insert(options_.container_defaults.begin(), options_.container_defaults.end());
    return amounts;
  }

  // During a resize, the greater of the actual and the desired amount. A resize that the kubelet
  // found infeasible will never happen.
  ResourceList effective(corev1::Container container,
                         const ByName<corev1::ContainerStatus>& statuses) const {
    ResourceList desired = read(container.resources());
    if (!options_.use_status) return desired;
    const corev1::ContainerStatus status = statuses[container.name()];
    if (!status.has_resources()) return desired;
    ResourceList actual = read(status.resources());
    if (list_ == List::requests) merge_max(actual, amounts_of(status.allocated_resources().json()));
    if (!infeasible_) merge_max(actual, desired);
    return actual;
  }

  List list_;
  corev1::PodStatus status_;
  const ResourceOptions& options_;
  bool infeasible_;
};

}  // namespace

std::optional<Quantity> read_quantity(const Value& value) {
  if (value.is_null()) return std::nullopt;
  const auto parsed =
      value.is_string() ? Quantity::parse(value.as_string()) : Quantity::parse(to_json(value));
  if (!parsed) return std::nullopt;
  return *parsed;
}

Value to_value(const ResourceList& amounts) {
  Value out = Value::object();
  for (const auto& [name, quantity] : amounts) out.set(name, quantity.to_string());
  return out;
}

ResourceList amounts_of(const Value& list) {
  ResourceList out;
  for (const Member& m : list.members()) {
    if (const auto q = read_quantity(m.value)) out.emplace(m.name, *q);
  }
  return out;
}

void add(ResourceList& to, const ResourceList& more) {
  for (const auto& [name, quantity] : more) {
    const auto [at, inserted] = to.emplace(name, quantity);
    if (!inserted) at->second += quantity;
  }
}

void merge_max(ResourceList& to, const ResourceList& other) {
  for (const auto& [name, quantity] : other) {
    const auto [at, inserted] = to.emplace(name, quantity);
    if (!inserted && at->second < quantity) at->second = quantity;
  }
}

ResourceList pod_requests(const Value& pod, const ResourceOptions& options) {
  const corev1::Pod view(pod);
  ResourceList total =
      ContainerSum(ContainerSum::List::requests, view.status(), options).pod_total(view.spec());
  add(total, amounts_of(view.spec().overhead().json()));
  return total;
}

ResourceList pod_limits(const Value& pod, const ResourceOptions& options) {
  const corev1::Pod view(pod);
  ResourceList total =
      ContainerSum(ContainerSum::List::limits, view.status(), options).pod_total(view.spec());
  // Overhead is added only to resources that have a limit.
  for (const auto& [name, quantity] : amounts_of(view.spec().overhead().json())) {
    const auto at = total.find(name);
    if (at != total.end() && !at->second.zero()) at->second += quantity;
  }
  return total;
}

ResourceList container_requests(const Value& spec) {
  const Value no_status;
  return ContainerSum(ContainerSum::List::requests, corev1::PodStatus(no_status), {})
      .total(corev1::PodSpec(spec));
}

}  // namespace skiff::api
