#include "skiff/api/object.hpp"

#include <catch2/catch_test_macros.hpp>
#include <random>
#include <thread>

#include "skiff/api/sharing.hpp"
#include "skiff/lib/base/weak_slot.hpp"

namespace object_test {

using namespace skiff;
using namespace skiff::api;

namespace {

ObjectPtr stored_pod(const std::string& name, const std::string& node, const std::string& image) {
  const auto json = std::make_shared<std::string>(
      R"({"kind":"Pod","apiVersion":"v1","metadata":{"name":")" + name +
      R"(","labels":{"app":"web","tier":"front","track":"stable"},"managedFields":[{"manager":"m"}]},)"
      R"("spec":{"containers":[{"name":"web","args":["--port=80","\"\u00e9"],"image":")" +
      image + R"("}],"nodeName":")" + node + R"("}})");
  return Object::wrap(json, *json);
}

const Member* first_container(const Value& pod) {
  return pod["spec"]["containers"].items().front().members().data();
}

Value random_part(std::mt19937& random, int depth) {
  const unsigned type = random() % (depth == 0 ? 3 : 7);
  if (type == 0) return random() % 2;
  if (type == 1) return "a long string with a } and a \" in it";
  if (type == 2) return {};
  Value out = type == 3 ? Value::array() : Value::object();
  for (unsigned n = random() % 4; n > 0; --n) {
    Value part = random_part(random, depth - 1);
    if (out.is_array()) {
      out.push_back(std::move(part));
    } else {
      out.set(std::array{"metadata", "spec", "x"}[random() % 3], std::move(part));
    }
  }
  return out;
}

// Changes a random part through one of the non-const accessors.
void edit_somewhere(Value& value, std::mt19937 random) {
  const char* name = std::array{"metadata", "spec", "x"}[random() % 3];
  const std::size_t way = random() % 6, index = random() % std::max<std::size_t>(value.size(), 1);
  if (value.empty()) {
    value = "edited";
  } else if (value.is_array()) {
    edit_somewhere(way == 0 ? value.push_back({}) : value.mutable_items()[index], random);
  } else if (way == 0) {
    value.erase(name);
  } else if (way == 1) {
    value.set(name, "set");
  } else if (way == 2) {
    edit_somewhere(value.mutable_members()[index].value, random);
  } else if (Value* member = way == 3 ? &value.member(name) : value.find(name)) {
    edit_somewhere(*member, random);
  }
}

// Large enough to be sorted, and to be indexed on first use.
Value large_map() {
  Value map;
  for (int i = 0; i < 1000; ++i) map.set(fmt::format("key\t{}", i * 7 % 1000), i);
  return map;
}

}  // namespace

TEST_CASE("an object's document is its JSON without managedFields and null fields") {
  const std::pair<std::string_view, std::string_view> rows[] = {
      {R"( { "a" : [1, 1.5, true, null, {}, [], ""] } )", R"({"a":[1,1.5,true,null,{},[],""]})"},
      {R"({"\"":"\\","\u0061":"\"\"","":"\/"})", R"({"\"":"\\","a":"\"\"","":"/"})"},
      {R"({"a":1,"a":2})", R"({"a":2})"},
      {R"({"metadata":{"managedFields":[],"a":1},"b":{"metadata":{"managedFields":[]}}})",
       R"({"metadata":{"a":1},"b":{"metadata":{"managedFields":[]}}})"},
      {R"({"status":{"conditions":[{"lastProbeTime":null}]},"kind":"Pod","apiVersion":"v1"})",
       R"({"status":{"conditions":[{}]},"kind":"Pod","apiVersion":"v1"})"},
      {R"({"status":{"conditions":[{"lastProbeTime":null}]},"kind":"Pod","apiVersion":"x/v1"})",
       R"({"status":{"conditions":[{"lastProbeTime":null}]},"kind":"Pod","apiVersion":"x/v1"})"},
      {R"({"metadata":{"managedFields":[{"fieldsV1":{"a":{x}}}]}})", "{}"},
      {R"({"a":"b)", "{}"},
      {"[1]", "{}"},
      {"", "{}"},
  };
  for (const auto& [json, root] : rows) CHECK(to_json(Object::wrap(nullptr, json)->root()) == root);
  const std::string deep = R"({"a":)" + std::string(1 << 20, '[');
  CHECK(Object::wrap(nullptr, deep)->root().empty());
}

