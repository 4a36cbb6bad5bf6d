// The Endpoints controller, for clients that do not use EndpointSlices yet.
#include "network/endpoint_plan.hpp"

#include "lost_dependency.hpp"
#include "network/service_pods.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kManagedByLabel = "endpoints.kubernetes.io/managed-by";
constexpr const char* kManagerName = "endpoint-controller";
constexpr const char* kOverCapacity = "endpoints.kubernetes.io/over-capacity";

bool is_managed(corev1::Endpoints endpoints) {
  return endpoints.labels()[kManagedByLabel] == kManagerName;
}

bool is_dns_slice(EndpointSlice slice) { return slice.labels()[kManagedBy] == kDnsSliceManager; }

// The pods that have an address for one version of a Service. The Endpoints object has the first
// kMaxAddresses by name, the ready ones before the others.
class AddressTally final : public PodTally {
 public:
  AddressTally(Ptr<corev1::Service> service, std::vector<PodPtr> initial)
      : PodTally(std::move(initial)),
        service_(std::move(service)),
        selector_(api::LabelSelector::from_map(service_->spec().selector().json())) {}

  void set(const std::string& name, const PodPtr& pod) override {
    const bool has_address =
        pod && selector_.matches(pod->labels().json()) && !subset_address(*service_, *pod).empty();
    for (const bool unready : {false, true}) {
      const Rank rank{unready, name};
      if (has_address &&
          unready != (service_->spec().publish_not_ready_addresses() || api::is_ready(*pod))) {
        names_.insert(rank);
      } else if (names_.erase(rank) == 0) {
        continue;
      }
      if (!first_omitted_ || rank <= *first_omitted_) changed_ = true;
    }
  }

  // Whether first_pods() or truncated() may differ since first_pods() was last called.
  bool changed() const { return changed_; }
  bool truncated() const { return names_.size() > kMaxAddresses; }

  // Call right after catch_up().
  std::vector<Ptr<corev1::Pod>> first_pods(client::TypedInformer<corev1::Pod> cache) {
    changed_ = false;
    first_omitted_.reset();
    std::vector<Ptr<corev1::Pod>> pods;
    for (const Rank& rank : names_) {
      if (pods.size() == kMaxAddresses) {
        first_omitted_ = rank;
        break;
      }
      if (auto pod = cache.get(service_->ns(), rank.second)) pods.push_back(std::move(pod));
    }
    return pods;
  }

  // The resourceVersion of the Endpoints object that matches the last first_pods(); "" for none.
  std::string written_version;

 private:
  Ptr<corev1::Service> service_;
  api::LabelSelector selector_;
  using Rank = std::pair<bool, std::string>;  // whether a pod is not ready, and its name
  std::set<Rank> names_;
  std::optional<Rank> first_omitted_;
  bool changed_ = true;
};

