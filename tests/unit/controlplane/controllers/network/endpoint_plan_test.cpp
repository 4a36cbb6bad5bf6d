#include "network/endpoint_plan.hpp"

#include <catch2/catch_test_macros.hpp>

#include "network/topology_hints.hpp"
#include "support/loop.hpp"

namespace endpoint_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

const std::vector<std::string> kV4{"IPv4"};

Document<discoveryv1::Endpoint> endpoint(int n, bool ready = true) {
  Value e = Value::object({{"conditions", Value::object({{"ready", ready}})}});
  e.member("addresses")
      .push_back("10.0." + std::to_string(n / 250) + "." + std::to_string(n % 250));
  return Document<discoveryv1::Endpoint>(std::move(e));
}

EndpointGroup group(int from, int to, int port = 80) {
  EndpointGroup g{"IPv4", SlicePorts(Value::array({Value::object({{"port", port}})})), {}};
  for (int i = from; i < to; ++i) g.endpoints.push_back(endpoint(i));
  return g;
}

Value prototype() {
  Value f;
  f.member("metadata").set("labels", Value::object({{"a", "b"}}));
  f.member("metadata").set("ownerReferences", Value::array());
  return f;
}

Ptr<EndpointSlice> slice(const char* name, const EndpointGroup& g) {
  Value s = prototype();
  s.member("metadata").set("name", name);
  s.set("addressType", g.address_type);
  s.set("ports", g.ports.json());
  Value endpoints = Value::array();
  for (const auto& e : g.endpoints) endpoints.push_back(e.json());
  s.set("endpoints", std::move(endpoints));
  return Ptr<EndpointSlice>(api::Object::make(s));
}

std::vector<EndpointGroup> one(EndpointGroup g) {
  std::vector<EndpointGroup> out;
  out.push_back(std::move(g));
  return out;
}

SliceChanges plan(std::vector<EndpointGroup> desired, std::vector<Ptr<EndpointSlice>> existing,
                  const Value& prototype, std::vector<std::string> placeholders) {
  metrics::Counter examined;
  SliceInput input{std::move(desired),
                   std::move(existing),
                   Document<EndpointSlice>(prototype),
                   std::move(placeholders),
                   {}};
  return plan_slices(std::move(input), examined);
}

}  // namespace

TEST_CASE("a service without endpoints has one empty slice per family") {
  const Value f = prototype();
  SliceChanges c = plan({}, {}, f, kV4);
  REQUIRE(c.create.size() == 1);
  CHECK(c.create[0]->endpoints().json().is_array());
  const std::vector<Ptr<EndpointSlice>> present{slice("s", {"IPv4"})};
  CHECK(plan({}, present, f, kV4).empty());
}

TEST_CASE("endpoints are split over slices of a hundred") {
  const Value f = prototype();
  const SliceChanges c = plan(one(group(0, 250)), {}, f, kV4);
  REQUIRE(c.create.size() == 3);
  std::size_t total = 0;
  for (const auto& s : c.create) {
    CHECK(s->endpoints().size() <= kMaxPerSlice);
    total += s->endpoints().size();
  }
  CHECK(total == 250);
}

TEST_CASE("up-to-date EndpointSlices are not modified") {
  const Value f = prototype();
  const std::vector<Ptr<EndpointSlice>> present{slice("s1", group(0, 100)),
                                                slice("s2", group(100, 120))};
  CHECK(plan(one(group(0, 120)), present, f, kV4).empty());
}

TEST_CASE("a new endpoint modifies one slice that has capacity") {
  const Value f = prototype();
  const std::vector<Ptr<EndpointSlice>> present{
      slice("s1", group(0, 100)), slice("s2", group(100, 120)), slice("s3", group(120, 130))};
  const SliceChanges c = plan(one(group(0, 131)), present, f, kV4);
  CHECK(c.create.empty());
  REQUIRE(c.update.size() == 1);
  CHECK(c.update[0]->name() == "s2");
  CHECK(c.update[0]->endpoints().size() == 21);
}

TEST_CASE("endpoints that would not fill a new slice join an existing one") {
  const SliceChanges c = plan(one(group(0, 170)), {slice("s", group(0, 40))}, prototype(), kV4);
  CHECK(c.create.size() == 1);
  REQUIRE(c.update.size() == 1);
  CHECK(c.update[0]->endpoints().size() == 70);
}

