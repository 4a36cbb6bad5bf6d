// The APIService controllers ("Kubernetes API Aggregation Layer"). They register APIServices for
// CRDs, and check the availability of aggregated API servers periodically and when their pods
// change. APIServices of built-in kinds are written at server startup.
#include "apimachinery/api_service_plan.hpp"
#include "controller.hpp"
#include "network/endpoint_plan.hpp"
#include "skiff/api/group_priority.hpp"
#include "skiff/base/text.hpp"
#include "skiff/http/client.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kByGroupVersion = "served-group-version";

bool is_built_in(const std::string& name) {
  const std::size_t dot = std::min(name.find('.'), name.size() - 1);
  return api::built_in_priority(name.substr(dot + 1), name.substr(0, dot)) != nullptr;
}

// "v1.example.com" of every version that the definition serves.
std::vector<std::string> served_by(const api::Object& definition) {
  std::vector<std::string> out;
  const Value& spec = definition["spec"];
  for (const Value& v : spec["versions"].items()) {
    if (v["served"].as_bool()) {
      out.push_back(v["name"].as_string() + "." + spec["group"].as_string());
    }
  }
  return out;
}

class ApiServiceRegistration final : public LoopController {
 public:
  explicit ApiServiceRegistration(Context context)
      : LoopController(context),
        services_(informer(kApiServices)),
        definitions_(informer(resources::kCustomResourceDefinitions)) {
    definitions_.add_index(kByGroupVersion, served_by);
  }

  std::string_view name() const override { return "apiservice-registration"; }

  void watch(WorkQueue& queue) override {
    services_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      queue.add((current ? current : previous)->key());
    });
    definitions_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      for (const ObjectPtr& definition : {previous, current}) {
        if (!definition) continue;
        for (std::string& service : served_by(*definition)) queue.add({"", std::move(service)});
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    if (is_built_in(key.name)) co_return outcome;
    const ObjectPtr present = services_.get(key);
    const bool served = !definitions_.by_index(kByGroupVersion, key.name).empty();
    Value desired = custom_api_service(key.name);
    const Value* root = present ? &present->root() : nullptr;
    Result<ObjectPtr> written{Error{}};
    switch (plan_registration(root, desired, served)) {
      case Registration::leave:
        co_return outcome;
      case Registration::create:
        written = co_await create(kApiServices, std::move(desired));
        break;
      case Registration::update: {
        Value next = *root;
        next.set("spec", desired["spec"]);
        Ref at = kApiServices.at(key);
        written = co_await update(std::move(at), std::move(next));
        break;
      }
      case Registration::remove:
        written = co_await remove(kApiServices, present);
        if (!written && written.error().code != Code::not_found) co_return written.error();
        outcome.removed(services_, *present);
        co_return outcome;
    }
    if (written) {
      outcome.wrote(services_, **written);
    } else if (written.error().code != Code::already_exists) {
      co_return written.error();
    }
    co_return outcome;
  }

 private:
  Informer& services_;
  Informer& definitions_;
};

// Available services are rechecked periodically, because network failures produce no event.
constexpr Duration kAvailabilityCheckPeriod = 30s;
constexpr Duration kInitialRetry = 250ms;
constexpr Duration kTimeout = 5s;
constexpr std::size_t kAttempts = 5;

class ApiServiceAvailability final : public LoopController {
 public:
  ApiServiceAvailability(Context context, std::function<http::TlsIdentity()> front_proxy)
      : LoopController(context),
        front_proxy_(std::move(front_proxy)),
        api_services_(informer(kApiServices)),
        services_(informer(resources::kServices)),
        slices_(informer(resources::kEndpointSlices)) {
    slices_.add_index(kByService, service_of_slice);
  }

  std::string_view name() const override { return "apiservice-availability"; }

