#include "admission/plugins.hpp"

#include <algorithm>
#include <deque>

#include "admission/steps.hpp"
#include "core/errors.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/lru_map.hpp"
#include "skiff/lib/base/text.hpp"
#include "write/write.hpp"

namespace skiff::registry::admission {
namespace {

// A plugin that consists of functions. Each phase may be null.
struct Steps {
  Plugin position;
  bool (*handles)(const api::Resource& stored);
  Result<void> (*mutate)(Call& call, Value& doc, const Value* old);
  Result<void> (*validate)(Call& call, const AdmissionRequest& request);
  Result<void> (*renew)(Call& call, const AdmissionRequest& request) = nullptr;
};

bool any_resource(const api::Resource&) { return true; }
bool is_pods(const api::Resource& r) { return r.is("", "pods"); }
bool is_nodes(const api::Resource& r) { return r.is("", "nodes"); }
bool is_services(const api::Resource& r) { return r.is("", "services"); }
bool is_claims(const api::Resource& r) { return r.is("", "persistentvolumeclaims"); }
bool is_ingresses(const api::Resource& r) { return r.is("networking.k8s.io", "ingresses"); }
bool has_limit_ranges(const api::Resource& r) { return is_pods(r) || is_claims(r); }
bool is_priority_classes(const api::Resource& r) {
  return r.is("scheduling.k8s.io", "priorityclasses");
}
bool is_storage(const api::Resource& r) {
  return is_claims(r) || r.is("", "persistentvolumes") ||
         r.is("storage.k8s.io", "volumeattributesclasses");
}

template <auto step>
Result<void> on_create(Call& call, Value& doc, const Value* old) {
  return old ? Result<void>() : step(call, doc);
}

template <auto step>
Result<void> on_every_write(Call&, Value& doc, const Value*) {
  step(doc);
  return {};
}

template <auto check>
Result<void> check_new(Call& call, const AdmissionRequest& request) {
  return creates_object(request) ? check(call, *request.object) : Result<void>();
}

// For creates and updates, but not those of subresources.
template <auto check>
Result<void> check_written(Call& call, const AdmissionRequest& request) {
  if (!request.object || !call.target.subresource.empty()) return {};
  return check(call, *request.object);
}

// Later plugins, such as RuntimeClass, and webhooks add selectors and tolerations too.
Result<void> validate_node_selector(Call& call, const AdmissionRequest& request) {
  if (request.operation != Operation::create || !call.target.subresource.empty()) return {};
  Value pod = *request.object;
  return apply_node_selector(call, pod);
}

Result<void> validate_pull_policies(Call& call, const AdmissionRequest& request) {
  if (!request.object || !call.target.subresource.empty()) return {};
  return check_pull_policies(call, *request.object, request.old);
}

Result<void> deny_all(Call& call, const AdmissionRequest&) {
  return errors::forbidden(call.resource, call.target.name,
                           "admission control is denying all modifications");
}

Result<void> charge_quota(Call& call, const AdmissionRequest& request) {
  return call.core.quotas.admit(call, request);
}

constexpr Steps kSteps[] = {
    {Plugin::namespace_lifecycle, any_resource, on_create<require_active_namespace>,
     check_namespace_of_request, check_new<require_active_namespace>},
    {Plugin::namespace_exists, any_resource, on_create<require_namespace>, nullptr,
     check_new<require_namespace>},
    {Plugin::limit_pod_hard_anti_affinity_topology, is_pods, nullptr,
     check_written<limit_anti_affinity>},
    {Plugin::limit_ranger, has_limit_ranges, apply_default_limits, check_limit_ranges},
    {Plugin::service_account, is_pods, on_create<apply_service_account>, check_service_account},
    {Plugin::taint_nodes_by_condition, is_nodes, on_create<taint_unready_node>, nullptr},
    {Plugin::always_pull_images, is_pods, force_pull_policy_always, validate_pull_policies},
    {Plugin::pod_security, any_resource, nullptr, check_pod_security},
    {Plugin::pod_node_selector, is_pods, on_create<apply_node_selector>, validate_node_selector},
    {Plugin::priority, is_pods, on_create<resolve_priority>, nullptr},
    {Plugin::priority, is_priority_classes, nullptr, check_written<check_default_priority_class>},
    {Plugin::default_toleration_seconds, is_pods, on_every_write<add_default_tolerations>, nullptr},
    {Plugin::pod_toleration_restriction, is_pods, restrict_tolerations,
     check_written<check_tolerations>},
    {Plugin::extended_resource_toleration, is_pods, on_every_write<tolerate_extended_resources>,
     nullptr},
    {Plugin::default_storage_class, is_claims, on_create<default_storage_class>, nullptr},
    {Plugin::storage_object_in_use_protection, is_storage, on_create<protect_storage>, nullptr},
    {Plugin::persistent_volume_claim_resize, is_claims, nullptr, check_claim_resize},
    {Plugin::runtime_class, is_pods, on_create<apply_runtime_class>, check_new<check_overhead>},
    {Plugin::default_ingress_class, is_ingresses, on_create<default_ingress_class>, nullptr},
    {Plugin::deny_service_external_ips, is_services, nullptr, check_external_ips},
    {Plugin::node_declared_feature_validator, is_pods, nullptr, check_declared_features},
    {Plugin::pod_resize_validator, is_pods, nullptr, check_pod_resize},
    {Plugin::resource_quota, any_resource, nullptr, charge_quota, charge_quota},
    {Plugin::always_deny, any_resource, nullptr, deny_all},
};

class StepsPlugin final : public AdmissionPlugin {
 public:
  StepsPlugin(Core& core, const Steps& steps) : core_(core), steps_(steps) {}

