#include "shared_parts.hpp"

#include <catch2/catch_test_macros.hpp>
#include <random>
#include <thread>

#include "skiff/api/object.hpp"

namespace shared_parts_test {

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

// Few names and scalars, so that many parts are equal or begin with the same text.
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

Value without_null_members(Value value) {
  if (value.is_array()) {
    for (Value& item : value.mutable_items()) item = without_null_members(std::move(item));
  } else if (value.is_object()) {
    std::erase_if(value.mutable_members(), [](const Member& m) { return m.value.is_null(); });
    for (Member& m : value.mutable_members()) m.value = without_null_members(std::move(m.value));
  }
  return value;
}

}  // namespace

TEST_CASE("stored pods share their equal parts and nothing else") {
  const ObjectPtr a = stored_pod("a", "one", "web:1"), b = stored_pod("b", "two", "web:1");
  const ObjectPtr c = stored_pod("c", "two", "web:2");
  CHECK(first_container(a->root()) == first_container(b->root()));
  CHECK(a->labels().members().data() == c->labels().members().data());
  for (const ObjectPtr& pod : {a, b, c, stored_pod("a", "one", "web:1")}) {
    Value expected = parse_json(pod->json()).value();
    expected.member("metadata").erase("managedFields");
    CHECK(to_json(pod->root()) == to_json(expected));
  }
  CHECK((*a)["spec"] != (*b)["spec"]);
  CHECK((*b)["spec"] != (*c)["spec"]);
}

TEST_CASE("a copy of a pod with shared parts can be modified") {
  const ObjectPtr a = stored_pod("a", "one", "web:1"), b = stored_pod("b", "one", "web:1");
  const std::string before = to_json(a->root());
  Value copy = b->root();
  copy.member("spec").member("containers").mutable_items().front().set("image", "other");
  copy.member("metadata").member("labels").erase("app");
  CHECK(to_json(a->root()) == before);
  CHECK((*b)["spec"] == (*a)["spec"]);
  CHECK(copy["spec"] != (*a)["spec"]);
}

TEST_CASE("sharing changes neither errors nor, but for null members, documents") {
  std::mt19937 random(1);
  SharedParts parts;
  std::vector<std::pair<std::string, Value>> kept;
  for (int i = 0; i < 5000; ++i) {
    const std::string json = to_json(random_part(random, 5), i % 7 == 0 ? 1 : 0);
    kept.emplace_back(json, parse_json_shared(json, parts).value());
    std::string damaged = json;
    if (i % 2 == 0) {
      damaged.resize(random() % json.size());
    } else {
      damaged[random() % json.size()] = "{}\",:x"[random() % 6];
    }
    const Result<Value> plain = parse_json(damaged), shared = parse_json_shared(damaged, parts);
    INFO(damaged);
    REQUIRE((shared ? to_json(*shared) : shared.error().message) ==
            (plain ? to_json(without_null_members(*plain)) : plain.error().message));
  }
  for (const auto& [json, value] : kept) {
    REQUIRE(to_json(value) == to_json(without_null_members(parse_json(json).value())));
  }
}

TEST_CASE("a shared object outlives an owner of any depth, on any thread") {
  const Value part = Value::object({{"inner", Value::object({{"name", "kept"}})}});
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
    std::vector<Value> sharing{random_part(random, 5)}, copies = sharing;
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

TEST_CASE("the cache of parts is bounded") {
  SharedParts parts;
  std::vector<std::string> texts;
  for (int i = 0; i < 2000; ++i) {
    texts.push_back(R"([{"n":)" + std::to_string(i) + R"(,"s":")" + std::string(4000, 'x') +
                    "\"}]");
    REQUIRE(parse_json_shared(texts.back(), parts).has_value());
  }
  const auto found = std::ranges::count_if(texts, [&](auto& text) { return parts.find(text, 1); });
  CHECK(found > 0);
  CHECK(found * 4000 <= 256 * 1024);
}

}  // namespace shared_parts_test
