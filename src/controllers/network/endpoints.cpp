// The Endpoints controller, for clients that do not use EndpointSlices yet.
#include "network/endpoint_plan.hpp"

#include "network/service_pods.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kManagedByLabel = "endpoints.kubernetes.io/managed-by";
constexpr const char* kManagerName = "endpoint-controller";
constexpr const char* kOverCapacity = "endpoints.kubernetes.io/over-capacity";

bool is_managed(const api::Object& endpoints) {
  return endpoints.labels()[kManagedByLabel].as_string() == kManagerName;
}

// The pods that have an address for one version of a Service. The Endpoints object has the first
// kMaxAddresses by name.
class AddressTally final : public PodTally {
 public:
  AddressTally(ObjectPtr service, std::vector<ObjectPtr> initial)
      : PodTally(std::move(initial)),
        service_(std::move(service)),
        selector_(api::LabelSelector::from_map((*service_)["spec"]["selector"])) {}

  void set(const std::string& name, const ObjectPtr& pod) override {
    const bool has_address = pod && selector_.matches(pod->labels()) &&
                             !subset_address(service_->root(), pod->root()).empty();
    if (has_address) {
      names_.insert(name);
    } else if (names_.erase(name) == 0) {
      return;
    }
    if (!first_omitted_ || name <= *first_omitted_) changed_ = true;
  }

  // Whether first_pods() or truncated() may differ since first_pods() was last called.
  bool changed() const { return changed_; }
  bool truncated() const { return names_.size() > kMaxAddresses; }

  // Call right after catch_up().
  std::vector<ObjectPtr> first_pods(const Informer& cache) {
    changed_ = false;
    first_omitted_.reset();
    std::vector<ObjectPtr> pods;
    for (const std::string& name : names_) {
      if (pods.size() == kMaxAddresses) {
        first_omitted_ = name;
        break;
      }
      if (ObjectPtr pod = cache.get(service_->ns(), name)) pods.push_back(std::move(pod));
    }
    return pods;
  }

  // The resourceVersion of the Endpoints object that matches the last first_pods(); "" for none.
  std::string written;

 private:
  ObjectPtr service_;
  api::LabelSelector selector_;
  std::set<std::string> names_;
  std::optional<std::string> first_omitted_;
  bool changed_ = true;
};

class EndpointsController final : public LoopController {
 public:
  explicit EndpointsController(Context context)
      : LoopController(context),
        pods_(context),
        endpoints_(informer(resources::kEndpoints)),
        pacer_(context.env, "endpoints") {}

  std::string_view name() const override { return "endpoints"; }

  void watch(WorkQueue& queue) override {
    pods_.watch(queue, [this](const NamespacedName& service, const api::Object* pod) {
      const auto tally = tallies_.find(service);
      if (tally == tallies_.end()) return;
      if (pod != nullptr) {
        tally->second->record(pod->name(), pods_.informer().get(pod->key()));
      } else {
        tallies_.erase(tally);
      }
    });
    endpoints_.add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
      if ((previous && is_managed(*previous)) || (current && is_managed(*current))) {
        pods_.enqueue((current ? current : previous)->key());
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Value wanted(const api::Object& service, AddressTally& tally, const ObjectPtr& present);
  Task<Result<Outcome>> sync(ObjectPtr service);

  ServicePods pods_;
  Informer& endpoints_;
  ScanPacer pacer_;
  const bool incremental_ = sees_all_changes(context_.env);
  std::map<NamespacedName, std::shared_ptr<AddressTally>> tallies_;
};

Value EndpointsController::wanted(const api::Object& service, AddressTally& tally,
                                  const ObjectPtr& present) {
  const std::vector<ObjectPtr> pods = tally.first_pods(pods_.informer());
  pacer_.examine(pods.size());
  Value subsets = endpoint_subsets(service.root(), pods);
  Value next =
      present ? present->root() : Value::object({{"apiVersion", "v1"}, {"kind", "Endpoints"}});
  Value& meta = next.member("metadata");
  meta.set("name", service.name());
  meta.set("namespace", service.ns());
  Value labels = Value::object();
  for (const api::Member& m : service.labels().members()) {
    if (m.name != kHeadless) labels.set(m.name, m.value);
  }
  labels.set(kManagedByLabel, kManagerName);
  if (headless(service.root())) labels.set(kHeadless, "");
  meta.set("labels", std::move(labels));
  if (tally.truncated()) {
    meta.member("annotations").set(kOverCapacity, "truncated");
  } else if (!meta["annotations"][kOverCapacity].is_null()) {
    meta.member("annotations").erase(kOverCapacity);
  }
  if (subsets.empty()) {
    next.erase("subsets");
  } else {
    next.set("subsets", std::move(subsets));
  }
  return next;
}

Task<Result<Outcome>> EndpointsController::reconcile(NamespacedName key) {
  Outcome outcome;
  const ObjectPtr service = pods_.services().get(key);
  if (!service) {
    const ObjectPtr present = endpoints_.get(key);
    // Custom Endpoints go with their service too.
    if (!present) co_return outcome;
    const auto removed = co_await remove(resources::kEndpoints, present);
    if (!removed && removed.error().code != Code::not_found) co_return removed.error();
    outcome.removed(endpoints_, *present);
    co_return outcome;
  }
  const Value& spec = (*service)["spec"];
  if (service->deleting() || spec["selector"].empty() ||
      spec["type"].as_string() == "ExternalName") {
    co_return outcome;
  }
  co_return co_await sync(service);
}

Task<Result<Outcome>> EndpointsController::sync(ObjectPtr service) {
  Outcome outcome;
  const NamespacedName key = service->key();
  if (!incremental_ || !tallies_.contains(key)) {
    tallies_.insert_or_assign(key, std::make_shared<AddressTally>(service, pods_.candidates(key)));
  }
  const std::shared_ptr<AddressTally> tally = tallies_.at(key);
  co_await tally->catch_up(&pacer_);
  if (!tallies_.contains(key)) co_return outcome;  // the Service has changed, and is queued again
  const ObjectPtr present = endpoints_.get(key);
  if (present && !tally->changed() && tally->written == present->resource_version()) {
    co_return outcome;
  }
  tally->written.clear();
  Value next = wanted(*service, *tally, present);
  if (present && next == present->root()) {
    tally->written = present->resource_version();
    co_return outcome;
  }
  Ref at = resources::kEndpoints.at(key.ns, present ? key.name : "");
  Result<ObjectPtr> written{Error{}};
  if (present) {
    written = co_await update(at, std::move(next));
  } else {
    written = co_await create(at, std::move(next));
  }
  if (written) {
    outcome.wrote(endpoints_, **written);
    tally->written = (*written)->resource_version();
  } else if (!namespace_terminating(written.error())) {
    co_return written.error();
  }
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_endpoints(Context context, const Options&) {
  return std::make_unique<EndpointsController>(context);
}

}  // namespace skiff::controllers
