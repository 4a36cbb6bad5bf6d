#include "access/webhooks.hpp"

#include "skiff/api/selector.hpp"
#include "skiff/base/log.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::size_t kMaxResponse = 1U << 20U;
constexpr std::size_t kMaxKey = 10'000;  // longer questions are not remembered

std::vector<std::string> strings(const Value& list) {
  std::vector<std::string> out;
  for (const Value& v : list.items()) out.push_back(v.as_string());
  return out;
}

Value list_of(const std::vector<std::string>& items) {
  Value out = Value::array();
  for (const std::string& i : items) out.push_back(i);
  return out;
}

// Posts `document` to the webhook, and retries once if there is no response.
Task<Result<Value>> post(KubeconfigWebhook* client, Value document, Duration timeout) {
  Error reason;
  const std::string body = api::to_json(document);
  for (int attempt = 0; attempt < 2; ++attempt) {
    http::ClientRequest request;
    request.method = http::Method::post;
    request.headers.add("Content-Type", "application/json");
    request.headers.add("Accept", "application/json");
    request.body = body;
    request.timeout = timeout;
    request.max_body = kMaxResponse;
    const auto response = co_await client->request(std::move(request));
    if (response && response->status / 100 == 2) co_return api::parse_json(response->body);
    reason = response ? Error{Code::unavailable, "status " + std::to_string(response->status)}
                      : response.error();
    if (response && response->status < 500) break;
  }
  co_return reason;
}

// Adds the selectors in parsed form (KEP-4601). What cannot be expressed is left out, which only
// makes the request look broader.
void add_selectors(const Attributes& a, Value& attributes) {
  const auto add = [&](const char* selector, const std::string& key, const char* op,
                       const std::vector<std::string>& values) {
    Value requirement = Value::object({{"key", key}, {"operator", op}});
    if (!values.empty()) requirement.set("values", list_of(values));
    attributes.member(selector).member("requirements").push_back(std::move(requirement));
  };
  if (const auto fields = api::FieldSelector::parse(a.field_selector)) {
    for (const auto& [field, equal, value] : fields->requirements()) {
      add("fieldSelector", field, equal ? "In" : "NotIn", {value});
    }
  }
  if (const auto labels = api::LabelSelector::parse(a.label_selector)) {
    using enum api::LabelSelector::Operator;
    for (const auto& [key, op, values] : labels->requirements()) {
      if (op == in || op == not_in) add("labelSelector", key, op == in ? "In" : "NotIn", values);
      if (op == exists) add("labelSelector", key, "Exists", {});
      if (op == not_exists) add("labelSelector", key, "DoesNotExist", {});
    }
  }
}

Value review_request(const registry::User& user, const Attributes& a) {
  Value spec = Value::object();
  if (a.is_resource) {
    Value r = Value::object();
    const auto set = [&](const char* name, const std::string& value) {
      if (!value.empty()) r.set(name, value);
    };
    set("namespace", a.ns);
    set("verb", a.verb);
    set("group", a.group);
    r.set("version", "*");
    set("resource", a.resource);
    set("subresource", a.subresource);
    set("name", a.name);
    add_selectors(a, r);
    spec.set("resourceAttributes", std::move(r));
  } else {
    spec.set("nonResourceAttributes", Value::object({{"path", a.path}, {"verb", a.verb}}));
  }
  spec.set("user", user.name);
  if (!user.groups.empty()) spec.set("groups", list_of(user.groups));
  if (!user.uid.empty()) spec.set("uid", user.uid);
  for (const auto& [key, values] : user.extra) spec.member("extra").set(key, list_of(values));
  return spec;
}

}  // namespace

TokenWebhook::TokenWebhook(Env env, client::ClusterAccess access, std::string version,
                           Duration keep)
    : env_(env), client_(env, std::move(access)), version_(std::move(version)), keep_(keep) {}

