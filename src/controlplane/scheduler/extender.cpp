#include "extender.hpp"

#include <algorithm>

#include "skiff/api/record.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/controlplane/scheduler/plugin.hpp"
#include "skiff/lib/base/log.hpp"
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

// The messages have Go's field names, which Go reads in any case.
struct MetaPod {
  std::string uid;

  void json_fields(api::JsonFields& f) { f("UID", uid); }
};

template <class Pod>
struct ExtenderVictims {
  std::vector<Pod> pods;

  void json_fields(api::JsonFields& f) { f("Pods", pods); }
};

// Both the arguments and the result of preempt.
struct PreemptionMessage {
  Value pod;
  std::map<std::string, ExtenderVictims<Value>> victims;
  std::map<std::string, ExtenderVictims<MetaPod>> meta_victims;

  void json_fields(api::JsonFields& f) {
    f.ignore_case();
    f("Pod", pod);
    f.omit_empty("NodeNameToVictims", victims);
    f.omit_empty("NodeNameToMetaVictims", meta_victims);
  }
};

// The arguments of filter and prioritize, and the results of filter and bind.
struct ExtenderMessage {
  Value pod;
  std::optional<api::ItemList<Value>> nodes;
  std::optional<std::vector<std::string>> node_names;
  std::map<std::string, std::string> failed, unresolvable;  // reasons by node
  std::string error;

  void json_fields(api::JsonFields& f) {
    f.ignore_case();
    f("Pod", pod);
    f.object("Nodes").visit(nodes);  // as upstream, null if empty
    f.object("NodeNames").visit(node_names);
    f.omit_empty("FailedNodes", failed);
    f.omit_empty("FailedAndUnresolvableNodes", unresolvable);
    f.omit_empty("Error", error);
  }
};

struct HostPriority {
  std::string host;
  std::int32_t score = 0;

  void json_fields(api::JsonFields& f) {
    f.ignore_case();
    f("Host", host);
    f("Score", score);
  }
};

// Go writes an empty list as null.
template <class T = ExtenderMessage>
Result<T> decode_reply(const Result<Value>& reply) {
  if (!reply) return reply.error();
  if (reply->is_null()) return T();
  return api::decode_record<T>(*reply);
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
  co_return api::parse_stored_json(result->body);
}

Value Extender::arguments(const PodInfo& pod, const ExtenderNodes& nodes) const {
  ExtenderMessage out{pod.object->json()};
  if (options_.node_cache_capable) {
    out.node_names.emplace();
    for (const auto& node : nodes) out.node_names->push_back(node->name());
  } else {
    out.nodes.emplace();
    for (const auto& node : nodes) out.nodes->items.push_back(node->json());
  }
  return api::encode_record(out);
}

Task<Result<ExtenderNodes>> Extender::filter(PodInfoPtr pod, ExtenderNodes nodes,
                                             std::map<std::string, std::size_t>* reasons) {
  if (options_.filter_verb.empty() || nodes.empty() || !is_interested(*pod)) co_return nodes;
  const auto result =
      decode_reply(co_await send_request(options_.filter_verb, arguments(*pod, nodes)));
  const std::string error = result ? result->error : result.error().message;
  if (!error.empty()) {
    if (!options_.ignorable) co_return unavailable(error);
    log::warn("scheduler", "skipping ignorable extender after an error",
              {{"url", options_.url}, {"error", error}});
    co_return nodes;
  }
  std::set<std::string> passed;
  if (options_.node_cache_capable && result->node_names) {
    passed.insert(result->node_names->begin(), result->node_names->end());
  } else if (result->nodes) {
    for (const Value& node : result->nodes->items) passed.insert(corev1::Node(node).name());
  }
  for (const auto& [node, reason] : result->failed) ++(*reasons)[reason];
  for (const auto& [node, reason] : result->unresolvable) ++(*reasons)[reason];
  std::erase_if(nodes, [&](const auto& node) { return !passed.contains(node->name()); });
  co_return nodes;
}

Task<std::map<std::string, std::int64_t>> Extender::prioritize(PodInfoPtr pod,
                                                               ExtenderNodes nodes) {
  std::map<std::string, std::int64_t> out;
  if (options_.prioritize_verb.empty() || nodes.empty() || !is_interested(*pod)) co_return out;
  const auto result = decode_reply<std::vector<HostPriority>>(
      co_await send_request(options_.prioritize_verb, arguments(*pod, nodes)));
  if (!result) {
    log::warn("scheduler", "failed to get scores from extender",
              {{"url", options_.url}, {"error", result.error()}});
    co_return out;
  }
  for (const HostPriority& item : *result) {
    out[item.host] = kMaxNodeScore / kMaxExtenderScore * item.score * options_.weight;
  }
  co_return out;
}

Task<Result<VictimsByNode>> Extender::preempt(PodInfoPtr pod, VictimsByNode candidates,
                                              const Snapshot* snapshot) {
  if (options_.preempt_verb.empty() || candidates.empty() || !is_interested(*pod))
    co_return candidates;
  PreemptionMessage message{pod->object->json()};
  for (const auto& [name, uids] : candidates) {
    const NodeInfo* node = snapshot->find(name);
    if (node == nullptr) continue;
    for (const PodInfoPtr& victim : node->pods) {
      if (std::ranges::count(uids, victim->uid) == 0) continue;
      if (options_.node_cache_capable) {
        message.meta_victims[name].pods.push_back({victim->uid});
      } else {
        message.victims[name].pods.push_back(victim->object->json());
      }
    }
  }
  const auto result = decode_reply<PreemptionMessage>(
      co_await send_request(options_.preempt_verb, api::encode_record(message)));
  if (!result && options_.ignorable) co_return candidates;
  if (!result) co_return result.error();
  VictimsByNode accepted;
  for (const auto& [node, victims] : result->meta_victims) {
    if (!candidates.contains(node)) continue;
    // Such a node would win, and the pod would wait there for nothing.
    if (victims.pods.empty() && options_.ignorable) continue;
    if (victims.pods.empty())
      co_return unavailable("an extender named no preemption victim on node " + node);
    std::vector<std::string>& uids = accepted[node];
    for (const MetaPod& victim : victims.pods) uids.push_back(victim.uid);
  }
  co_return accepted;
}

Task<Result<bool>> Extender::bind(PodInfoPtr pod, std::string node) {
  if (options_.bind_verb.empty() || !is_interested(*pod)) co_return false;
  Value body = Value::object({{"PodName", pod->key.name},
                              {"PodNamespace", pod->key.ns},
                              {"PodUID", pod->uid},
                              {"Node", node}});
  SKIFF_CO_TRY(const ExtenderMessage result,
               decode_reply(co_await send_request(options_.bind_verb, std::move(body))));
  if (!result.error.empty()) co_return unavailable(result.error);
  co_return true;
}

}  // namespace skiff::scheduler
