// Computes a pod's total resource requests and limits.
#include "skiff/api/pod_resources.hpp"

namespace skiff::api {
namespace {

const Value& named(const Value& list, const Value& name) {
  static const Value none;
  for (const Value& item : list.items()) {
    if (item["name"] == name) return item;
  }
  return none;
}

// The node has said that a resize will never fit there: what runs counts, not what was asked for.
bool resize_is_infeasible(const Value& pod) {
  for (const Value& c : pod["status"]["conditions"].items()) {
    if (c["type"].as_string() == "PodResizePending") return c["reason"].as_string() == "Infeasible";
  }
  return false;
}

// "requests" or "limits" of everything in a pod.
class Sum {
 public:
  Sum(const Value& pod, std::string_view which)
      : pod_(pod), which_(which), infeasible_(resize_is_infeasible(pod)) {}

  Amounts total() const {
    Amounts total;
    for (const Value& c : pod_["spec"]["containers"].items()) {
      add(total, effective(c, "containerStatuses"));
    }
    // Each init container runs beside the sidecars that were started before it.
    Amounts sidecars;
    Amounts peak;
    for (const Value& c : pod_["spec"]["initContainers"].items()) {
      if (c["restartPolicy"].as_string() == "Always") {
        const Amounts own = effective(c, "initContainerStatuses");
        add(total, own);
        add(sidecars, own);
        raise(peak, sidecars);
      } else {
        Amounts own = amounts_of(c["resources"][which_]);
        add(own, sidecars);
        raise(peak, own);
      }
    }
    raise(total, peak);
    return total;
  }

 private:
  // While a container is being resized, the greater of what it has and what it shall have.
  Amounts effective(const Value& container, std::string_view statuses) const {
    Amounts wanted = amounts_of(container["resources"][which_]);
    const Value& status = named(pod_["status"][statuses], container["name"]);
    if (status["resources"].is_null()) return wanted;
    Amounts has = amounts_of(status["resources"][which_]);
    if (which_ == "requests") raise(has, amounts_of(status["allocatedResources"]));
    if (!infeasible_) raise(has, wanted);
    return has;
  }

  const Value& pod_;
  std::string_view which_;
  bool infeasible_;
};

// Amounts given for the pod as a whole go before the sum of its containers.
void apply_pod_level(Amounts& total, const Value& given) {
  for (const auto& [name, quantity] : amounts_of(given)) {
    if (name == "cpu" || name == "memory" || name.starts_with("hugepages-")) total[name] = quantity;
  }
}

}  // namespace

Amounts amounts_of(const Value& list) {
  Amounts out;
  for (const Member& m : list.members()) {
    const auto q = Quantity::parse(m.value.is_string() ? m.value.as_string() : to_json(m.value));
    if (q) out.emplace(m.name, *q);
  }
  return out;
}

void add(Amounts& to, const Amounts& more) {
  for (const auto& [name, quantity] : more) {
    const auto [at, fresh] = to.emplace(name, quantity);
    if (!fresh) at->second += quantity;
  }
}

void raise(Amounts& to, const Amounts& other) {
  for (const auto& [name, quantity] : other) {
    const auto [at, fresh] = to.emplace(name, quantity);
    if (!fresh && at->second < quantity) at->second = quantity;
  }
}

Amounts pod_requests(const Value& pod) {
  Amounts total = Sum(pod, "requests").total();
  apply_pod_level(total, pod["spec"]["resources"]["requests"]);
  add(total, amounts_of(pod["spec"]["overhead"]));
  return total;
}

Amounts pod_limits(const Value& pod) {
  Amounts total = Sum(pod, "limits").total();
  apply_pod_level(total, pod["spec"]["resources"]["limits"]);
  // What is not limited does not become so by its overhead.
  for (const auto& [name, quantity] : amounts_of(pod["spec"]["overhead"])) {
    const auto at = total.find(name);
    if (at != total.end() && !at->second.zero()) at->second += quantity;
  }
  return total;
}

Amounts container_requests(const Value& spec) {
  Value alone = Value::object(
      {{"containers", spec["containers"]}, {"initContainers", spec["initContainers"]}});
  return pod_requests(Value::object({{"spec", std::move(alone)}}));
}

}  // namespace skiff::api
