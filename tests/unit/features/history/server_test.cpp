// The history route and the admission of undo, in an API server.
#include "history_route.hpp"
#include "support/source_path.hpp"
#include "undo_admission.hpp"
#include "unit/controlplane/apiserver/replicas.hpp"
#include "unit/controlplane/apiserver/script.hpp"

namespace skiff::test::server_test {
namespace {

void add_history(registry::Registry& registry, apiserver::Options& api) {
  api.routes.push_back(history::history_route(registry));
  api.admission_plugins.push_back(history::make_undo_plugin(registry.store()));
}

TEST_CASE("the history route") {
  Script(test::source_path("tests/unit/features/history/testdata/history.txt"), add_history).run();
}

TEST_CASE("the writes of undo") {
  Script(test::source_path("tests/unit/features/history/testdata/undo.txt"), add_history).run();
}

TEST_CASE("history needs a quorum") {
  Replicas r(1, add_history);
  CHECK(r.status(1, "GET", "/skiff/v1/history") == 200);
  r.log(1).cut = true;
  CHECK(r.status(1, "GET", "/skiff/v1/history") == 503);
}

}  // namespace
}  // namespace skiff::test::server_test