  bool handles(const api::Resource& stored) const override { return steps_.handles(stored); }
  Result<void> mutate(const AdmissionRequest& request) override {
    if (!steps_.mutate || is_for_binding(request)) return {};
    if (request.target->subresource == "resize" && steps_.position != Plugin::limit_ranger)
      return {};
    Call call = call_of(request);
    return steps_.mutate(call, *request.object, request.old);
  }
  Result<Verdict> validate(const AdmissionRequest& request) override {
    Call call = call_of(request);
    if (steps_.validate) SKIFF_CHECK(steps_.validate(call, request));
    return Verdict::admitted;
  }
  Result<void> renew(const AdmissionRequest& request) override {
    Call call = call_of(request);
    return steps_.renew ? steps_.renew(call, request) : Result<void>();
  }

 private:
  Call call_of(const AdmissionRequest& r) const {
    return {core_, *r.target, *r.resource, *r.context, *r.dependencies};
  }

  Core& core_;
  const Steps& steps_;
};

// The first object of a namespace creates it.
class NamespaceAutoProvision final : public AdmissionPlugin {
 public:
  explicit NamespaceAutoProvision(Core& core) : core_(core) {}

  bool needs_preparation(const Registry::Write& write, const WriteContext& context) override {
    const std::string& ns = write.target.ns;
    return write.type == Registry::Write::Type::create && !context.dry_run && !context.bootstrap &&
           !ns.empty() && !core_.find("", "namespaces", "", ns);
  }
  Task<Result<void>> prepare(const Registry::Write* first, WriteContext*) override {
    Registry::Write write;
    write.type = Registry::Write::Type::create;
    write.target.resource = core_.catalog.find("", "v1", "namespaces");
    api::edit<api::metav1::PartialObjectMetadata>(write.object)
        .metadata()
        .set_name(first->target.ns);
    WriteContext internal;
    // If this fails, the object is rejected because its namespace is missing.
    (void)co_await write_one(&core_, std::move(write), std::move(internal));
    co_return Result<void>();
  }

 private:
  Core& core_;
};

// A controller creates a namespace's default ServiceAccount a moment after the namespace.
class DefaultAccountWait final : public AdmissionPlugin {
 public:
  explicit DefaultAccountWait(Core& core) : core_(core) {}

  bool needs_preparation(const Registry::Write& write, const WriteContext&) override {
    const Target& t = write.target;
    const bool creates = write.type == Registry::Write::Type::create && t.subresource.empty();
    if (!creates || !is_pods(*t.resource) || t.ns.empty()) return false;
    const auto& name = api::corev1::Pod(write.object).spec().service_account_name();
    return (name.empty() || name == "default") && core_.find("", "namespaces", "", t.ns) &&
           !core_.find("", "serviceaccounts", t.ns, "default");
  }
  Task<Result<void>> prepare(const Registry::Write* write, WriteContext* context) override {
    constexpr int kAttempts = 400;
    constexpr Duration kPollPeriod = 5ms;
    for (int i = 0; i < kAttempts && needs_preparation(*write, *context); ++i) {
      co_await core_.env.clock->sleep_for(kPollPeriod);
    }
    co_return Result<void>();
  }