Task<Result<registry::User>> TokenWebhook::authenticate(std::string token) {
  const std::string key = pki::sha256(token);  // secrets are not kept
  if (const auto* known = known_.find(key, env_.clock->now())) co_return *known;
  Value review = Value::object({{"kind", "TokenReview"}, {"metadata", Value::object()}});
  review.set("apiVersion", "authentication.k8s.io/" + version_);
  review.set("spec", Value::object({{"token", token}}));
  const auto response = co_await post(&client_, std::move(review), 30s);
  if (!response) {
    log::warn("apiserver", "token authentication webhook request failed",
              {{"error", response.error()}});
    co_return Error{Code::unauthorized, "token authentication webhook request failed"};
  }
  const Value& status = (*response)["status"];
  if (!status["authenticated"].as_bool()) {
    co_return Error{Code::unauthorized, status["error"].as_string()};
  }
  registry::User user;
  const Value& info = status["user"];
  user.name = info["username"].as_string();
  user.uid = info["uid"].as_string();
  user.groups = strings(info["groups"]);
  for (const api::Member& m : info["extra"].members()) {
    user.extra.emplace_back(m.name, strings(m.value));
  }
  if (keep_ > Duration::zero()) known_.add(key, env_.clock->now() + keep_, user);
  co_return user;
}

AccessWebhook::AccessWebhook(Env env, client::ClusterAccess access, AccessWebhookOptions options)
    : env_(env), client_(env, std::move(access)), options_(std::move(options)) {}

// A false match condition skips the webhook. An evaluation error counts as a webhook failure.
std::optional<Decision> AccessWebhook::precheck(const Value& spec) const {
  api::cel::Bindings bindings;
  bindings.documents.emplace("request", &spec);
  bool failed = false;
  for (const api::cel::Program& condition : options_.conditions) {
    const auto verdict = condition.evaluate(bindings);
    if (!verdict) failed = true;
    if (verdict && !verdict->as_bool()) return Decision::no_opinion;
  }
  if (!failed) return std::nullopt;
  return options_.deny_on_error ? Decision::deny : Decision::no_opinion;
}

Task<Result<Value>> AccessWebhook::call_webhook(Value spec) {
  if (options_.version == "v1beta1" && spec.has("groups")) {
    spec.set("group", spec["groups"]);  // the field's name in v1beta1
    spec.erase("groups");
  }
  Value review = Value::object({{"kind", "SubjectAccessReview"}, {"metadata", Value::object()}});
  review.set("apiVersion", "authorization.k8s.io/" + options_.version);
  review.set("spec", std::move(spec));
  return post(&client_, std::move(review), options_.timeout);
}

std::optional<Authorization> AccessWebhook::decide_locally(const User& user,
                                                           const Attributes& a) const {
  const Value spec = review_request(user, a);
  if (const auto decided = precheck(spec)) return Authorization{*decided, ""};
  if (const auto* known = known_.find(api::to_json(spec), env_.clock->now())) return *known;
  return std::nullopt;
}

Task<Authorization> AccessWebhook::call(const User* user, const Attributes* a) {
  Value spec = review_request(*user, *a);
  const std::string key = api::to_json(spec);
  Authorization result;
  const auto response = co_await call_webhook(std::move(spec));
  if (!response) {
    log::warn("apiserver", "authorization webhook request failed",
              {{"webhook", options_.name}, {"error", response.error()}});
    if (options_.deny_on_error) result.decision = Decision::deny;
    co_return result;
  }
  const Value& status = (*response)["status"];
  if (status["allowed"].as_bool()) result.decision = Decision::allow;
  if (status["denied"].as_bool()) result.decision = Decision::deny;
  result.reason = status["reason"].as_string();
  const Duration keep = result.allowed() ? options_.authorized_ttl : options_.unauthorized_ttl;
  if (keep > Duration::zero() && key.size() <= kMaxKey) {
    known_.add(key, env_.clock->now() + keep, result);
  }
  co_return result;
}

}  // namespace skiff::apiserver
