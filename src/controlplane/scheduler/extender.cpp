#include "extender.hpp"

#include <algorithm>

#include "skiff/controlplane/scheduler/plugin.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::scheduler {
namespace {

using api::Value;

constexpr std::int64_t kMaxExtenderScore = 10;

http::ClientOptions client_options(const ExtenderOptions& o) {
  http::ClientOptions out;
  out.tls.ca_pem = o.ca;
  out.tls.identity = {o.certificate, o.key};
  out.tls.server_name = o.server_name;
  out.tls.insecure_skip_verify = o.insecure;
  return out;
}

// This API uses Go's field names, which Go decodes case-insensitively. Typed views do not.
const Value& field(const Value& document, std::string_view name) {
  static const Value none;
  for (const api::Member& m : document.members()) {
    if (iequals(m.name, name)) return m.value;
  }
  return none;
}

Value encode_victims(const VictimsByNode& candidates, const Snapshot& snapshot, bool only_uids) {
  Value out = Value::object();
  for (const auto& [name, uids] : candidates) {
    const NodeInfo* node = snapshot.find(name);
    if (node == nullptr) continue;
    Value pods = Value::array();
    for (const PodInfoPtr& pod : node->pods) {
      if (std::ranges::find(uids, pod->uid) == uids.end()) continue;
      pods.push_back(only_uids ? Value::object({{"UID", pod->uid}}) : pod->object->json());
    }
    out.set(name, Value::object({{"Pods", std::move(pods)}}));
  }
  return out;
}

}  // namespace

Extender::Extender(Env env, ExtenderOptions options)
    : options_(std::move(options)), client_(env, client_options(options_)) {}

bool Extender::is_interested(const PodInfo& pod) const {
  return options_.managed_resources.empty() ||
         std::ranges::any_of(options_.managed_resources, [&](const std::string& name) {
           return pod.requests.scalar.contains(name);
         });
}

Task<Result<Value>> Extender::send_request(std::string verb, Value body) {
  http::ClientRequest request;
  http::allow_proxy(request);
  request.method = http::Method::post;
  request.url = options_.url + "/" + verb;
  request.headers.add("Content-Type", "application/json");
  request.body = api::to_json(body);
  request.timeout = options_.timeout;
  auto result = co_await client_.request(std::move(request));
  if (!result) co_return annotate(result.error(), options_.url);
  if (result->status != 200) {
    co_return Error{Code::unavailable, fmt::format("failed {} with extender at URL {}, code {}",
                                                   verb, options_.url, result->status)};
  }
  co_return api::parse_json(result->body);
}

Value Extender::arguments(const PodInfo& pod, const ExtenderNodes& nodes) const {
  Value out =
      Value::object({{"Pod", pod.object->json()}, {"Nodes", Value()}, {"NodeNames", Value()}});
  Value list = Value::array();
  if (options_.node_cache_capable) {
    for (const auto& node : nodes) list.push_back(node->name());
    out.set("NodeNames", std::move(list));
  } else {
    for (const auto& node : nodes) list.push_back(node->json());
    out.set("Nodes", Value::object({{"metadata", Value::object()}, {"items", std::move(list)}}));
  }
  return out;
}

Task<Result<ExtenderNodes>> Extender::filter(PodInfoPtr pod, ExtenderNodes nodes,
                                             std::map<std::string, std::size_t>* reasons) {
  if (options_.filter_verb.empty() || nodes.empty() || !is_interested(*pod)) co_return nodes;
  const auto result = co_await send_request(options_.filter_verb, arguments(*pod, nodes));
  const std::string error = result ? field(*result, "Error").as_string() : result.error().message;
  if (!error.empty()) {
    if (!options_.ignorable) co_return unavailable(error);
    log::warn("scheduler", "skipping ignorable extender after an error",
              {{"url", options_.url}, {"error", error}});
    co_return nodes;
  }
  std::set<std::string> passed;
  if (options_.node_cache_capable && !field(*result, "NodeNames").is_null()) {
    for (const Value& name : field(*result, "NodeNames").items()) passed.insert(name.as_string());
  } else {
    for (const Value& node : field(field(*result, "Nodes"), "items").items())
      passed.insert(corev1::Node(node).name());
  }
  for (const char* list : {"FailedNodes", "FailedAndUnresolvableNodes"}) {
    for (const api::Member& m : field(*result, list).members()) ++(*reasons)[m.value.as_string()];
  }
  std::erase_if(nodes, [&](const auto& node) { return !passed.contains(node->name()); });
  co_return nodes;
}

Task<std::map<std::string, std::int64_t>> Extender::prioritize(PodInfoPtr pod,
                                                               ExtenderNodes nodes) {
  std::map<std::string, std::int64_t> out;
  if (options_.prioritize_verb.empty() || nodes.empty() || !is_interested(*pod)) co_return out;
  Value body = arguments(*pod, nodes);
  const auto result = co_await send_request(options_.prioritize_verb, std::move(body));
  if (!result) {
    log::warn("scheduler", "failed to get scores from extender",
              {{"url", options_.url}, {"error", result.error()}});
    co_return out;
  }
  for (const Value& item : result->items()) {
    out[field(item, "Host").as_string()] =
        field(item, "Score").as_int() * options_.weight * (kMaxNodeScore / kMaxExtenderScore);
  }
  co_return out;
}

Task<Result<VictimsByNode>> Extender::preempt(PodInfoPtr pod, VictimsByNode candidates,
                                              const Snapshot* snapshot) {
  if (options_.preempt_verb.empty() || candidates.empty() || !is_interested(*pod))
    co_return candidates;
  Value body = Value::object({{"Pod", pod->object->json()}});
  body.set(options_.node_cache_capable ? "NodeNameToMetaVictims" : "NodeNameToVictims",
           encode_victims(candidates, *snapshot, options_.node_cache_capable));
  const auto result = co_await send_request(options_.preempt_verb, std::move(body));
  if (!result && options_.ignorable) co_return candidates;
  if (!result) co_return result.error();
  VictimsByNode accepted;
  for (const api::Member& node : field(*result, "NodeNameToMetaVictims").members()) {
    if (!candidates.contains(node.name)) continue;
    std::vector<std::string>& uids = accepted[node.name];
    for (const Value& victim : field(node.value, "Pods").items())
      uids.push_back(field(victim, "UID").as_string());
  }
  co_return accepted;
}

Task<Result<bool>> Extender::bind(PodInfoPtr pod, std::string node) {
  if (options_.bind_verb.empty() || !is_interested(*pod)) co_return false;
  Value body = Value::object({{"PodName", pod->key.name},
                              {"PodNamespace", pod->key.ns},
                              {"PodUID", pod->uid},
                              {"Node", std::move(node)}});
  SKIFF_CO_TRY(const Value result, co_await send_request(options_.bind_verb, std::move(body)));
  const std::string& error_message = field(result, "Error").as_string();
  if (!error_message.empty()) co_return Error{Code::unavailable, error_message};
  co_return true;
}

}  // namespace skiff::scheduler
