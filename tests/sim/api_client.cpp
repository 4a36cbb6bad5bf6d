#include "api_client.hpp"

#include <fmt/format.h>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::sim {
namespace {

using Verb = ApiCall::Verb;

const std::string kCore = "/api/v1/namespaces/default";
const std::string kMaps = kCore + "/configmaps";
const std::string kBudgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";

std::string named(const std::string& name, const std::string& rest = "") {
  return fmt::format(R"({{"metadata":{{"name":"{0}"}}{1}{2}}})", name, rest.empty() ? "" : ",",
                     rest);
}

store::Revision revision_of(const api::Value& object) {
  return parse_integer(object["metadata"]["resourceVersion"].as_string()).value_or(0);
}

ApiVersion version_of(const api::Value& map) {
  return {map["metadata"]["name"].as_string(), revision_of(map), map["data"]["v"].as_string()};
}

ApiRequest request_for(const ApiCall& call) {
  const std::string one = kMaps + "/" + call.name;
  const std::string expected = call.expected == 0 ? "" : std::to_string(call.expected);
  const std::string data = fmt::format(R"("data":{{"v":"{}"}})", call.value);
  switch (call.verb) {
    case Verb::get:
      return {"GET", one, ""};
    case Verb::list:
      return {"GET", kMaps, ""};
    case Verb::watch:
      return {"GET", kMaps + "?watch=1&timeoutSeconds=1&resourceVersion=" + expected, ""};
    case Verb::create:
      return {"POST", kMaps, named(call.name, data)};
    case Verb::update:
      return {"PUT", one,
              fmt::format(R"({{"metadata":{{"name":"{}","resourceVersion":"{}"}},{}}})", call.name,
                          expected, data)};
    case Verb::patch:
      return {"PATCH", one, "{" + data + "}"};
    case Verb::remove:
      return {"DELETE", one, ""};
    case Verb::remove_all:
      break;
  }
  return {"DELETE", kMaps, ""};
}

// Returns false for a response that says nothing about the ConfigMaps.
bool is_definite(const ApiCall& call, int status) {
  if (status == 0 || status == 429 || status == 503 || status == 504) return false;
  if (call.verb == Verb::watch) return status != 410;
  return call.verb != Verb::create || status != 404;  // the namespace may not exist yet
}

}  // namespace

ApiClient::ApiClient(ClientContext& context, ApiHistory& history, int host)
    : context_(context),
      history_(history),
      host_(host),
      rng_(context.world.rng("api-client" + std::to_string(host))),
      caller_(context, host) {}

Task<void> ApiClient::run() {
  while (!context_.stopping) {
    const std::size_t choice = rng_.below(100);
    if (choice < 2) {
      co_await compete_for_evictions();
    } else if (choice < 10) {
      co_await compete_for_quota();
    } else {
      co_await use_config_maps();
    }
    // Without a pause, the next server may not have applied the last write.
    if (rng_.chance(0.4)) co_await context_.world.sleep(rng_.between(1ms, 400ms));
  }
}

Task<Response> ApiClient::send(ApiRequest request) {
  Node& node = *rng_.pick(context_.servers);
  const std::string line = request.method + " " + request.target + " " + request.body;
  context_.world.note("request", host_, node.host(), 0, line);
  std::function<void(Node&, Reply)> deliver = [request](Node& to, Reply reply) {
    to.request(request, std::move(reply));
  };
  std::optional<Response> received = co_await caller_.call(node, std::move(deliver));
  Response response = std::move(received).value_or(Response());
  context_.world.note("response", host_, node.host(), response.status, response.body);
  if (response.status == 0 || response.status >= 500) {
    context_.world.count(Count::unknown);
  } else if (response.status >= 400) {
    context_.world.count(Count::rejections);
  } else {
    context_.world.count(request.method == "GET" ? Count::reads : Count::writes);
  }
  co_return response;
}

Task<void> ApiClient::send_and_discard(ApiRequest request) {
  (void)co_await send(std::move(request));
}

Task<void> ApiClient::send_all(std::vector<ApiRequest> requests) {
  TaskGroup group(context_.world.executor());
  for (ApiRequest& request : requests) group.spawn("request", send_and_discard(std::move(request)));
  co_await group.join();
}

// There are few names and values, so that many writes conflict or change nothing.
ApiCall ApiClient::choose_call() {
  static const std::vector<Verb> kVerbs = {Verb::get,    Verb::get,    Verb::list,   Verb::create,
                                           Verb::create, Verb::update, Verb::update, Verb::patch,
                                           Verb::patch,  Verb::patch,  Verb::remove};
  if (rng_.chance(0.3)) name_ = "c" + std::to_string(rng_.below(4));
  ApiCall call;
  call.verb = rng_.chance(0.02) ? Verb::remove_all : rng_.pick(kVerbs);
  call.name = name_;
  call.value = std::to_string(rng_.below(2));
  if (call.verb == Verb::update && rng_.chance(0.7)) call.expected = seen_[name_];
  if (watched_ != 0 && rng_.chance(0.02)) {
    call.verb = Verb::watch;
    call.expected = watched_;
  }
  call.predecessors = history_.size();
  return call;
}