class EndpointsController final : public LoopController {
 public:
  explicit EndpointsController(Context context) : LoopController(context, "endpoints") {
    on_change(endpoints_, [this](const auto& previous, const auto& current) {
      if (is_managed(*previous) || is_managed(*current)) {
        service_pods_.enqueue((current ? current : previous)->key());
      }
    });
    on_change(slices_, [this](const auto& previous, const auto& current) {
      if (!is_dns_slice(*previous) && !is_dns_slice(*current)) return;
      const NamespacedName service = service_key(current ? *current : *previous);
      tallies_.erase(service);
      service_pods_.enqueue(service);
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void record_change(const NamespacedName& service, corev1::Pod pod) {
    const auto tally = tallies_.find(service);
    if (tally == tallies_.end()) return;
    if (pod.is_set()) {
      tally->second->record(pod.name(), service_pods_.pods().get(pod.key()));
    } else {
      tallies_.erase(tally);
    }
  }
  // The built-in DNS server has no pods, so its addresses are taken from its slices.
  std::vector<Document<corev1::EndpointSubset>> dns_subsets(corev1::Service service) const {
    std::vector<Document<corev1::EndpointSubset>> out;
    if (service.ns() != "kube-system") return out;
    for (const auto& slice : slices_.in_namespace(service.ns())) {
      if (!is_dns_slice(*slice) || service_key(*slice) != service.key() ||
          slice->address_type().str() != service.spec().ip_families()[0] ||
          !slice->endpoints()[0].conditions().ready())
        continue;
      const auto subset = out.emplace_back().edit();
      for (const auto one : slice->endpoints()) subset.addresses().add().set_ip(one.addresses()[0]);
      for (const auto one : slice->ports()) {
        Document<corev1::EndpointPort> port(one.json());
        port.edit().set_name(omit_empty(one.name()));
        subset.ports().add(std::move(port));
      }
    }
    return out;
  }
  Document<corev1::Endpoints> desired(corev1::Service service, AddressTally& tally,
                                      const Ptr<corev1::Endpoints>& present);
  Task<Result<Outcome>> sync(Ptr<corev1::Service> service);

  // No proxy reads Endpoints, and each write has all addresses.
  static constexpr int kSpacing = 25;
  ServicePods service_pods_{*this, kSpacing,
                            std::bind_front(&EndpointsController::record_change, this)};
  CachedResource<corev1::Endpoints> endpoints_ = resource<corev1::Endpoints>();
  CachedResource<EndpointSlice> slices_ = resource<EndpointSlice>();
  metrics::Counter& examined_ = examined_objects(context_.env, "endpoints");
  const bool incremental_ = sees_all_changes(context_.env);
  std::map<NamespacedName, std::shared_ptr<AddressTally>> tallies_;
};

Document<corev1::Endpoints> EndpointsController::desired(corev1::Service service,
                                                         AddressTally& tally,
                                                         const Ptr<corev1::Endpoints>& present) {
  const auto pods = tally.first_pods(service_pods_.pods());
  examined_.add(pods.size());
  Document next = copy_or_new(present);
  const auto metadata = next.edit().metadata();
  metadata.set_name(service.name())
      .set_namespace(service.ns())
      .set_labels(if_set(service.labels()));
  metadata.labels().set(kManagedByLabel, kManagerName);
  if (is_headless(service)) {
    metadata.labels().set(kHeadless, "");
  } else {
    metadata.labels().erase(kHeadless);
  }
  if (tally.truncated()) {
    metadata.annotations().set(kOverCapacity, "truncated");
  } else {
    metadata.annotations().erase(kOverCapacity);
  }
  if (!has_managed_endpoints(service)) metadata.labels().set(kSkipMirror, "true");
  auto subsets = pods.empty() ? to_list(dns_subsets(service)) : endpoint_subsets(service, pods);
  if (!subsets->empty()) {
    next.edit().set_subsets(std::move(subsets));
  } else {
    next.edit().clear_subsets();
  }
  return next;
}

Task<Result<Outcome>> EndpointsController::reconcile(NamespacedName key) {
  Outcome outcome;
  const auto service = service_pods_.services().get(key);
  // Custom Endpoints are deleted with their Service too.
  const auto present = endpoints_.get(key);
  if (present && !service && !has_lost<corev1::Service>(*present, key.name)) {
    SKIFF_CO_CHECK(co_await endpoints_.remove(present, &outcome));
  }
  if (!has_managed_endpoints(*service) && dns_subsets(*service).empty()) co_return outcome;
  co_return co_await sync(service);
}

Task<Result<Outcome>> EndpointsController::sync(Ptr<corev1::Service> service) {
  Outcome outcome;
  const NamespacedName key = service->key();
  if (!incremental_ || !tallies_.contains(key)) {
    std::vector<Ptr<corev1::Pod>> pods;
    if (has_managed_endpoints(*service)) pods = service_pods_.candidates(key);
    tallies_.insert_or_assign(key, std::make_shared<AddressTally>(service, std::move(pods)));
  }
  const std::shared_ptr<AddressTally> tally = tallies_.at(key);
  tally->catch_up(examined_);
  const auto present = endpoints_.get(key);
  if (present && !tally->changed() && tally->written_version == present->resource_version()) {
    co_return outcome;
  }
  tally->written_version.clear();
  Document next = desired(*service, *tally, present);
  if (*next == *present) {
    tally->written_version = present->resource_version();
    co_return outcome;
  }
  Document<corev1::Endpoints> subject;
  subject.edit().set_metadata(next->metadata());
  const auto written =
      co_await create_or_update(endpoints_, present != nullptr, std::move(next), &outcome);
  if (written) {
    tally->written_version = (*written)->resource_version();
  } else if (!namespace_terminating(written.error())) {
    event(*subject, "Warning", present ? "FailedToUpdateEndpoint" : "FailedToCreateEndpoint",
          written.error().message);
    co_return written.error();
  }
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_endpoints(Context context, const Options&) {
  return std::make_unique<EndpointsController>(context);
}

}  // namespace skiff::controllers
