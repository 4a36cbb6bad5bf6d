// A list with a selector scans its whole collection, and must let other tasks run meanwhile.
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "../fixture.hpp"

namespace skiff::test::large_list_test {
namespace {

const client::Ref kMaps = client::resources::kConfigMaps.in("default");
constexpr int kCount = 5000;

std::string name_of(int number) { return std::to_string(10'000 + number); }

// Every tenth object is labeled "common", and every thousandth "rare".
void create_maps(Fixture& f) {
  std::vector<client::Write> writes(kCount);
  for (int i = 0; i < kCount; ++i) {
    Value& object = writes[i].object;
    writes[i].ref = kMaps;
    object.member("metadata").set("name", name_of(i));
    if (i % 10 == 9) object.member("metadata").member("labels").set("common", "");
    if (i % 1000 == 999) object.member("metadata").member("labels").set("rare", "");
    object.member("data").set("k", std::string(4000, 'x'));
  }
  for (const auto& result : f.run(f.client->batch(std::move(writes)))) REQUIRE(result.has_value());
}

}  // namespace

TEST_CASE("the pages of a list with a selector have each match once") {
  Fixture f;
  create_maps(f);
  for (const int step : {10, 1000}) {
    std::vector<std::string> expected;
    for (int i = step - 1; i < kCount; i += step) expected.push_back(name_of(i));
    for (const int limit : {0, 1, 2, 5, 200, 201, 500, 3000}) {
      INFO("every " << step << "th, limit " << limit);
      client::ListOptions options;
      options.label_selector = step == 10 ? "common" : "rare";
      options.limit = limit;
      std::vector<std::string> names;
      do {
        const client::List page = f.run(f.client->list(kMaps, options)).value();
        REQUIRE((limit == 0 || std::ssize(page.items) <= limit));
        for (const ObjectPtr& item : page.items) names.push_back(item->name());
        options.continue_token = page.continue_token;
      } while (!options.continue_token.empty());
      CHECK(names == expected);
    }
  }
}

TEST_CASE("a write completes during a long list, which still shows one revision") {
  Fixture f;
  create_maps(f);
  const std::string revision = std::to_string(f.store->revision());
  client::ListOptions options;
  options.label_selector = "rare";
  options.resource_version = revision;  // needs no read barrier
  options.resource_version_match = "NotOlderThan";
  f.set_lagging(false);
  options.limit = GENERATE(0, 500);
  std::optional<client::List> list;
  asio::co_spawn(f.io, f.client->list(kMaps, options),
                 [&](const std::exception_ptr&, Result<client::List> result) { list = *result; });
  for (int i = 0; i < 3; ++i) f.step();
  REQUIRE_FALSE(list);
  REQUIRE(f.run(f.client->remove(kMaps.at("default", name_of(kCount - 1)), {})).has_value());
  while (!list) f.step();
  CHECK(list->resource_version == revision);
  CHECK(list->items.size() == 5);
}

}  // namespace skiff::test::large_list_test
