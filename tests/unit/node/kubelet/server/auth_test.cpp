// Tests the kubelet API's authentication, authorization and /configz.
#include <catch2/catch_test_macros.hpp>

#include "server/auth.hpp"
#include "server/node_api.hpp"
#include "support/loop.hpp"

namespace auth_test {

using namespace skiff;
using namespace skiff::kubelet;
using api::Value;

namespace {

// Knows the token "good" of the user "prometheus", who may `get` nodes/metrics and nodes/pods.
class Reviewer final : public client::Client {
 public:
  Task<Result<api::ObjectPtr>> create(client::Ref ref, Value review,
                                      client::WriteOptions) override {
    ++asked;
    if (away) co_return Error{Code::unavailable, "the API is away"};
    const Value spec = review["spec"];
    if (spec["token"].as_string() == "slow") co_await clock->sleep_for(1h);
    Value& status = review.member("status");
    if (ref.resource == "tokenreviews") {
      const bool good = spec["token"].as_string() == "good";
      status.set("authenticated", good);
      if (good) status.member("user").set("username", "prometheus");
    } else {
      const Value& wanted = spec["resourceAttributes"];
      const auto& sub = wanted["subresource"].as_string();
      status.set("allowed", spec["user"].as_string() == "prometheus" && !revoked &&
                                wanted["verb"].as_string() == "get" &&
                                wanted["name"].as_string() == "n1" &&
                                (sub == "metrics" || sub == "pods"));
    }
    co_return api::Object::make(review);
  }

  // No other call is expected.
  Task<Result<api::ObjectPtr>> get(client::Ref) override { co_return other(); }
  Task<Result<client::List>> list(client::Ref, client::ListOptions) override { co_return other(); }
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(client::Ref,
                                                           client::ListOptions) override {
    co_return other();
  }
  Task<Result<api::ObjectPtr>> update(client::Ref, Value, client::WriteOptions) override {
    co_return other();
  }
  Task<Result<api::ObjectPtr>> patch(client::Ref, api::PatchType, Value,
                                     client::WriteOptions) override {
    co_return other();
  }
  Task<Result<api::ObjectPtr>> remove(client::Ref, client::DeleteOptions) override {
    co_return other();
  }
  Task<std::vector<Result<api::ObjectPtr>>> batch(std::vector<client::Write>) override {
    co_return std::vector<Result<api::ObjectPtr>>();
  }
  static Error other() { return {Code::internal, "this is not asked"}; }

  Clock* clock = nullptr;  // for the token "slow"
  int asked = 0;
  bool away = false;
  bool revoked = false;
};

std::string name_of(const Result<void>& allowed) {
  if (allowed) return "in";
  switch (allowed.error().code) {
    case Code::unauthorized:
      return "unauthorized";
    case Code::forbidden:
      return "forbidden";
    default:
      return allowed.error().message;
  }
}

struct Fixture {
  skiff::test::Loop loop;
  skiff::test::Tasks tasks{loop};
  Reviewer api;
  Options options = [] {
    Options o;
    o.node_name = "n1";
    return o;
  }();
  KubeletAuth access{loop.env, api, options};

