// Tests which requests of in-process components reach the API server, and with what.
#include "aggregated_client.hpp"

#include <catch2/catch_test_macros.hpp>

#include "unit/controlplane/registry/fixture.hpp"

namespace aggregated_client_test {

using namespace skiff;
using Lines = std::vector<std::string>;

const client::Ref kWidgets{"example.com", "v1", "widgets", "ns"};
const std::string kPath = "/apis/example.com/v1/namespaces/ns/widgets";

struct RecordingApi final : http::Handler {
  Task<void> handle(http::Request request, http::Exchange& exchange) override {
    targets.push_back(request.method_name + " " + request.path);
    last = std::move(request);
    exchange.respond(http::Response::json(200, response));
    co_return;
  }

  std::string response = R"({"metadata": {"name": "w"}})";
  Lines targets;
  http::Request last;
};

struct Clients : test::Fixture {
  RecordingApi recorded;
  server::AggregatedClient aggregated{*registry, recorded, skiff::registry::master_user("test")};
  api::Value widget = test::parse(R"({"metadata": {"name": "w"}})");
};

TEST_CASE("aggregated client: every write reaches an aggregated API, with its options") {
  Clients f;
  const client::WriteOptions options{.dry_run = true, .field_manager = "me"};
  const auto has_options = [&] {
    return f.recorded.last.query.to_string() == "dryRun=All&fieldManager=me";
  };
  const client::Ref named = kWidgets.at("ns", "w");
  CHECK(f.run(f.aggregated.create(named, f.widget, options)).has_value());
  CHECK(has_options());
  CHECK(f.run(f.aggregated.update(kWidgets.sub("status"), f.widget, options)).has_value());
  CHECK(has_options());
  CHECK(f.run(f.aggregated.patch(named, api::PatchType::merge, f.widget, options)).has_value());
  CHECK(has_options());
  CHECK(f.recorded.last.headers.get("Content-Type") == "application/merge-patch+json");
  CHECK(f.recorded.targets ==
        Lines{"POST " + kPath, "PUT " + kPath + "/w/status", "PATCH " + kPath + "/w"});
}

TEST_CASE("aggregated client: a batch sends each write to the server of its resource") {
  Clients f;
  using Type = client::Write::Type;
  const auto results = f.run(f.aggregated.batch({
      {{Type::patch, f.widget}, kWidgets.at("ns", "w")},
      {{Type::create, f.widget}, client::resources::kNamespaces},
      {{Type::remove}, kWidgets.at("ns", "w")},
  }));
  REQUIRE(results.size() == 3);
  for (const auto& result : results) CHECK(result.has_value());
  CHECK(f.recorded.targets == Lines{"PATCH " + kPath + "/w", "DELETE " + kPath + "/w"});
  CHECK(f.get(client::resources::kNamespaces.at("", "w")).has_value());
}

TEST_CASE("aggregated client: lists and watches keep their selectors") {
  Clients f;
  const client::ListOptions options{.label_selector = "a=b", .field_selector = "metadata.name=w"};
  const auto has_selectors = [&] {
    const http::Query& query = f.recorded.last.query;
    return query.get("labelSelector") == "a=b" && query.get("fieldSelector") == "metadata.name=w";
  };
  f.recorded.response = R"({"kind": "WidgetList", "items": [{"metadata": {"name": "w"}}]})";
  const auto list = f.run(f.aggregated.list(kWidgets, options));
  CHECK(has_selectors());
  REQUIRE(list.has_value());
  CHECK(list->items.at(0)->root()["kind"] == api::Value("Widget"));

  f.recorded.response = R"({"type": "ADDED", "object": {"metadata": {"resourceVersion": "7"}}})";
  f.recorded.response += '\n';
  const auto watch = f.run(f.aggregated.watch(kWidgets, options));
  REQUIRE(watch.has_value());
  for (const std::string_view resumed_at : {"", "7"}) {
    CHECK(f.run((*watch)->next()).has_value());
    CHECK(has_selectors());
    CHECK(f.recorded.last.query.get("resourceVersion") == resumed_at);
  }
}

}  // namespace aggregated_client_test