TEST_CASE("a slice that changes anyway takes new endpoints first") {
  const Value f = prototype();
  const std::vector<Ptr<EndpointSlice>> present{slice("s1", group(0, 50)),
                                                slice("s2", group(50, 110))};
  EndpointGroup desired = group(0, 111);
  desired.endpoints[0] = endpoint(0, false);
  const SliceChanges c = plan(one(std::move(desired)), present, f, kV4);
  REQUIRE(c.update.size() == 1);
  CHECK(c.update[0]->name() == "s1");
  CHECK(c.update[0]->endpoints().size() == 51);
}

TEST_CASE("empty slices are deleted, except one placeholder") {
  const Value f = prototype();
  const std::vector<Ptr<EndpointSlice>> present{slice("s1", group(0, 100)),
                                                slice("s2", group(100, 120))};
  const SliceChanges c = plan({}, present, f, kV4);
  CHECK(c.create.empty());
  REQUIRE(c.update.size() == 1);
  CHECK(c.update[0]->endpoints().empty());
  CHECK(c.remove.size() == 1);
}

TEST_CASE("a change of ports rewrites the slice instead of replacing it") {
  const Value f = prototype();
  const std::vector<Ptr<EndpointSlice>> present{slice("s1", group(0, 5, 80))};
  const SliceChanges c = plan(one(group(0, 5, 81)), present, f, kV4);
  CHECK(c.create.empty());
  CHECK(c.remove.empty());
  REQUIRE(c.update.size() == 1);
  CHECK(c.update[0]->ports()[0].port() == 81);
}

TEST_CASE("changed labels reach every slice") {
  Value f = prototype();
  const std::vector<Ptr<EndpointSlice>> present{slice("s1", group(0, 100)),
                                                slice("s2", group(100, 120))};
  f.member("metadata").member("labels").set("new", "label");
  CHECK(plan(one(group(0, 120)), present, f, kV4).update.size() == 2);
}

TEST_CASE("a new Service of the same name replaces the slices, except a placeholder") {
  Value f = prototype();
  const Value owner = Value::object({{"uid", "new"}, {"controller", true}});
  f.member("metadata").member("ownerReferences").push_back(owner);
  const SliceChanges c = plan(one(group(0, 5)), {slice("s", group(0, 5))}, f, kV4);
  CHECK(c.update.empty());
  CHECK(c.remove.size() == 1);
  REQUIRE(c.create.size() == 1);
  CHECK(c.create[0]->metadata().owner_references()[0].uid() == "new");
  CHECK(plan({}, {slice("s", {"IPv4"})}, f, kV4).empty());
  CHECK(plan(one(group(0, 5)), {slice("s", {"IPv4"})}, f, kV4).remove.size() == 1);
}

TEST_CASE("a mirrored slice holds a thousand endpoints") {
  metrics::Counter examined;
  SliceInput input;
  input.desired = one(group(0, 1000));
  input.prototype = Document<EndpointSlice>(prototype());
  input.mirrors = true;
  CHECK(plan_slices(std::move(input), examined).create.size() == 1);
}

TEST_CASE("zone hints approach each zone's share, not only its minimum") {
  std::vector<EndpointGroup> groups = one(group(0, 24));
  for (auto& e : groups[0].endpoints) e.edit().set_zone("a");
  REQUIRE(assign_zone_hints(groups, {{"a", 1000}, {"b", 1000}}) == "");
  const auto serves_b = [](const auto& e) { return e->hints().for_zones()[0].name() == "b"; };
  CHECK(std::ranges::count_if(groups[0].endpoints, serves_b) == 12);
}

TEST_CASE("ports are looked up by name and protocol, in sidecars too") {
  const Value service = *api::parse_json(R"({"spec":{"ports":[
      {"name":"http","port":80,"targetPort":"web"},
      {"name":"dns","port":53,"protocol":"UDP","targetPort":"dns"},
      {"name":"side","port":1,"targetPort":"metrics"},
      {"name":"none","port":2,"targetPort":"nowhere"},
      {"name":"same","port":7}]}})");
  const Value pod = *api::parse_json(R"({"spec":{
      "initContainers":[{"restartPolicy":"Always","ports":[{"name":"metrics","containerPort":9}]},
                        {"ports":[{"name":"nowhere","containerPort":10}]}],
      "containers":[{"ports":[{"name":"web","containerPort":8080},
                              {"name":"dns","containerPort":54},
                              {"name":"dns","containerPort":53,"protocol":"UDP"}]}]}})");
  const SlicePorts ports = resolve_ports(corev1::Service(service), corev1::Pod(pod));
  std::map<std::string, std::int64_t> found;
  for (const auto p : *ports) found[p.name()] = p.port();
  const std::map<std::string, std::int64_t> want{
      {"http", 8080}, {"dns", 53}, {"side", 9}, {"same", 7}};
  CHECK(found == want);
}

}  // namespace endpoint_plan_test
