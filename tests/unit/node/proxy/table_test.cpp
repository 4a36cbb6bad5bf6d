#include "table.hpp"

#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/editor.hpp"

namespace table_test {

using namespace skiff;
using namespace skiff::proxy;

namespace {

Target target(int last) { return {IpAddress::v4(0x0a2a0000U + static_cast<unsigned>(last)), 80}; }
std::vector<Target> targets(std::initializer_list<int> last) {
  std::vector<Target> t;
  for (const int l : last) t.push_back(target(l));
  return t;
}

ElementValue bytes(std::uint8_t b) { return {{b}, std::nullopt}; }

api::Document<corev1::Service> service(int number, const char* more = "") {
  return api::Document<corev1::Service>(
      *api::parse_yaml("metadata: {namespace: d, name: s" + std::to_string(number) +
                       "}\nspec: {clusterIP: 10.43." + std::to_string(number / 250) + "." +
                       std::to_string(number % 250 + 1) + ", ports: [{port: 80" + more + "}]}"));
}

api::Document<discoveryv1::EndpointSlice> slice(std::initializer_list<int> last,
                                                const char* protocol = "TCP") {
  std::string text = "addressType: IPv4\nports: [{port: 8080, protocol: " + std::string(protocol) +
                     "}]\nendpoints: [";
  for (const int l : last) text += "{addresses: [10.42.0." + std::to_string(l) + "]},";
  return api::Document<discoveryv1::EndpointSlice>(*api::parse_yaml(text + "]"));
}

struct Count {
  std::size_t chains = 0, removed = 0, added = 0, dropped = 0;
  bool operator==(const Count&) const = default;
};
Count count(const Changes& c) {
  Count n{c.chains.size(), 0, 0, c.dropped_chains.size()};
  for (const auto& [set, elements] : c.removed) n.removed += elements.size();
  for (const auto& [set, elements] : c.added) n.added += elements.size();
  return n;
}

// A Service with affinity whose ports `first` to `last` each have another target port.
void set_wide_service(Table& table, int first, int last, int endpoints, const char* protocol) {
  std::string ports, targets, addresses;
  for (int i = first; i <= last; ++i) {
    ports += fmt::format("{{name: p{}, port: {}, protocol: {}}},", i, i, protocol);
    targets += fmt::format("{{name: p{}, port: {}, protocol: {}}},", i, 8000 + i, protocol);
  }
  for (int i = 1; i <= endpoints; ++i)
    addresses += fmt::format("{{addresses: [10.42.{}.{}]}},", i / 250, i % 250);
  const api::Value wide = *api::parse_yaml(
      "metadata: {namespace: d, name: s}\n"
      "spec: {clusterIP: 10.43.0.1, sessionAffinity: ClientIP, ports: [" +
      ports + "]}");
  const api::Value all = *api::parse_yaml("addressType: IPv4\nports: [" + targets +
                                          "]\nendpoints: [" + addresses + "]");
  table.update({"d", "s"}, corev1::Service(wide), {discoveryv1::EndpointSlice(all)});
}

}  // namespace

TEST_CASE("a Service's elements grow with the sum of its ports and endpoints") {
  const auto elements = [](int n) {
    Table table({});
    set_wide_service(table, 1, n, n, "TCP");
    CHECK(table.service_ports() == static_cast<std::size_t>(n));
    const std::size_t added = count(table.take_changes()).added;
    table.remove({"d", "s"});
    CHECK(table.endpoints() == 0);
    CHECK(table.take_everything().empty());
    return added;
  };
  CHECK(elements(600) <= 4 * elements(150));
}

TEST_CASE("a new port joins the pool of the others, which keep their affinity") {
  Table table({});
  set_wide_service(table, 2, 3, 5, "TCP");
  table.take_changes();
  set_wide_service(table, 1, 3, 5, "TCP");
  CHECK(count(table.take_changes()) == Count{0, 0, 1, 0});
}

TEST_CASE("UDP ports that share a pool have their own stale flows") {
  Table table({});
  set_wide_service(table, 1, 2, 2, "UDP");
  table.take_udp_changes();
  set_wide_service(table, 1, 2, 2, "UDP");
  CHECK(table.take_udp_changes().empty());
  set_wide_service(table, 1, 2, 1, "UDP");
  const auto changed = table.take_udp_changes();
  const auto is_stale = [&](std::uint16_t port, const char* endpoint, std::uint16_t target_port) {
    const IpAddress client = *IpAddress::parse("10.42.0.9");
    netlink::Flow flow;
    flow.original = {client, *IpAddress::parse("10.43.0.1"), 40000, port};
    flow.reply = {*IpAddress::parse(endpoint), client, target_port, 40000};
    return StaleFlows(changed).contains(flow);
  };
  CHECK_FALSE(is_stale(1, "10.42.0.1", 8001));
  CHECK_FALSE(is_stale(2, "10.42.0.1", 8002));
  CHECK(is_stale(2, "10.42.0.1", 8001));
  CHECK(is_stale(1, "10.42.0.2", 8001));
  CHECK(is_stale(2, "10.42.0.2", 8002));
}

TEST_CASE("unused pickers are not kept") {
  Pickers pickers;
  const std::weak_ptr unused = pickers.get(FrontendKind::service_ips, {1, 10});
  const RulesPtr used = pickers.get(FrontendKind::service_ips, {1, 20});
  pickers.get(FrontendKind::service_ips, {1, 30});
  CHECK(unused.expired());
  CHECK(pickers.get(FrontendKind::service_ips, {1, 20}) == used);
}

TEST_CASE("endpoints keep their indexes as far as possible") {
  struct Case {
    std::vector<Target> before, wanted, after;
  };
  for (const auto& c : {
           Case{{}, targets({1, 2, 3}), targets({1, 2, 3})},
           Case{targets({1, 2, 3}), targets({1, 2, 3}), targets({1, 2, 3})},
           Case{targets({1, 2, 3}), targets({1, 3}), targets({1, 3})},
           Case{targets({1, 2, 3}), targets({2, 3}), targets({3, 2})},
           Case{targets({1, 2, 3}), targets({1, 4, 3}), targets({1, 4, 3})},
           Case{targets({1, 2}), targets({0, 1, 2}), targets({1, 2, 0})},
           Case{targets({1, 2, 3, 4}), targets({4}), targets({4})},
           Case{targets({1, 2}), {}, {}},
           Case{targets({1, 2, 3}), targets({7, 8, 9, 10}), targets({7, 8, 9, 10})},
       }) {
    CHECK(reorder_targets(c.before, c.wanted) == c.after);
  }
}

TEST_CASE("the ruleset state nets changes and shares slots") {
  RulesetState state;
  const Slot x{"set", {1}}, y{"set", {2}};
  const auto none = std::make_shared<const std::vector<nft::Rule>>();
  const auto some = std::make_shared<const std::vector<nft::Rule>>(
      1, nft::Rule().verdict({nft::Verdict::Type::accept}));
  state.set("b", {{{"chain-b", none}}, {{x, bytes(2)}}});
  CHECK(count(state.take_changes()) == Count{1, 0, 1, 0});
  CHECK(state.take_changes().empty());

  SECTION("the same again changes nothing") {
    state.set("b", {{{"chain-b", none}}, {{x, bytes(2)}}});
    CHECK(state.take_changes().empty());
  }
  SECTION("removing and adding again changes nothing") {
    state.set("b", {});
    state.set("b", {{{"chain-b", none}}, {{x, bytes(2)}}});
    CHECK(state.take_changes().empty());
  }
  SECTION("a changed value is removed and added") {
    state.set("b", {{{"chain-b", none}}, {{x, bytes(3)}}});
    CHECK(count(state.take_changes()) == Count{0, 1, 1, 0});
  }
  SECTION("the first owner by name has the slot, the other follows") {
    state.set("a", {{}, {{x, bytes(1)}, {y, {}}}});
    auto changes = state.take_changes();
    CHECK(count(changes) == Count{0, 1, 2, 0});
    CHECK(changes.added["set"][0].value == nft::Bytes{1});
    state.set("a", {});
    changes = state.take_changes();
    CHECK(count(changes) == Count{0, 2, 1, 0});
    CHECK(changes.added["set"][0].value == nft::Bytes{2});
  }
  SECTION("a rule change replaces the chain's rules") {
    state.set("b", {{{"chain-b", some}}, {{x, bytes(2)}}});
    const auto changes = state.take_changes();
    REQUIRE(changes.chains.size() == 1);
    CHECK_FALSE(changes.chains[0].is_new);
  }
  SECTION("a shared chain stays until its last owner goes") {
    state.set("a", {{{"chain-b", none}}, {}});
    CHECK(state.take_changes().empty());
    state.set("b", {});
    CHECK(count(state.take_changes()) == Count{0, 1, 0, 0});
    state.set("a", {});
    CHECK(count(state.take_changes()) == Count{0, 0, 0, 1});
  }
  SECTION("removing the only owner removes everything") {
    state.set("b", {});
    CHECK(count(state.take_changes()) == Count{0, 1, 0, 1});
    CHECK(state.take_everything().empty());
  }
}

TEST_CASE("the cost of a change does not depend on the number of services") {
  std::vector<std::size_t> sizes;
  for (const int services : {10, 1000}) {
    Table table({});
    const auto three = slice({2, 3, 4}), four = slice({2, 3, 4, 5});
    for (int i = 0; i < services; ++i) {
      const auto s = service(i);
      table.update({"d", "s" + std::to_string(i)}, *s, {*three});
    }
    CHECK(table.endpoints() == static_cast<std::size_t>(services) * 3);
    table.take_changes();
    const auto s = service(0), other = service(1);
    table.update({"d", "s0"}, *s, {*four});
    // The first pool of a size adds its picker and the verdict that jumps to it.
    CHECK(count(table.take_changes()) == Count{1, 1, 3, 0});
    table.update({"d", "s1"}, *other, {*four});
    const auto changes = table.take_changes();
    CHECK(count(changes) == Count{0, 1, 2, 0});  // an endpoint more, and the new size
    nft::Batch batch(nft::Family::ipv4, "t");
    changes.write(batch);
    sizes.push_back(batch.size());
  }
  CHECK(sizes[0] == sizes[1]);
}

TEST_CASE("a large table writes the picker for a small pool only once") {
  constexpr int kServices = 700;
  Table table({});
  const auto three = slice({2, 3, 4}), four = slice({2, 3, 4, 5});
  for (int i = 0; i < kServices; ++i) {
    const auto s = service(i);
    table.update({"d", "s" + std::to_string(i)}, *s, {*three});
  }
  table.take_changes();
  const auto s = service(0);
  const auto resize = [&](const auto& endpoints) {
    table.update({"d", "s0"}, *s, {*endpoints});
    return count(table.take_changes());
  };
  CHECK(resize(four) == Count{1, 1, 3, 0});
  CHECK(resize(three) == Count{0, 3, 1, 0});  // the jump to the picker is removed
  CHECK(resize(four) == Count{0, 1, 3, 0});
  resize(three);

  SECTION("a full sync omits unused pickers") { CHECK(table.take_everything().chains.size() == 1); }
  SECTION("they are deleted when the table has become small") {
    for (int i = 1; i < kServices; ++i) table.remove({"d", "s" + std::to_string(i)});
    CHECK(table.take_changes().dropped_chains == std::vector<std::string>{"service-ips/4"});
  }
}

TEST_CASE("the life cycle of a Service") {
  Table table({});
  const auto s = service(1, ", nodePort: 30080");
  const auto none = slice({}), two = slice({2, 3}), one = slice({3});
  const api::NamespacedName key{"d", "s1"};

  table.update(key, *s, {*none});
  auto changes = table.take_changes();
  CHECK(changes.chains.empty());
  CHECK(changes.added.contains("refused"));
  CHECK(changes.added.contains("refused-node-ports"));
  CHECK_FALSE(changes.added.contains("service-ips"));

  table.update(key, *s, {*two});
  changes = table.take_changes();
  CHECK(changes.chains.size() == 2);  // pickers for two, by address and by node port
  CHECK(changes.removed.contains("refused"));
  CHECK(changes.added["service-ips"].size() == 1);
  CHECK(changes.added["node-ports"].size() == 1);
  CHECK(changes.added["endpoints"].size() == 2);

  table.update(key, *s, {*one});
  changes = table.take_changes();
  CHECK(changes.chains.size() == 2);
  CHECK(changes.dropped_chains.size() == 2);
  CHECK(changes.removed["service-ips"].size() == 1);
  CHECK(changes.added["service-ips"].size() == 1);
  CHECK(changes.removed["endpoints"].size() == 2);  // 2 at [0]; 3 moves from [1] to [0]
  CHECK(changes.added["endpoints"].size() == 1);

  table.remove(key);
  changes = table.take_changes();
  CHECK(changes.dropped_chains.size() == 2);
  CHECK(table.service_ports() == 0);
  CHECK(table.endpoints() == 0);
  CHECK(table.take_everything().empty());
}

TEST_CASE("UDP flows are stale when their endpoint is gone") {
  Table table({});
  const auto s = service(1, ", protocol: UDP, nodePort: 30053");
  const auto two = slice({2, 3}, "UDP"), one = slice({3}, "UDP");
  table.update({"d", "s1"}, *s, {*two});
  table.take_udp_changes();
  table.update({"d", "s1"}, *s, {*two});
  CHECK(table.take_udp_changes().empty());
  const api::Document<discoveryv1::EndpointSlice> draining(*api::parse_yaml(R"(
addressType: IPv4
ports: [{port: 8080, protocol: UDP}]
endpoints: [{addresses: [10.42.0.2], conditions: {ready: false, terminating: true}}])"));
  table.update({"d", "s1"}, *s, {*one, *draining});
  CHECK(table.endpoints() == 1);
  CHECK(table.take_udp_changes().empty());
  table.update({"d", "s1"}, *s, {*one});
  const auto udp = table.take_udp_changes();
  REQUIRE(udp.size() == 1);

  const auto ip = [](const char* text) { return *IpAddress::parse(text); };
  struct Case {
    const char* what;
    const char *front, *back;
    std::uint16_t front_port, back_port;
    bool stale;
  };
  for (const auto& c : {
           Case{"to the removed endpoint", "10.43.0.2", "10.42.0.2", 80, 8080, true},
           Case{"to the remaining endpoint", "10.43.0.2", "10.42.0.3", 80, 8080, false},
           Case{"another service", "10.43.0.3", "10.42.0.2", 80, 8080, false},
           Case{"another port", "10.43.0.2", "10.42.0.2", 81, 8080, false},
           Case{"by node port", "192.0.2.1", "10.42.0.2", 30053, 8080, true},
           Case{"a program's own port", "192.0.2.1", "192.0.2.1", 30053, 30053, false},
           Case{"not translated", "10.43.0.2", "10.43.0.2", 80, 80, true},
       }) {
    CAPTURE(c.what);
    netlink::Flow flow;
    flow.protocol = 17;
    flow.original = {ip("10.42.0.9"), ip(c.front), 40000, c.front_port};
    flow.reply = {ip(c.back), ip("10.42.0.9"), c.back_port, 40000};
    CHECK(StaleFlows(udp).contains(flow) == c.stale);
  }
}

TEST_CASE("account: namespaces share the elements of a table") {
  Table table({});
  table.set_capacity(1000);
  using Keys = std::vector<api::NamespacedName>;
  // It has about `ports` times 13 elements.
  const auto set = [&](const api::NamespacedName& key, int ports) {
    std::string text = fmt::format("metadata: {{namespace: {}, name: {}}}\n", key.ns, key.name);
    text += "spec: {clusterIP: 10.43.0.1, externalIPs: [";
    for (int i = 1; i <= 10; ++i) text += fmt::format("192.0.2.{},", i);
    text += "], ports: [";
    for (int i = 1; i <= ports; ++i) text += fmt::format("{{name: p{0}, port: {0}}},", i);
    const api::Value value = *api::parse_yaml(text + "]}");
    table.update(key, corev1::Service(value), {});
    return table.take_refusals();
  };
  CHECK(set({"a", "small"}, 5).empty());
  CHECK(set({"a", "large"}, 70).empty());
  CHECK(set({"a", "late"}, 60) == Keys{{"a", "late"}});
  CHECK(set({"a", "late"}, 61).empty());  // it has been reported
  CHECK(set({"b", "huge"}, 5000) == Keys{{"b", "huge"}});
  CHECK(table.service_ports() == 75);
  CHECK(set({"b", "new"}, 20) == Keys{{"a", "large"}});
  CHECK(table.service_ports() == 25);
  CHECK(table.fitting_again().empty());
  table.remove({"b", "new"});
  CHECK(table.fitting_again() == Keys{{"a", "large"}});
  CHECK(set({"a", "large"}, 70).empty());
  CHECK(table.fitting_again().empty());
  CHECK(table.service_ports() == 75);

  for (const char* name : {"small", "large", "late"}) table.remove({"a", name});
  CHECK(set({"default", "a"}, 76).empty());
  CHECK(set({"default", "kubernetes"}, 1) == Keys{{"default", "a"}});
}

}  // namespace table_test
