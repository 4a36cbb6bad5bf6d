#include "change_log.hpp"

#include <catch2/catch_test_macros.hpp>

#include "unit/controlplane/registry/read/past.hpp"

namespace skiff::test::change_log_test {
namespace {

using history::ChangeLog;
using history::StoredChange;

ChangeLog changes_of(HistoryFixture& p, Target target, std::size_t limit = 0) {
  return p.run(history::read_change_log(p.registry, std::move(target), {.limit = limit})).value();
}

std::string describe(const ChangeLog& log) {
  std::string out;
  for (const StoredChange& c : log.changes) {
    static constexpr const char* kVerbs[] = {"created", "modified", "deleted", "kept"};
    out += std::string(kVerbs[static_cast<int>(c.verb)]) + " " + c.author + " " +
           HistoryFixture::value_of(c.previous) + " " + HistoryFixture::value_of(c.item) + "\n";
  }
  return out;
}

TEST_CASE("history records the author, the change and the previous version") {
  HistoryFixture p;
  p.make("c", "alice");
  p.change("c", "y", "bob");
  p.remove("c");
  p.make("c", "alice");
  const Target t{&maps(), "default", "c", ""};
  CHECK(describe(changes_of(p, t)) ==
        "created alice/tool - x\n"
        "modified bob x y\n"
        "deleted carol/kubectl y y\n"
        "created alice/tool - x\n");
  CHECK(describe(changes_of(p, t, 2)) ==
        "deleted carol/kubectl y y\n"
        "created alice/tool - x\n");
  CHECK(changes_of(p, {&maps(), "default", "never", ""}).changes.empty());
}

TEST_CASE("history of users is filtered before it is cut, and has the true previous versions") {
  HistoryFixture p;
  p.make("c", "alice");
  p.change("c", "y", "system:kube-controller-manager");
  p.change("c", "z", "bob");
  p.change("c", "w", "system:kube-controller-manager");
  const Target t{&maps(), "default", "c", ""};
  const history::ChangeLogOptions options{.limit = 2, .users_only = true};
  CHECK(describe(p.run(history::read_change_log(p.registry, t, options)).value()) ==
        "created alice/tool - x\n"
        "modified bob y z\n");
}

TEST_CASE("history of a namespace spans kinds, without events and leases") {
  HistoryFixture p;
  p.make("c", "alice");
  Value secret = parse(R"({"metadata":{"name":"s"},"stringData":{"k":"v"}})");
  const Target t{api::find_resource("", "v1", "secrets"), "default", "", ""};
  REQUIRE(p.run(p.registry->create(t, std::move(secret), p.by("bob", ""))).has_value());
  Value event = parse(R"({"metadata":{"name":"e"},"involvedObject":{"namespace":"default"}})");
  const Target e{api::find_resource("", "v1", "events"), "default", "", ""};
  REQUIRE(p.run(p.registry->create(e, std::move(event), p.by("bob", ""))).has_value());
  std::string kinds;
  for (const StoredChange& c : changes_of(p, {nullptr, "default", "", ""}).changes) {
    if (c.author != "system:apiserver") kinds += std::string(c.resource->plural) + " ";
  }
  CHECK(kinds == "configmaps secrets ");
}

TEST_CASE("history includes an unchanged object as it is") {
  HistoryFixture p;
  const store::Revision at = p.make("c", "alice");
  p.make("other", "alice");
  REQUIRE(p.run(p.store->compact(p.store->revision())).has_value());
  const ChangeLog h = changes_of(p, {&maps(), "default", "c", ""});
  REQUIRE(h.changes.size() == 1);
  CHECK(h.changes[0].verb == StoredChange::Verb::kept);
  CHECK(h.changes[0].revision == at);
  CHECK(h.compacted >= at);
}

}  // namespace
}  // namespace skiff::test::change_log_test
