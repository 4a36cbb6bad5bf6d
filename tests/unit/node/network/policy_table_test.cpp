#include "policy_table.hpp"

#include <netinet/in.h>

#include <catch2/catch_test_macros.hpp>
#include <random>

#include "skiff/api/editor.hpp"

namespace policy_table_test {

using namespace skiff;
using namespace skiff::network;
using api::networkingv1::NetworkPolicy;

namespace {

api::Value yaml(const std::string& text) { return api::parse_yaml(text).value(); }

api::Document<NetworkPolicy> policy(const std::string& spec) {
  return api::Document<NetworkPolicy>(
      yaml("{metadata: {namespace: x, name: p}, spec: " + spec + "}"));
}

api::Document<api::corev1::Pod> pod_document(const std::string& text) {
  return api::Document<api::corev1::Pod>(yaml(text));
}

PolicyPod pod(int number, const char* app) {
  PolicyPod p{IpAddress::v4(0x0a2a0000U + static_cast<unsigned>(number)),
              yaml("{app: " + std::string(app) + "}"),
              {}};
  p.ports = {{"http", IPPROTO_TCP, 8080}};
  return p;
}

std::size_t elements(const nft::Changes& changes) {
  std::size_t n = 0;
  for (const auto* sets : {&changes.added, &changes.removed}) {
    for (const auto& [set, list] : *sets) n += list.size();
  }
  return n;
}

std::size_t members(const nft::Changes& changes, const std::string& set) {
  const auto it = changes.added.find(set);
  return it == changes.added.end() ? 0 : it->second.size();
}

}  // namespace

TEST_CASE("NetworkPolicy parsing") {
  const Policy p = parse_policy(
      *policy("{podSelector: {matchLabels: {app: web}}, policyTypes: [Ingress], ingress: [{from: "
              "[{podSelector: {}}, {namespaceSelector: {}}, {ipBlock: {cidr: 192.0.2.0/24, except: "
              "[192.0.2.7/32]}}], ports: [{port: 80}, {port: 90, endPort: 99, protocol: UDP}, "
              "{port: http}, "
              "{protocol: SCTP}]}, {}]}"));
  CHECK(p.ingress);
  CHECK_FALSE(p.egress);
  REQUIRE(p.in.size() == 2);
  REQUIRE(p.in[0].pods.size() == 2);
  CHECK(p.in[0].pods[0].ns == "x");
  CHECK(p.in[0].pods[1].namespaces.has_value());
  REQUIRE(p.in[0].blocks.size() == 1);
  CHECK(p.in[0].blocks[0].except.size() == 1);
  const std::vector<PolicyPort> ports = {{IPPROTO_TCP, 80, 80, ""},
                                         {IPPROTO_UDP, 90, 99, ""},
                                         {IPPROTO_TCP, 0, 0, "http"},
                                         {IPPROTO_SCTP, 0, 0, ""}};
  CHECK(p.in[0].ports == ports);
  CHECK(p.in[1].all_peers);
  CHECK(p.in[1].ports.empty());
}

TEST_CASE("a pod is not compared with the policies of other namespaces") {
  const auto rounds = [](int namespaces) {
    PolicyTable table;
    for (int i = 0; i < namespaces; ++i) {
      const std::string ns = "n" + std::to_string(i);
      const api::Value own =
          yaml("{metadata: {namespace: " + ns +
               "}, spec: {podSelector: {}, ingress: [{from: [{podSelector: {}}]}]}}");
      table.set_policy({ns, "p"}, NetworkPolicy(own));
      table.set_pod({ns, "a"}, pod(i, "a"), false);
    }
    int count = 1;
    while (table.recompute_some() > 0) ++count;
    CHECK(members(table.take_changes(), "peers") == static_cast<std::size_t>(namespaces));
    return count;
  };
  CHECK(rounds(2000) <= 4 * rounds(500));
}

TEST_CASE("a change of a policy recomputes only the pods that it concerns") {
  PolicyTable table;
  for (int i = 0; i < 3000; ++i) table.set_pod({"x", fmt::to_string(i)}, pod(i, "a"), true);
  table.set_pod({"x", "b"}, pod(3000, "b"), true);
  (void)table.take_changes();
  table.set_policy({"x", "p"}, *policy("{podSelector: {matchLabels: {app: b}}, ingress: [{from: "
                                       "[{podSelector: {matchLabels: {app: b}}}]}]}"));
  CHECK(table.recompute_some() == 0);
  CHECK(members(table.take_changes(), "ingress") == 1);
}

TEST_CASE("after a change of policies, recomputing all pods changes nothing more") {
  std::mt19937 random(1);
  const auto one_of = [&](std::initializer_list<const char*> choices) {
    return choices.begin()[random() % choices.size()];
  };
  const auto selector = [&] {
    return one_of({"{}", "{matchLabels: {app: a}}", "{matchLabels: {app: b}}"});
  };
  PolicyTable table;
  const api::Value labels = yaml("{app: a}");
  for (const char* ns : {"x", "y"}) table.set_namespace(ns, &labels);
  const auto set_pods = [&] {
    for (int i = 0; i < 8; ++i) {
      table.set_pod({i & 1 ? "x" : "y", fmt::to_string(i)}, pod(i, i & 2 ? "a" : "b"), i < 4);
    }
  };
  set_pods();
  for (int step = 0; step < 500; ++step) {
    const api::NamespacedName key{one_of({"x", "y"}), one_of({"p", "q"})};
    const std::string peer =
        fmt::format("{}: {}", one_of({"podSelector", "namespaceSelector"}), selector());
    const api::Value document = yaml(
        fmt::format("{{metadata: {{namespace: {}}}, spec: {{podSelector: {}, {}: [{{{}}}]}}]}}}}",
                    key.ns, selector(), one_of({"ingress: [{from", "egress: [{to"}), peer));
    table.set_policy(key, random() % 3 ? NetworkPolicy(document) : api::absent<NetworkPolicy>());
    (void)table.take_changes();
    set_pods();
    REQUIRE(table.take_changes().empty());
  }
}

TEST_CASE("the namespace with the most policy rules loses first, and stays isolated") {
  PolicyTable table;
  table.set_capacity(200'000);
  const auto set_policies = [&](const std::string& ns, int count, bool exist = true) {
    const api::Value document =
        yaml("{metadata: {namespace: " + ns + "}, spec: {podSelector: {}, ingress: [{}]}}");
    for (int i = 0; i < count; ++i) {
      table.set_policy({ns, fmt::to_string(i)},
                       exist ? NetworkPolicy(document) : api::absent<NetworkPolicy>());
    }
  };
  const auto applied = [&](const std::string& ns) {
    const nft::Changes all = table.take_everything();
    CHECK(members(all, "ingress") >= 1);
    return std::ranges::count_if(
        all.chains, [&](const auto& chain) { return chain.name.starts_with("allow-in/" + ns); });
  };
  table.set_pod({"x", "a"}, pod(1, "a"), true);
  table.set_pod({"y", "a"}, pod(2, "a"), true);
  set_policies("x", 1000);
  const auto alone = applied("x");
  CHECK((alone > 40 && alone < 100));

  set_policies("y", 10);
  CHECK(applied("y") == 10);
  CHECK(applied("x") == alone - 10);
  set_policies("y", 1000);
  CHECK(std::abs(applied("x") - applied("y")) <= 2);
  set_policies("y", 1000, false);
  CHECK(applied("x") == alone);

  table.set_capacity(1);
  table.set_pod({"x", "a"}, pod(1, "a"), true);
  CHECK(applied("x") == 0);
  CHECK_FALSE(table.is_unselected({"x", "a"}));
}

TEST_CASE("unset policyTypes are derived from the rules") {
  CHECK(parse_policy(*policy("{podSelector: {}}")).ingress);
  CHECK_FALSE(parse_policy(*policy("{podSelector: {}}")).egress);
  CHECK(parse_policy(*policy("{podSelector: {}, egress: [{}]}")).egress);
}

TEST_CASE("invalid rules allow nothing") {
  CHECK(parse_policy(*policy("{podSelector: {}, ingress: [{ports: [{port: 0}]}]}")).in.empty());
  const Policy p =
      parse_policy(*policy("{podSelector: {}, ingress: [{from: [{ipBlock: {cidr: x}}]}]}"));
  REQUIRE(p.in.size() == 1);
  CHECK_FALSE(p.in[0].all_peers);
}

TEST_CASE("pods that no policy selects") {
  CHECK(policy_pod(*pod_document("{status: {podIP: 10.42.0.2, phase: Running}}"), false, {})
            .has_value());
  CHECK_FALSE(policy_pod(*pod_document("{status: {phase: Pending}}"), false, {}).has_value());
  CHECK_FALSE(policy_pod(*pod_document("{status: {podIP: 10.42.0.2, phase: Failed}}"), false, {})
                  .has_value());
  CHECK_FALSE(policy_pod(*pod_document("{spec: {hostNetwork: true}, status: {podIP: 192.0.2.1}}"),
                         false, {})
                  .has_value());
  CHECK(policy_pod(*pod_document("{status: {phase: Pending}}"), false, {IpAddress::v4(1)})
            .has_value());
}

TEST_CASE("adding and removing pods changes only set elements") {
  for (const int others : {10, 1000}) {
    PolicyTable table;
    const auto some = policy(
        "{podSelector: {matchLabels: {app: web}}, ingress: [{from: [{podSelector: {matchLabels: "
        "{app: client}}}], ports: [{port: http}]}]}");
    table.set_policy({"x", "p"}, *some);
    for (int i = 0; i < others; ++i) {
      table.set_pod({"x", "p" + std::to_string(i)}, pod(i, i % 2 == 0 ? "client" : "web"), i < 10);
    }
    const nft::Changes all = table.take_everything();
    CHECK(all.chains.size() == 2);  // the policy's, and one shared by all pods that it selects
    CHECK(members(all, "peers") == static_cast<std::size_t>(others) / 2);
    CHECK(members(all, "ingress") == 5);
    CHECK(members(all, "named") == static_cast<std::size_t>(others));

    table.set_pod({"x", "new"}, pod(5000, "client"), false);
    const nft::Changes one = table.take_changes();
    CHECK(one.chains.empty());
    CHECK(elements(one) == 2);
    table.set_pod({"x", "new"}, std::nullopt, false);
    CHECK(elements(table.take_changes()) == 2);

    table.set_policy({"x", "p"}, api::absent<NetworkPolicy>());
    (void)table.take_changes();
    CHECK(table.take_everything().empty());
  }
}

TEST_CASE("namespace selectors follow label changes") {
  PolicyTable table;
  const auto some = policy(
      "{podSelector: {}, ingress: [{from: [{namespaceSelector: {matchLabels: {team: a}}}]}]}");
  table.set_policy({"x", "p"}, *some);
  table.set_pod({"y", "client"}, pod(1, "client"), false);
  CHECK(members(table.take_everything(), "peers") == 0);
  const api::Value a = yaml("{team: a}"), b = yaml("{team: b}");
  table.set_namespace("y", &a);
  CHECK(members(table.take_changes(), "peers") == 1);
  table.set_namespace("y", &b);
  CHECK(table.take_changes().removed.at("peers").size() == 1);
}

TEST_CASE("IPv6 exceptions become an interval set that is deleted with its policy") {
  PolicyTable table(true);
  const auto some = policy(
      "{podSelector: {}, ingress: [{from: [{ipBlock: {cidr: '::/0', except: ['::/127', '::10/124', "
      "'::12/128', '::20/128', '::30/128']}}]}]}");
  table.set_policy({"x", "p"}, *some);
  table.set_pod({"x", "a"}, PolicyPod{*IpAddress::parse("fd00::1"), {}, {}}, true);
  const nft::Changes changes = table.take_changes();
  REQUIRE(changes.sets.size() == 1);
  const nft::Intervals expected{{2, 0xf}, {0x21, 0x2f}, {0x31, ~nft::Interval::Number{0}}};
  CHECK(changes.sets.begin()->second->intervals == expected);
  table.set_policy({"x", "p"}, api::absent<NetworkPolicy>());
  CHECK(table.take_changes().dropped_sets.size() == 1);
}

TEST_CASE("when the kernel refuses the table, only large policies fail closed") {
  PolicyTable table;
  std::string rules;
  for (int port = 1; port < 200; ++port)
    rules += "{ports: [{port: " + std::to_string(port) + "}]},";
  const auto large = policy("{podSelector: {}, ingress: [" + rules + "]}");
  const auto small = policy("{podSelector: {}, ingress: [{}]}");
  table.set_policy({"x", "p"}, *large);
  table.set_policy({"y", "p"}, *small);
  table.set_pod({"x", "a"}, pod(1, "a"), true);
  table.set_pod({"y", "b"}, pod(2, "b"), true);
  CHECK(table.take_changes().chains.size() == 4);
  REQUIRE(table.disable_largest());
  const nft::Changes changes = table.take_changes();
  REQUIRE(changes.dropped_chains.size() == 1);
  CHECK(changes.dropped_chains.front().starts_with("allow-in/x/"));
  CHECK(changes.removed.empty());  // the pod stays isolated
  CHECK_FALSE(table.disable_largest());
  CHECK(table.take_everything().chains.size() == 4);
}

}  // namespace policy_table_test
