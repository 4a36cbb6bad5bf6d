// A test node with a pod network, pods and Services.
#pragma once

#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>

#include "network_fixture.hpp"
#include "skiff/api/client/informer.hpp"
#include "skiff/node/network/network.hpp"
#include "skiff/node/proxy/proxy.hpp"
#include "support/fake_client.hpp"

#define SKIP_UNLESS_ABLE() \
  if (const auto reason = lab::skip_reason(); !reason.empty()) SKIP(reason)

namespace skiff::lab {

using netlink::Prefix;

inline network::Options network_options() {
  network::Options o;
  o.cluster_cidr = *Prefix::parse("10.42.0.0/16");
  o.service_cidr = *Prefix::parse("10.43.0.0/16");
  return o;
}

// Tests of services run twice: with nftables, and with the userspace proxy
// (SKIFF_TEST_PROXY=userspace), where endpoints see the node's address as their client's.
inline bool userspace() {
  const char* mode = std::getenv("SKIFF_TEST_PROXY");
  return mode != nullptr && std::string_view(mode) == "userspace";
}
inline std::string seen_as(const std::string& client, const std::string& node = "10.42.0.1") {
  return userspace() ? node : client;
}

inline const Prefix kRange = *Prefix::parse("10.42.0.0/24");

// A node with its network, and pods on it.
struct Node {
  Namespace home = Namespace::enter_fresh();
  World world;
  network::Network network{world.env, network_options()};

  Node() {
    const auto started = world.run(network.start(kRange));
    if (!started) FAIL(started.error().message);
  }

  std::string attach(const std::string& id, const Namespace& pod) {
    const auto attached = world.run(network.attach({id, pod.path()}));
    if (!attached) FAIL(attached.error().message);
    return attached->address.to_string();
  }
};

// Three servers behind services, and a proxy.
struct Cluster : Node {
  Namespace client = Namespace::make();
  std::vector<Namespace> pods;
  std::vector<std::string> addresses;
  std::vector<std::unique_ptr<Server>> servers;
  test::FakeClient api{world.env};
  client::InformerFactory informers{world.env, api};
  proxy::Proxy proxy;
  TaskGroup group{world.io.get_executor()};

  Cluster() : proxy(world.env, informers, proxy_options()) {
    attach("client", client);
    for (int i = 0; i < 3; ++i) {
      pods.push_back(Namespace::make());
      addresses.push_back(attach(fmt::format("pod-{}", i), pods.back()));
      servers.push_back(std::make_unique<Server>(pods.back(), fmt::format("s{}", i), 8080));
    }
    proxy.start(group);
    informers.start(group);
  }
  Cluster(const Cluster&) = delete;
  Cluster& operator=(const Cluster&) = delete;
  ~Cluster() {
    group.cancel();
    world.run(group.join());
  }

  static proxy::Options proxy_options() {
    proxy::Options o;
    o.node_name = "node";
    o.cluster_cidr = *Prefix::parse("10.42.0.0/16");
    o.userspace = userspace();
    return o;
  }

  void put_service(const std::string& name, const std::string& spec,
                   const std::string& status = "{}") {
    auto object = *api::parse_yaml(fmt::format(
        "{{metadata: {{namespace: d, name: {}}}, spec: {{{}}}, status: {}}}", name, spec, status));
    put(client::resources::kServices.at("d", name), std::move(object));
  }
  // Endpoints by number of the pod; `more` goes into each endpoint's entry.
  void put_slice(const std::string& service, const std::vector<int>& which,
                 const std::string& protocol = "TCP", const std::string& more = "nodeName: node") {
    std::string list;
    for (const int i : which) {
      list += fmt::format("{{addresses: [{}], {}}},", addresses[static_cast<std::size_t>(i)], more);
    }
    auto object = *api::parse_yaml(fmt::format(
        "{{metadata: {{namespace: d, name: {0}-x, labels: {{kubernetes.io/service-name: {0}}}}}, "
        "addressType: IPv4, ports: [{{port: 8080, protocol: {1}}}], endpoints: [{2}]}}",
        service, protocol, list));
    put(client::resources::kEndpointSlices.at("d", service + "-x"), std::move(object));
  }
  void put(const client::Ref& ref, api::Value object) {
    if (const auto old = api.find(ref); old) {
      object.member("metadata").set("resourceVersion", old->resource_version());
      REQUIRE(api.update_now(ref, std::move(object)).has_value());
    } else {
      REQUIRE(api.create_now(ref, std::move(object)).has_value());
    }
  }
  // Runs the loop until the proxy has applied all changes.
  void settle() {
    world.io.restart();
    for (int i = 0; i < 20; ++i) world.io.poll();  // watch events reach the informers
    world.run(proxy.wait_idle());
    INFO(proxy.failure());
    REQUIRE(proxy.failure().empty());
  }
};

}  // namespace skiff::lab
