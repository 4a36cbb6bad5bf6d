#include "dra/device_taint_eviction.hpp"

#include <algorithm>

#include "controller.hpp"
#include "node/node_plan.hpp"
#include "skiff/api/helpers/scheduling.hpp"

namespace skiff::controllers {
namespace {

const Ref kSlices{"resource.k8s.io", "v1", "resourceslices"};
constexpr const char* kByPool = "driver and pool";
constexpr const char* kNoExecute = "NoExecute";

std::string pool_key(const std::string& driver, const std::string& pool) {
  return driver + " " + pool;
}

std::vector<std::string> pools_of(const api::Object& claim) {
  std::set<std::string> out;
  for (const Value& result : claim["status"]["allocation"]["devices"]["results"].items()) {
    out.insert(pool_key(result["driver"].as_string(), result["pool"].as_string()));
  }
  return {out.begin(), out.end()};
}

Value executing(const api::Object* slice) {
  Value out = Value::object();
  if (slice == nullptr) return out;
  for (const Value& device : (*slice)["spec"]["devices"].items()) {
    for (const Value& taint : device["taints"].items()) {
      if (taint["effect"].as_string() != kNoExecute) continue;
      out.member(device["name"].as_string()).push_back(taint);
    }
  }
  return out;
}

}  // namespace

std::optional<WallTime> claim_eviction(const api::Object& claim, const DeviceTaints& taints_of) {
  std::optional<WallTime> first;
  for (const Value& result : claim["status"]["allocation"]["devices"]["results"].items()) {
    for (const Value& taint : taints_of(result["driver"].as_string(), result["pool"].as_string(),
                                        result["device"].as_string())) {
      if (taint["effect"].as_string() != kNoExecute) continue;
      std::optional<std::int64_t> seconds;  // the shortest toleration applies
      bool always = false;
      for (const Value& toleration : result["tolerations"].items()) {
        const bool meant =
            toleration["effect"].as_string() == kNoExecute && api::tolerates(toleration, taint);
        if (!meant) continue;
        const Value& limit = toleration["tolerationSeconds"];
        always = always || !limit.is_int();
        const std::int64_t timeout = std::max<std::int64_t>(limit.as_int(), 0);
        seconds = std::min(seconds.value_or(timeout), timeout);
      }
      if (always) continue;
      const WallTime when =
          time_of(taint["timeAdded"]).value_or(WallTime{}) + clamped_seconds(seconds.value_or(0));
      first = std::min(first.value_or(when), when);
    }
  }
  return first;
}

namespace {

class DeviceTaintEviction final : public LoopController {
 public:
  explicit DeviceTaintEviction(Context context)
      : LoopController(context),
        pods_(informer(resources::kPods)),
        claims_(informer(kResourceClaims)),
        slices_(informer(kSlices)) {
    claims_.add_index(kByPool, pools_of);
    slices_.add_index(kByPool, [](const api::Object& slice) {
      const Value& spec = slice["spec"];
      return std::vector<std::string>{
          pool_key(spec["driver"].as_string(), spec["pool"]["name"].as_string())};
    });
  }

  std::string_view name() const override { return "device-taint-eviction"; }

  void watch(WorkQueue& queue) override {
    slices_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (executing(previous.get()) == executing(current.get())) return;
      const Value& spec = (current ? *current : *previous)["spec"];
      const std::string key =
          pool_key(spec["driver"].as_string(), spec["pool"]["name"].as_string());
      for (const ObjectPtr& claim : claims_.by_index(kByPool, key)) add_pods(queue, *claim);
    });
    claims_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (previous) add_pods(queue, *previous);
      if (current && eviction_of(*current)) add_pods(queue, *current);
    });
    // It may have been reserved for before it was seen.
    pods_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const bool bound = current && !(*current)["spec"]["resourceClaims"].empty() &&
                         !(*current)["spec"]["nodeName"].as_string().empty();
      const bool was = previous && !(*previous)["spec"]["nodeName"].as_string().empty();
      if (bound && !was) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void add_pods(WorkQueue& queue, const api::Object& claim) const {
    for (const Value& consumer : claim["status"]["reservedFor"].items()) {
      if (consumer["resource"].as_string() != "pods") continue;
      queue.add({claim.ns(), consumer["name"].as_string()});
    }
  }

  // Returns a device's taints from the latest generation of its pool.
  std::vector<Value> taints_of(const std::string& driver, const std::string& pool,
                               const std::string& name) const {
    const auto slices = slices_.by_index(kByPool, pool_key(driver, pool));
    std::int64_t newest = 0;
    for (const ObjectPtr& slice : slices) {
      newest = std::max(newest, (*slice)["spec"]["pool"]["generation"].as_int());
    }
    for (const ObjectPtr& slice : slices) {
      if ((*slice)["spec"]["pool"]["generation"].as_int() != newest) continue;
      for (const Value& device : (*slice)["spec"]["devices"].items()) {
        if (device["name"].as_string() != name) continue;
        const auto taints = device["taints"].items();
        return {taints.begin(), taints.end()};
      }
    }
    return {};
  }

  std::optional<WallTime> eviction_of(const api::Object& claim) const {
    return claim_eviction(
        claim, [this](const std::string& driver, const std::string& pool,
                      const std::string& device) { return taints_of(driver, pool, device); });
  }

  // Returns the earliest eviction time of the pod's claims.
  std::optional<WallTime> eviction_of_pod(const api::Object& pod) const {
    std::optional<WallTime> first;
    if (pod["spec"]["nodeName"].as_string().empty()) return first;
    for (const Value& entry : pod["spec"]["resourceClaims"].items()) {
      const auto name = resource_claim_name(pod, entry);
      const ObjectPtr claim = name && !name->empty() ? claims_.get(pod.ns(), *name) : nullptr;
      if (!claim || !reserved_for(*claim, pod.uid())) continue;
      const auto when = eviction_of(*claim);
      if (when) first = std::min(first.value_or(*when), *when);
    }
    return first;
  }

  Informer& pods_;
  Informer& claims_;
  Informer& slices_;
  std::set<NamespacedName> waiting_;  // pods that will have to go
};

Task<Result<Outcome>> DeviceTaintEviction::reconcile(NamespacedName key) {
  Outcome outcome;
  const ObjectPtr pod = pods_.get(key);
  if (!pod || pod->deleting() || api::is_pod_terminal(pod->root())) {
    waiting_.erase(key);
    co_return outcome;
  }
  const auto when = eviction_of_pod(*pod);
  if (!when) {
    if (waiting_.erase(key) > 0) {
      event(*pod, "Normal", "DeviceTaintManagerEviction", "Cancelling deletion");
    }
    co_return outcome;
  }
  const auto left = *when - now();
  if (left > Duration{}) {
    waiting_.insert(key);
    outcome.requeue_after = left;
    co_return outcome;
  }
  waiting_.erase(key);
  event(*pod, "Normal", "DeviceTaintManagerEviction", "Marking for deletion");
  Value status =
      disrupted_status(pod->root(), "DeletionByDeviceTaintManager",
                       "Device Taint manager: deleting due to NoExecute taint", false, now());
  const auto marked = co_await update_status(resources::kPods, pod, std::move(status));
  if (!marked && marked.error().code != Code::not_found) co_return marked.error();
  const auto removed = co_await remove(resources::kPods, pod);
  if (!removed && removed.error().code != Code::not_found) co_return removed.error();
  outcome.removed(pods_, *pod);
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_device_taint_eviction(Context context, const Options&) {
  return std::make_unique<DeviceTaintEviction>(context);
}

}  // namespace skiff::controllers
