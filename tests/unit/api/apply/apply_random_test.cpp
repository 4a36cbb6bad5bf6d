// Three managers apply and update at random. Server-side apply's invariants must hold after every
// step.
#include <catch2/catch_test_macros.hpp>
#include <random>

#include "apply/managers.hpp"
#include "apply/typed.hpp"
#include "skiff/api/apply.hpp"

namespace apply_random_test {

using namespace skiff;
using namespace skiff::api;

namespace {

constexpr std::array kLeafFields = {Field{.name = "x"}, Field{.name = "z"}};
constexpr Type kAtomic{.name = "test.Whole", .fields = kLeafFields, .atomic = true};
constexpr std::array<std::string_view, 1> kKeys{"name"};
constexpr std::array kPartFields = {
    Field{.name = "name", .has_pointer = true},
    Field{.name = "size", .kind = Kind::int32, .has_pointer = true},
    Field{.name = "tags", .kind = Kind::list, .has_pointer = true, .list_type = ListType::set},
    Field{.name = "whole", .kind = Kind::object, .type = &kAtomic, .has_pointer = true},
};
constexpr Type kPart{.name = "test.Part", .fields = kPartFields};
constexpr std::array kRootFields = {
    Field{.name = "apiVersion", .has_pointer = true},
    Field{.name = "kind", .has_pointer = true},
    Field{.name = "metadata", .kind = Kind::any, .has_pointer = true},
    Field{.name = "parts",
          .kind = Kind::list,
          .element_kind = Kind::object,
          .type = &kPart,
          .has_pointer = true,
          .list_type = ListType::map,
          .list_keys = kKeys},
    Field{.name = "words", .kind = Kind::list, .has_pointer = true},
    Field{.name = "labels", .kind = Kind::map, .has_pointer = true},
    Field{.name = "inner", .kind = Kind::object, .type = &kPart, .has_pointer = true},
    Field{.name = "free", .kind = Kind::any, .has_pointer = true},
};
constexpr Type kRoot{.name = "test.Root", .fields = kRootFields};

class Generator {
 public:
  explicit Generator(unsigned seed) : random_(seed) {}
  unsigned below(unsigned n) { return static_cast<unsigned>(random_() % n); }
  bool rarely() { return below(4) == 0; }
  std::string letter() { return std::string(1, static_cast<char>('a' + below(3))); }

 private:
  std::mt19937 random_;
};

Value part(Generator& generator) {
  Value out = Value::object();
  if (generator.rarely()) out.set("size", static_cast<int>(generator.below(3)));
  if (generator.rarely()) out.set("tags", Value::array({generator.letter()}));
  if (generator.rarely()) out.set("whole", Value::object({{"x", generator.letter()}}));
  return out;
}

Value document(Generator& generator) {
  Value out = Value::object({{"apiVersion", "test/v1"}, {"kind", "Root"}});
  Value parts = Value::array();
  for (const std::string_view name : {"p", "q", "r"}) {
    if (generator.below(2) == 0) continue;
    Value item = part(generator);
    item.set("name", name);
    parts.mutable_items().insert(parts.mutable_items().begin() + generator.below(parts.size() + 1),
                                 std::move(item));
  }
  if (!parts.empty()) out.set("parts", std::move(parts));
  if (generator.rarely()) out.set("words", Value::array({generator.letter(), generator.letter()}));
  if (generator.below(2) == 0)
    out.set("labels", Value::object({{generator.letter(), generator.letter()}}));
  if (generator.rarely()) {
    if (Value inner = part(generator); !inner.empty()) out.set("inner", std::move(inner));
  }
  if (generator.rarely()) {
    const Value deep = Value::object({{generator.letter(), generator.letter()}});
    out.set("free", Value::object({{generator.letter(), deep}}));
  }
  return out;
}

struct LiveObject {
  Value live;
  std::string managed;
  FieldWrite by(std::string_view manager) const {
    FieldWrite write;
    write.type = &kRoot;
    write.kind = "Root";
    write.api_version = "test/v1";
    write.manager = manager;
    write.now = "2026-01-01T00:00:00Z";
    return write;
  }
  Managers managers() const {
    auto out = read_managers(managed);
    REQUIRE(out.has_value());
    return std::move(*out);
  }
};

const Shape kShape = Shape::of(kRoot);

FieldSet owned(const Managers& managers, std::string_view name, bool is_apply) {
  for (const Manager& m : managers) {
    if (m.name == name && m.is_apply == is_apply) return m.fields;
  }
  return {};
}

// Checks that every owned field exists.
void check_owned_exists(const LiveObject& stored) {
  FieldSet there = fields_of(stored.live, kShape);
  add_parents(there, kShape);
  for (const Manager& m : stored.managers()) {
    FieldSet dangling = m.fields;
    dangling.subtract(there);
    INFO(m.name << " owns " << dangling.to_json() << " of " << to_json(stored.live));
    CHECK(dangling.empty());
  }
}

void apply(LiveObject& stored, std::string_view manager, const Value& config, bool force) {
  const Managers before = stored.managers();
  const auto done =
      apply_configuration(stored.by(manager), &stored.live, stored.managed, config, force);
  if (!done) {
    CHECK(done.error().code == Code::conflict);
    CHECK_FALSE(force);
    return;
  }
  const Value old = std::exchange(stored.live, done->document);
  stored.managed = done->managed_fields;
  // All of the configuration is in the object.
  Value again = stored.live;
  merge(again, config, kShape);
  CHECK(again == stored.live);
  // Fields applied by other managers are unchanged unless forced. (Fields owned through Update are
  // removed with their list item once no manager owns the item.)
  const Difference difference = compare(old, stored.live, kShape);
  for (const Manager& m : before) {
    if (m.name == manager || !m.is_apply) continue;
    FieldSet lost = m.fields;
    if (force) lost.subtract(fields_of(config, kShape));
    FieldSet touched = difference.changed;
    touched.add(difference.removed);
    lost.intersect(touched);
    INFO(m.name << " lost " << lost.to_json() << " when " << manager << " applied "
                << to_json(config) << " to " << to_json(old));
    CHECK(lost.empty());
  }
  // Applying twice is no change.
  const auto twice =
      apply_configuration(stored.by(manager), &stored.live, stored.managed, config, force);
  REQUIRE(twice.has_value());
  CHECK(twice->document == stored.live);
  CHECK(twice->managed_fields == stored.managed);
  Value sent = config;
  sent.erase("apiVersion");
  sent.erase("kind");
  CHECK(owned(stored.managers(), manager, true) == fields_of(sent, kShape));
}

}  // namespace

TEST_CASE("server-side apply invariants hold for random operations") {
  for (unsigned seed = 0; seed < 300; ++seed) {
    INFO("seed " << seed);
    Generator generator(seed);
    LiveObject stored;
    stored.live = document(generator);
    stored.managed = *track_fields(stored.by("creator"), nullptr, "", Value(), stored.live);
    for (int step = 0; step < 12; ++step) {
      const std::string manager = "m" + std::to_string(generator.below(3));
      if (generator.below(3) > 0) {
        apply(stored, manager, document(generator), generator.below(2) == 0);
      } else {
        Value doc = document(generator);
        if (auto managed =
                track_fields(stored.by(manager), &stored.live, stored.managed, Value(), doc)) {
          stored.managed = std::move(*managed);
        }
        stored.live = std::move(doc);
      }
      check_owned_exists(stored);
    }
  }
}

}  // namespace apply_random_test