  // Returns "in" if the request is allowed, else the cause.
  std::string authorize(const std::string& path, const std::string& token,
                        const std::string& certificate = "",
                        http::Method method = http::Method::get) {
    http::Request request;
    request.method = method;
    request.path = path;
    if (!token.empty()) request.headers.add("Authorization", "Bearer " + token);
    auto connection = std::make_shared<http::ConnectionInfo>();
    if (!certificate.empty()) {
      http::ClientCertificate shown;
      shown.common_name = shown.der = certificate;
      if (certificate.starts_with("system:node:")) shown.organizations = {"system:nodes"};
      connection->client_certificate = std::move(shown);
    }
    request.connection = connection;
    std::string out = "no answer";
    tasks.group.spawn("authorize", run(this, &request, &out));
    loop.run();
    return out;
  }
  static Task<void> run(Fixture* self, const http::Request* request, std::string* out) {
    *out = name_of(co_await self->access.check(request));
  }
};

}  // namespace

TEST_CASE("a token is authorized by its user's roles") {
  Fixture f;
  CHECK(f.authorize("/metrics/cadvisor", "good") == "in");
  CHECK(f.authorize("/pods", "good") == "in");
  CHECK(f.authorize("/stats/summary", "good") == "forbidden");
  CHECK(f.authorize("/configz", "good") == "forbidden");
  CHECK(f.authorize("/metrics", "good", "", http::Method::post) == "forbidden");
  CHECK(f.authorize("/metrics", "bad") == "unauthorized");
  CHECK(f.authorize("/metrics", "") == "unauthorized");
}

TEST_CASE("the API server's certificate needs no role, others do") {
  Fixture f;
  CHECK(f.authorize("/exec/default/web/c", "", "kube-apiserver-kubelet-client") == "in");
  CHECK(f.api.asked == 0);
  CHECK(f.authorize("/metrics", "", "prometheus") == "in");
  CHECK(f.authorize("/metrics", "", "somebody") == "forbidden");
  CHECK(f.authorize("/images", "", "prometheus") == "forbidden");
}

TEST_CASE("other nodes can fetch image layers only") {
  Fixture f;
  CHECK(f.authorize("/images/layers/a/b", "", "system:node:n2") == "in");
  CHECK(f.authorize("/images/layers/a/b", "", "system:node:n2", http::Method::post) == "forbidden");
  CHECK(f.authorize("/images/layers/a/b", "", "prometheus") == "forbidden");
  CHECK(f.authorize("/images/layers/a/b", "good") == "forbidden");
  CHECK(f.authorize("/images", "", "system:node:n2") == "forbidden");
}

TEST_CASE("authorization results are cached, but review failures are not") {
  Fixture f;
  f.api.away = true;
  CHECK(f.authorize("/metrics", "good") == "the API is away");
  f.api.away = false;
  CHECK(f.authorize("/metrics", "good") == "in");
  const int asked = f.api.asked;
  f.api.revoked = true;
  CHECK(f.authorize("/metrics", "good") == "in");
  CHECK(f.api.asked == asked);
  f.loop.run(3min);
  CHECK(f.authorize("/metrics", "good") == "forbidden");
}

TEST_CASE("one client's pending reviews do not keep another client out") {
  Fixture f;
  f.api.clock = &f.loop.clock;
  auto connection = std::make_shared<http::ConnectionInfo>();
  connection->peer_address = "10.42.0.9";
  http::Request slow;
  slow.path = "/metrics";
  slow.headers.add("Authorization", "Bearer slow");
  slow.connection = connection;
  int refused = 0;
  const auto ask = [&]() -> Task<void> {
    const Result<void> allowed = co_await f.access.check(&slow);
    if (!allowed && allowed.error().code == Code::too_many_requests) ++refused;
  };
  for (int i = 0; i < 300; ++i) f.tasks.group.spawn("slow", ask());
  f.loop.run();
  CHECK(refused == 300 - 256);
  CHECK(f.authorize("/metrics", "good") == "in");
  CHECK(refused == 300 - 255);
  f.loop.run(2h);
}

TEST_CASE("a path is authorized by its subresource or by proxy") {
  using Names = std::vector<std::string>;
  CHECK(subresources_for("/metrics/resource") == Names{"metrics"});
  CHECK(subresources_for("/metricsx") == Names{"proxy"});
  CHECK(subresources_for("/configz") == Names{"configz", "proxy"});
  CHECK(subresources_for("/flagz") == Names{"configz"});
  CHECK(subresources_for("/statusz") == Names{"statusz"});
  CHECK(subresources_for("/exec/default/web/c") == Names{"proxy"});
}

TEST_CASE("configz has the node's settings under upstream's names") {
  Options o;
  o.eviction_soft = {{"memory.available", "1Gi"}};
  o.eviction_soft_grace["memory.available"] = 90s;
  o.node_taints = {"gpu=yes:NoSchedule", "old:NoExecute"};
  const Value config = configz(o)["kubeletconfig"];
  CHECK(config["maxPods"].as_int() == 110);
  CHECK(config["evictionHard"]["nodefs.available"].as_string() == "5%");
  CHECK(config["evictionSoftGracePeriod"]["memory.available"].as_string() == "1m30s");
  CHECK(
      api::to_json(config["registerWithTaints"]) ==
      R"([{"key":"gpu","value":"yes","effect":"NoSchedule"},{"key":"old","effect":"NoExecute"}])");
}

TEST_CASE("configz lists each cluster DNS address") {
  Options o;
  o.cluster_dns = "10.0.0.10,fd00::a";
  const Value config = configz(o)["kubeletconfig"];
  CHECK(config["clusterDNS"].items().size() == 2);
}

}  // namespace auth_test
