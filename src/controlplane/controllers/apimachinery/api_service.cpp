// The APIService controllers ("Kubernetes API Aggregation Layer"). They register APIServices for
// CRDs, and check the availability of aggregated API servers periodically and when their pods
// change. APIServices of built-in kinds are written at server startup.
#include "apimachinery/api_service_plan.hpp"
#include "custom_resources.hpp"
#include "network/endpoint_plan.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/api/group_priority.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/client.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kByGroupVersion = "served-group-version";

bool is_built_in(const std::string& name) {
  const std::size_t dot = std::min(name.find('.'), name.size() - 1);
  return api::built_in_priority(name.substr(dot + 1), name.substr(0, dot)) != nullptr;
}

// "v1.example.com" of every version that the definition serves.
std::vector<std::string> api_service_names(Crd definition) {
  std::vector<std::string> out;
  for (const auto version : definition.spec().versions()) {
    if (version.served()) out.push_back(version.name() + "." + definition.spec().group());
  }
  return out;
}

class ApiServiceRegistration final : public LoopController {
 public:
  explicit ApiServiceRegistration(Context context)
      : LoopController(context, "apiservice-registration") {
    definitions_.add_index(kByGroupVersion, api_service_names);
    watches<Crd>([](Crd definition) { return keys_of("", api_service_names(definition)); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    if (is_built_in(key.name)) co_return outcome;
    const auto present = api_services_.get(key);
    const bool served = definitions_.count_by_index(kByGroupVersion, key.name) > 0;
    Document desired = custom_api_service(key.name);
    switch (plan_registration(*present, *desired, served)) {
      case Registration::leave:
        break;
      case Registration::create: {
        const auto created = co_await api_services_.create(std::move(desired), &outcome);
        if (!created && created.error().code != Code::already_exists) co_return created.error();
        break;
      }
      case Registration::update: {
        Document next(*present);
        next.edit().set_spec(desired->spec());
        SKIFF_CO_CHECK(co_await api_services_.update(std::move(next), &outcome));
        break;
      }
      case Registration::remove:
        SKIFF_CO_CHECK(co_await api_services_.remove(present, &outcome));
        break;
    }
    co_return outcome;
  }

 private:
  CachedResource<APIService> api_services_ = reconciles<APIService>();
  CachedResource<Crd> definitions_ = resource<Crd>();
};

// Available services are rechecked periodically, because network failures produce no event.
constexpr Duration kAvailabilityCheckPeriod = 30s;
constexpr Duration kInitialRetry = 250ms;
constexpr Duration kTimeout = 5s;
constexpr std::size_t kAttempts = 5;
constexpr const char* kUnavailableMetric = "aggregator_unavailable_apiservice";
constexpr const char* kOutagesMetric = "aggregator_unavailable_apiservice_total";

class ApiServiceAvailability final : public LoopController {
 public:
  ApiServiceAvailability(Context context, std::function<Task<http::TlsIdentity>()> front_proxy)
      : LoopController(context, "apiservice-availability"), front_proxy_(std::move(front_proxy)) {
    slices_.add_index(kByService, service_of_slice);
    api_services_.add_index(kByService, [](APIService api_service) {
      return std::vector{backing_service(api_service).to_string()};
    });
    // Ignores this controller's own status updates.
    reconciles<APIService>([](APIService previous, APIService current) {
      return previous.spec() != current.spec() ||
             !api::find_condition(current.status(), "Available").is_set();
    });
    watches(services_, [this](auto service) { return backed_by(service.key()); });
    watches(slices_, [this](auto slice) { return backed_by(service_key(slice)); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  // Empty for a local APIService.
  static NamespacedName backing_service(APIService api_service) {
    const auto reference = api_service.spec().service();
    return {reference.namespace_(), reference.name()};
  }
  std::vector<Ptr<APIService>> backed_by(const NamespacedName& service) const {
    return api_services_.by_index(kByService, service.to_string());
  }
  // `reason` is why the APIService is unavailable, or "" if it is available.
  void record_availability(const std::string& name, const std::string& reason) const {
    metrics::Registry* registry = context_.env.metrics;
    if (registry == nullptr) return;
    metrics::Gauge& unavailable = registry->gauge(
        kUnavailableMetric, "1 if the APIService is unavailable, else 0.", {"name"}, {name});
    if (!reason.empty() && unavailable.value() == 0) {
      registry
          ->counter(kOutagesMetric, "Number of times that an APIService became unavailable.",
                    {"name", "reason"}, {name, reason})
          .add();
    }
    unavailable.set(reason.empty() ? 0 : 1);
  }
  Task<Result<void>> probe(Ptr<APIService> api_service, std::vector<std::string> endpoints);

  std::function<Task<http::TlsIdentity>()> front_proxy_;
  CachedResource<APIService> api_services_ = resource<APIService>();
  CachedResource<corev1::Service> services_ = resource<corev1::Service>();
  CachedResource<api::discoveryv1::EndpointSlice> slices_ =
      resource<api::discoveryv1::EndpointSlice>();
  std::map<std::string, Backoff> retries_;  // by unavailable APIService
};

Task<Result<Outcome>> ApiServiceAvailability::reconcile(NamespacedName key) {
  Outcome outcome;
  const auto api_service = api_services_.get(key);
  if (!api_service) {
    retries_.erase(key.name);
    if (metrics::Registry* registry = context_.env.metrics) {
      for (const char* family : {kUnavailableMetric, kOutagesMetric})
        registry->remove(family, {key.name});
    }
    co_return outcome;
  }
  const bool is_local = !api_service->spec().has_service();
  const NamespacedName service = backing_service(*api_service);
  Availability result = plan_availability(*api_service, *services_.get(service),
                                          slices_.by_index(kByService, service.to_string()));
  if (!result.endpoints.empty()) {
    const Result<void> probed = co_await probe(api_service, std::move(result.endpoints));
    if (!probed) result = {false, "FailedDiscoveryCheck", probed.error().message};
  }
  if (!is_local || retries_.erase(key.name) != 0) {
    record_availability(key.name, result.available ? "" : result.reason);
  }
  Document status(api_service->status());
  set_condition(status.edit(),
                {"Available", result.available ? "True" : "False", result.reason, result.message},
                now());
  SKIFF_CO_CHECK(co_await api_services_.store_status(api_service, std::move(status), &outcome));
  if (is_local) co_return outcome;
  if (result.available) {
    retries_.erase(key.name);
    outcome.requeue_after = kAvailabilityCheckPeriod;
  } else {
    const auto retry =
        retries_.try_emplace(key.name, kInitialRetry, kAvailabilityCheckPeriod).first;
    outcome.requeue_after = retry->second.next();
  }
  co_return outcome;
}

// A response from any endpoint makes the APIService available.
Task<Result<void>> ApiServiceAvailability::probe(Ptr<APIService> api_service,
                                                 std::vector<std::string> endpoints) {
  const auto spec = api_service->spec();
  http::ClientOptions options;
  options.connect_timeout = kTimeout;
  options.tls.identity = co_await front_proxy_();
  options.tls.insecure_skip_verify = spec.insecure_skip_tls_verify();
  options.tls.server_name = spec.service().name() + "." + spec.service().namespace_() + ".svc";
  SKIFF_CO_TRY(options.tls.ca_pem, base64_decode(spec.ca_bundle()));
  http::Client client(context_.env, std::move(options));
  const std::size_t first = context_.env.random->below(endpoints.size());
  Result<void> last;
  for (std::size_t i = 0; i < std::min(kAttempts, endpoints.size()); ++i) {
    http::ClientRequest request;
    request.url = probe_url(*api_service, endpoints[(first + i) % endpoints.size()]);
    request.timeout = kTimeout;
    request.headers.add("X-Remote-User", "system:kube-aggregator");
    request.headers.add("X-Remote-Group", "system:masters");
    const std::string url = request.url;
    const auto response = co_await client.request(std::move(request));
    if (response && response->status >= 200 && response->status < 300) co_return Result<void>();
    const std::string reason = response
                                   ? fmt::format("bad status from {}: {}", url, response->status)
                                   : "Get \"" + url + "\": " + response.error().message;
    last = Error{Code::unavailable, "failing or missing response from " + url + ": " + reason};
  }
  co_return last;
}

}  // namespace

std::unique_ptr<Controller> make_api_service_registration(Context context, const Options&) {
  return std::make_unique<ApiServiceRegistration>(context);
}

std::unique_ptr<Controller> make_api_service_availability(Context context, const Options& options) {
  if (!options.front_proxy) return nullptr;
  return std::make_unique<ApiServiceAvailability>(context, options.front_proxy);
}

}  // namespace skiff::controllers
