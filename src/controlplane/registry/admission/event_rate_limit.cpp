#include "admission/event_rate_limit.hpp"

#include <algorithm>

#include "skiff/api/views/core.hpp"
#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::registry {
namespace {

namespace corev1 = api::corev1;

std::string key_of(EventLimit::Type type, const AdmissionRequest& request) {
  const corev1::Event event(*request.object);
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

const char* name_of(EventLimit::Type type) {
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

}  // namespace

EventRateLimiter::EventRateLimiter(const std::vector<EventLimit>& limits) {
  for (const EventLimit& limit : limits) limits_.push_back({limit, LruMap<Bucket>(limit.buckets)});
}

bool EventRateLimiter::Buckets::take(const std::string& key, TimePoint now) {
  if (!by_key.find(key)) by_key[key] = {limit.burst, now};
  Bucket& bucket = by_key[key];
  const std::chrono::duration<double> since = now - bucket.refilled_at;
  bucket.tokens = std::min(limit.burst, bucket.tokens + since.count() * limit.per_second);
  bucket.refilled_at = now;
  if (bucket.tokens < 1) return false;
  bucket.tokens -= 1;
  return true;
}

Result<void> EventRateLimiter::admit(const AdmissionRequest& request, TimePoint now) {
  const bool event = request.object && request.resource->is("", "events");
  if (limits_.empty() || !event || request.context->dry_run) return {};
  std::string exceeded;
  for (Buckets& buckets : limits_) {
    const std::string key = key_of(buckets.limit.type, request);
    if (buckets.take(key, now)) continue;
    if (!exceeded.empty()) exceeded += ", ";
    exceeded +=
        "limit reached on type " + std::string(name_of(buckets.limit.type)) + " for key " + key;
  }
  if (exceeded.empty()) return {};
  return Error{Code::too_many_requests, exceeded};
}

}  // namespace skiff::registry