  void watch(WorkQueue& queue) override {
    api_services_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (previous) forget(*previous);
      if (!current) return;
      if (const std::string behind = backing_service(current->root()); !behind.empty()) {
        behind_[behind].insert(current->name());
      }
      // Ignore this controller's own status updates.
      const bool same = previous && (*previous)["spec"] == (*current)["spec"] &&
                        !api::find_condition((*current)["status"], "Available").is_null();
      if (!same) queue.add(current->key());
    });
    services_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      inspect(queue, (current ? current : previous)->key().to_string());
    });
    slices_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      inspect(queue, service_of_slice(current ? *current : *previous).front());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  static std::string backing_service(const Value& api_service) {
    const Value& reference = api_service["spec"]["service"];
    if (reference.is_null()) return "";
    return reference["namespace"].as_string() + "/" + reference["name"].as_string();
  }
  void forget(const api::Object& api_service) {
    const auto at = behind_.find(backing_service(api_service.root()));
    if (at == behind_.end()) return;
    at->second.erase(api_service.name());
    if (at->second.empty()) behind_.erase(at);
  }
  void inspect(WorkQueue& queue, const std::string& service) {
    const auto at = behind_.find(service);
    if (at == behind_.end()) return;
    for (const std::string& name : at->second) queue.add({"", name});
  }
  // `reason` is why the APIService is unavailable, or "" if it is available or deleted.
  void record_availability(const std::string& name, const std::string& reason) const {
    metrics::Registry* registry = context_.env.metrics;
    if (registry == nullptr) return;
    metrics::Gauge& unavailable =
        registry->gauge("aggregator_unavailable_apiservice",
                        "1 if the APIService is unavailable, else 0.", {"name"}, {name});
    if (!reason.empty() && unavailable.value() == 0) {
      registry
          ->counter("aggregator_unavailable_apiservice_total",
                    "Number of times that an APIService became unavailable.", {"name", "reason"},
                    {name, reason})
          .add();
    }
    unavailable.set(reason.empty() ? 0 : 1);
  }
  Task<Result<void>> probe(ObjectPtr api_service, std::vector<std::string> endpoints);

  std::function<http::TlsIdentity()> front_proxy_;
  Informer& api_services_;
  Informer& services_;
  Informer& slices_;
  std::map<std::string, std::set<std::string>> behind_;  // Service -> its APIServices
  std::map<std::string, Duration> retries_;              // backoff per unavailable service
};

Task<Result<Outcome>> ApiServiceAvailability::reconcile(NamespacedName key) {
  Outcome outcome;
  const ObjectPtr api_service = api_services_.get(key);
  if (!api_service) {
    if (retries_.erase(key.name) != 0) record_availability(key.name, "");
    co_return outcome;
  }
  const Value& reference = (*api_service)["spec"]["service"];
  const NamespacedName behind{reference["namespace"].as_string(), reference["name"].as_string()};
  const ObjectPtr service = services_.get(behind);
  const auto slices = slices_.by_index(kByService, behind.to_string());
  Availability reach =
      plan_availability(api_service->root(), service ? &service->root() : nullptr, slices, now());
  if (!reach.endpoints.empty()) {
    const Result<void> responses = co_await probe(api_service, std::move(reach.endpoints));
    if (!responses) {
      reach.condition = make_condition("Available", "False", "FailedDiscoveryCheck",
                                       responses.error().message, now());
    }
  }
  const bool available = reach.condition["status"].as_string() == "True";
  if (!reference.is_null() || retries_.erase(key.name) != 0) {
    record_availability(key.name, available ? "" : reach.condition["reason"].as_string());
  }
  Value status = (*api_service)["status"];
  set_condition(status, std::move(reach.condition));
  SKIFF_CO_CHECK(co_await store_status(api_services_, api_service, std::move(status), &outcome));
  if (reference.is_null()) co_return outcome;
  if (available) {
    retries_.erase(key.name);
    outcome.requeue_after = kAvailabilityCheckPeriod;
  } else {
    Duration& retry = retries_[key.name];
    retry = retry == Duration{} ? kInitialRetry : std::min(retry * 2, kAvailabilityCheckPeriod);
    outcome.requeue_after = retry;
  }
  co_return outcome;
}

// A response from any endpoint makes the APIService available.
Task<Result<void>> ApiServiceAvailability::probe(ObjectPtr api_service,
                                                 std::vector<std::string> endpoints) {
  const Value& spec = (*api_service)["spec"];
  http::ClientOptions options;
  options.connect_timeout = kTimeout;
  options.tls.identity = front_proxy_();
  options.tls.insecure_skip_verify = spec["insecureSkipTLSVerify"].as_bool();
  options.tls.server_name =
      spec["service"]["name"].as_string() + "." + spec["service"]["namespace"].as_string() + ".svc";
  SKIFF_CO_TRY(options.tls.ca_pem, base64_decode(spec["caBundle"].as_string()));
  http::Client client(context_.env, std::move(options));
  const std::size_t first = context_.env.random->below(endpoints.size());
  Result<void> last;
  for (std::size_t i = 0; i < std::min(kAttempts, endpoints.size()); ++i) {
    http::ClientRequest request;
    request.url = probe_url(api_service->root(), endpoints[(first + i) % endpoints.size()]);
    request.timeout = kTimeout;
    request.headers.add("X-Remote-User", "system:kube-aggregator");
    request.headers.add("X-Remote-Group", "system:masters");
    const std::string url = request.url;
    const auto response = co_await client.request(std::move(request));
    if (response && response->status >= 200 && response->status < 300) co_return Result<void>();
    const std::string reason =
        response ? "bad status from " + url + ": " + std::to_string(response->status)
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