Task<void> ApiClient::use_config_maps() {
  ApiCall call = choose_call();
  const ApiRequest request = request_for(call);
  const Response response = co_await send(request);
  if (response.status == 410) watched_ = 0;
  if (!is_definite(call, response.status)) co_return;
  call.status = response.status;
  call.newest = context_.checker.newest();
  call.description =
      fmt::format("client {} at {:.3f} s: {} {} {} got {} {}", host_,
                  std::chrono::duration<double>(context_.world.now()).count(), request.method,
                  request.target, request.body, response.status, response.body.substr(0, 200));
  if (response.status / 100 == 2) read_response(call, response.body);
  history_.push_back(std::move(call));
}

void ApiClient::read_response(ApiCall& call, const std::string& body) {
  if (call.verb == Verb::remove || call.verb == Verb::remove_all) return;
  if (call.verb == Verb::watch) {
    for (const std::string_view line : split(body, '\n')) {
      if (line.empty()) continue;
      const api::Value event = api::parse_json(line).value();
      if (event["type"].as_string() == "ERROR") {
        watched_ = 0;
        return;
      }
      call.returned.push_back(version_of(event["object"]));
      call.returned.back().deleted = event["type"].as_string() == "DELETED";
      watched_ = call.returned.back().revision;
    }
    return;
  }
  const api::Value document = api::parse_json(body).value();
  if (call.verb == Verb::list) {
    call.list_revision = revision_of(document);
    if (watched_ == 0) watched_ = call.list_revision;
    for (const api::Value& item : document["items"].items()) {
      call.returned.push_back(version_of(item));
    }
  } else {
    call.returned.push_back(version_of(document));
  }
  for (const ApiVersion& version : call.returned) seen_[version.name] = version.revision;
}

// Secrets follow the quota at once, so their servers may not have seen it yet.
Task<void> ApiClient::compete_for_quota() {
  const std::string limit = fmt::format(R"("spec":{{"hard":{{"secrets":"{}"}}}})", kSecretQuota);
  const ApiRequest quota{"POST", kCore + "/resourcequotas", named("secrets", limit)};
  const Response response = co_await send(quota);
  if (response.status != 201 && response.status != 409) co_return;
  std::vector<ApiRequest> requests;
  const bool create = rng_.chance(0.5);
  for (int i = 0; i < 4; ++i) {
    const std::string name = "s" + std::to_string(rng_.below(3 * kSecretQuota));
    if (create) {
      requests.push_back({"POST", kCore + "/secrets", named(name)});
    } else {
      requests.push_back({"DELETE", kCore + "/secrets/" + name, ""});
    }
  }
  co_await send_all(std::move(requests));
}

// Plays the kubelet and the disruption controller, and then evicts all pods of a new budget.
Task<void> ApiClient::compete_for_evictions() {
  const std::string round = fmt::format("r{}x{}", host_, ++rounds_);
  const std::string labels = fmt::format(R"({{"round":"{}"}})", round);
  std::vector<ApiRequest> steps, evictions;
  steps.push_back({"POST", kCore + "/serviceaccounts", named(round)});
  for (int i = 0; i < kPodsPerBudget; ++i) {
    const std::string name = fmt::format("{}-{}", round, i), pod = kCore + "/pods/" + name;
    steps.push_back({"POST", kCore + "/pods",
                     fmt::format(R"({{"metadata":{{"name":"{}","labels":{}}},"spec":{{)"
                                 R"("serviceAccountName":"{}","nodeName":"n",)"
                                 R"("containers":[{{"name":"c","image":"x"}}]}}}})",
                                 name, labels, round)});
    steps.push_back(
        {"PATCH", pod + "/status",
         R"({"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}})"});
    evictions.push_back({"POST", pod + "/eviction", named(name)});
  }
  const std::string spec =
      R"("spec":{"maxUnavailable":1,"selector":{"matchLabels":)" + labels + "}}";
  steps.push_back({"POST", kBudgets, named(round, spec)});
  steps.push_back({"PATCH", kBudgets + "/" + round + "/status",
                   R"({"status":{"observedGeneration":1,"disruptionsAllowed":1}})"});
  // No step is repeated, because a late copy of the last one would allow a second eviction.
  for (ApiRequest& step : steps) {
    const Response response = co_await send(std::move(step));
    if (response.status / 100 != 2) co_return;
  }
  co_await send_all(std::move(evictions));
}

}  // namespace skiff::sim