TEST_CASE("an object's strings and managedFields are read in place") {
  const std::string fields = R"({"k:{\"a\":1}":{}})", entries = R"([{"fieldsV1":)" + fields + "}]";
  const std::string metadata = R"({"name":"web","managedFields":)" + entries + "}";
  const std::string json = R"({"metadata":)" + metadata + "}";
  const ObjectPtr object = Object::wrap(nullptr, json);
  CHECK(object->name().begin() - json.data() == std::ptrdiff_t(json.find("web")));
  CHECK(object->metadata_json() == metadata);
  CHECK(object->managed_fields() == entries);
  CHECK(object->managed_entries().items().front()["fieldsV1"].as_string().view() == fields);
}

TEST_CASE("a large part of an object has the last of equal names, and no null fields") {
  Value expected = large_map();
  const std::string json = R"({"kind":"Pod","apiVersion":"v1","status":{"key\t7":"first",)"
                           R"("conditions":[{"lastProbeTime":null}],)" +
                           to_json(expected).substr(1) + "}";
  expected.member("conditions").push_back(Value::object());
  const ObjectPtr object = Object::wrap(nullptr, json);
  const Value& status = (*object)["status"];
  CHECK(status == expected);
  for (const Member& m : expected.members()) REQUIRE(status[m.name] == m.value);
  for (const char* absent : {"", "key", "z"}) CHECK_FALSE(status.has(absent));
}

TEST_CASE("threads that are the first to read an object get the same document") {
  const std::string json = to_json(Value::object({{"data", large_map()}}));
  for (int round = 0; round < 20; ++round) {
    WeakSlot slot;
    std::array<std::shared_ptr<const void>, 3> objects;
    std::array<const Value*, 3> found{};
    std::vector<std::jthread> threads;
    for (std::size_t i = 0; i < found.size(); ++i) {
      threads.emplace_back([&, i] {
        objects[i] = slot.set_if_empty(Object::wrap(nullptr, json));
        const Value next = next_version(static_cast<const Object*>(objects[i].get())->root());
        found[i] = next["data"].find("key\t7");
      });
    }
    threads.clear();
    REQUIRE(std::ranges::count(found, found[0]) == 3);
    CHECK(found[0]->as_int() == 1);
    objects = {};
    CHECK(slot.lock() == nullptr);
  }
}

TEST_CASE("a shared part keeps the JSON alive, and a copy does not need it") {
  auto json = std::make_shared<std::string>(R"({"spec":{"uncommon":"text"}})");
  const std::weak_ptr<std::string> observer = json;
  Value spec = share(Object::wrap(json, *json)->root()["spec"]);
  json.reset();
  const Value copy = spec;
  const std::string_view read_before = spec["uncommon"].as_string();
  spec.set("other", 1);
  REQUIRE_FALSE(observer.expired());
  CHECK(read_before == "text");
  spec = {};
  CHECK(observer.expired());
  CHECK(to_json(copy) == R"({"uncommon":"text"})");
}

TEST_CASE("a shared object outlives an owner of any depth, on any thread") {
  const Value part = share(Object::wrap(nullptr, R"({"inner":{"name":"kept"}})")->root());
  const auto nest_and_destroy = [&] {
    for (int depth = 190; depth < 410; ++depth) {
      Value owner = share(part);
      for (int i = 0; i < depth; ++i) owner = Value::array({std::move(owner)});
    }
  };
  std::thread other(nest_and_destroy);
  nest_and_destroy();
  other.join();
  CHECK(to_json(part) == R"({"inner":{"name":"kept"}})");
}

TEST_CASE("documents that share parts behave like deep copies, whichever is edited") {
  std::mt19937 random(1);
  for (int round = 0; round < 300; ++round) {
    std::vector<Value> copies{Value::object({{"spec", random_part(random, 5)}})}, sharing;
    sharing.push_back(share(Object::make(copies[0])->root()));
    for (int step = 0; step < 12; ++step) {
      const std::size_t source = random() % sharing.size();
      sharing.push_back(step % 2 == 0 ? share(sharing[source]) : next_version(sharing[source]));
      copies.push_back(copies[source]);
      const std::size_t edited = random() % sharing.size();
      edit_somewhere(sharing[edited], random);
      edit_somewhere(copies[edited], random);
    }
    REQUIRE(to_json(Value::array(sharing)) == to_json(Value::array(copies)));
  }
}

TEST_CASE("an edit of the next version copies only its path") {
  const ObjectPtr pod = stored_pod("a", "one", "web");
  Value next = next_version(pod->root());
  CHECK(is_same_object(next["spec"], pod->root()["spec"]));
  next.member("spec").set("nodeName", "two");
  CHECK(pod->root()["spec"]["nodeName"] == "one");
  CHECK(first_container(next) == first_container(pod->root()));
}

}  // namespace object_test