 private:
  Core& core_;
};

std::string bucket_key(EventLimit::Type type, const AdmissionRequest& request) {
  const api::corev1::Event event(*request.object);
  switch (type) {
    case EventLimit::Type::server:
      return {};
    case EventLimit::Type::per_namespace:
      return request.target->ns;
    case EventLimit::Type::per_user:
      return request.context->user ? request.context->user->name : "";
    case EventLimit::Type::per_source_and_object:
      break;
  }
  std::string key;
  const auto source = event.source();
  const auto object = event.involved_object();
  for (const api::String* part :
       {&source.component(), &source.host(), &object.kind(), &object.namespace_(), &object.name(),
        &object.uid(), &object.api_version()}) {
    key += *part + '\n';
  }
  return key;
}

const char* limit_type_name(EventLimit::Type type) {
  switch (type) {
    case EventLimit::Type::server:
      return "Server";
    case EventLimit::Type::per_namespace:
      return "Namespace";
    case EventLimit::Type::per_user:
      return "User";
    case EventLimit::Type::per_source_and_object:
      break;
  }
  return "SourceAndObject";
}

// Limits Event writes globally or per writer. Each write takes a token from every limit.
class EventRateLimit final : public AdmissionPlugin {
 public:
  explicit EventRateLimit(Core& core) : core_(core) {
    for (const EventLimit& limit : core.options.admission->event_limits)
      limits_.push_back({limit, LruMap<Bucket>(limit.buckets)});
  }

  bool handles(const api::Resource& r) const override { return r.is("", "events"); }

  Result<Verdict> validate(const AdmissionRequest& request) override {
    const bool event = request.object && request.resource->is("", "events");
    if (!event || !request.target->subresource.empty() || request.context->dry_run)
      return Verdict::admitted;
    std::vector<std::string> exceeded;
    for (Buckets& buckets : limits_) {
      const std::string key = bucket_key(buckets.limit.type, request);
      if (buckets.take(key, core_.env.clock->now())) continue;
      exceeded.push_back(fmt::format("limit reached on type {} for key {}",
                                     limit_type_name(buckets.limit.type), key));
    }
    if (exceeded.empty()) return Verdict::admitted;
    return Error{Code::too_many_requests, join(exceeded, ", ")};
  }

 private:
  struct Bucket {
    double tokens = 0;
    TimePoint refilled_at{};
  };
  struct Buckets {
    EventLimit limit;
    LruMap<Bucket> by_key;

    bool take(const std::string& key, TimePoint now) {
      if (!by_key.find(key)) by_key[key] = {limit.burst, now};
      Bucket& bucket = by_key[key];
      const std::chrono::duration<double> since = now - bucket.refilled_at;
      bucket.tokens = std::min(limit.burst, bucket.tokens + since.count() * limit.per_second);
      bucket.refilled_at = now;
      if (bucket.tokens < 1) return false;
      bucket.tokens -= 1;
      return true;
    }
  };

  Core& core_;
  std::deque<Buckets> limits_;
};

// A pod gets the labels of its Binding.
class PodTopologyLabels final : public AdmissionPlugin {
 public:
  explicit PodTopologyLabels(Core& core) : core_(core) {}

  bool handles(const api::Resource& r) const override { return is_pods(r) || r.is("", "bindings"); }
  Result<void> mutate(const AdmissionRequest& request) override {
    Value& doc = *request.object;
    if (is_for_binding(request)) {
      const auto target = api::corev1::Binding(doc).target();
      if (target.kind() == "Node") copy_topology(core_, target.name(), doc);
    } else if (!request.old) {
      copy_topology(core_, api::corev1::Pod(doc).spec().node_name(), doc);
    }
    return {};
  }

 private:
  Core& core_;
};

}  // namespace

std::vector<PluginEntry> builtin_plugins(Core& core) {
  std::vector<PluginEntry> out{
      {Plugin::namespace_auto_provision, std::make_shared<NamespaceAutoProvision>(core)},
      {Plugin::service_account, std::make_shared<DefaultAccountWait>(core)},
      {Plugin::event_rate_limit, std::make_shared<EventRateLimit>(core)},
      {Plugin::pod_topology_labels, std::make_shared<PodTopologyLabels>(core)}};
  for (const Steps& steps : kSteps) {
    out.push_back({steps.position, std::make_shared<StepsPlugin>(core, steps)});
  }
  return out;
}

}  // namespace skiff::registry::admission
