#include "network/load_balancer_plan.hpp"

#include <catch2/catch_test_macros.hpp>

using namespace skiff;
using namespace skiff::controllers;

namespace {

Value yaml(const std::string& text) { return api::parse_yaml(text).value(); }

ObjectPtr node(const std::string& name, const std::string& ip, const std::string& ready = "True",
               const std::string& labels = "{}") {
  return api::Object::make(yaml("{metadata: {name: " + name + ", labels: " + labels +
                                "}, status: {addresses: [{type: Hostname, address: " + name +
                                "}, {type: InternalIP, " + "address: " + ip +
                                "}], conditions: [{type: Ready, status: '" + ready + "'}]}}"));
}

std::string addresses(const Value& status) {
  std::string out;
  for (const Value& i : status["ingress"].items()) out += i["ip"].as_string() + " ";
  return out;
}

}  // namespace

TEST_CASE("load balancers have the addresses of nodes") {
  const std::vector<ObjectPtr> nodes = {
      node("a", "192.0.2.1"),
      node("b", "192.0.2.2"),
      node("c", "192.0.2.3", "Unknown"),
      node("d", "192.0.2.4", "True",
           "{node.kubernetes.io/exclude-from-external-load-balancers: ''}"),
  };
  const Value all = yaml("{spec: {type: LoadBalancer, ipFamilies: [IPv4]}}");
  CHECK(addresses(balancer_status(all, nodes, {})) == "192.0.2.1 192.0.2.2 ");
  CHECK(balancer_status(all, nodes, {})["ingress"][std::size_t{0}]["ipMode"].as_string() == "VIP");
  const Value local =
      yaml("{spec: {type: LoadBalancer, ipFamilies: [IPv4], externalTrafficPolicy: Local}}");
  CHECK(addresses(balancer_status(local, nodes, {"b", "c"})) == "192.0.2.2 ");
  CHECK(balancer_status(local, nodes, {}) == Value::object());
}

TEST_CASE("which LoadBalancer Services the built-in controller handles") {
  CHECK(wants_balancer(yaml("{spec: {type: LoadBalancer}}")));
  CHECK_FALSE(wants_balancer(yaml("{spec: {type: LoadBalancer, loadBalancerClass: a.example/b}}")));
  CHECK_FALSE(wants_balancer(yaml("{spec: {type: NodePort}}")));
  const Value ports = yaml("{spec: {ports: [{port: 80}, {port: 53, protocol: UDP}]}}");
  CHECK(balancer_ports(ports) == std::vector<std::string>{"TCP/80", "UDP/53"});
}

TEST_CASE("the oldest Service keeps a conflicting port") {
  const auto at = [](const char* time, const char* uid) {
    return api::Object::make(
        yaml("{metadata: {creationTimestamp: '" + std::string(time) + "', uid: " + uid + "}}"));
  };
  const ObjectPtr early = at("2026-01-01T00:00:00Z", "b"), late = at("2026-01-01T00:00:01Z", "a");
  CHECK(is_older(*early, *late));
  CHECK_FALSE(is_older(*late, *early));
  CHECK(is_older(*at("2026-01-01T00:00:00Z", "a"), *early));
}
