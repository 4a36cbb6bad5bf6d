// A registry in which ConfigMaps are written by named users.
#pragma once

#include "skiff/controlplane/registry/scan.hpp"
#include "unit/controlplane/registry/fixture.hpp"

namespace skiff::test {

using registry::Target;

inline const api::Resource& maps() { return *api::find_resource("", "v1", "configmaps"); }

class HistoryFixture : public Fixture {
 public:
  registry::WriteContext by(std::string user, std::string manager) {
    registry::WriteContext c;
    registry::User author;
    author.name = std::move(user);
    c.user = std::make_shared<registry::User>(std::move(author));
    c.manager = std::move(manager);
    return c;
  }
  store::Revision make(const std::string& name, const std::string& user) {
    Value doc = parse(R"({"metadata":{"name":")" + name + R"("},"data":{"a":"x"}})");
    Target t{&maps(), "default", "", ""};
    auto written = run(registry->create(t, std::move(doc), by(user, "tool")));
    return written.value().item->modified;
  }
  store::Revision change(const std::string& name, const std::string& value,
                         const std::string& user) {
    Target t{&maps(), "default", name, ""};
    Value patch = parse(R"({"data":{"a":")" + value + R"("}})");
    auto written = run(registry->patch(t, api::PatchType::merge, std::move(patch), by(user, "")));
    return written.value().item->modified;
  }
  store::Revision remove(const std::string& name) {
    Target t{&maps(), "default", name, ""};
    registry::DeleteOptions options;
    auto written = run(registry->remove(t, options, by("carol", "kubectl")));
    return written.value().item->modified;
  }
  static std::string value_of(const registry::ItemPtr& item) {
    return item ? registry::scan::text(registry::scan::find(item->value, {"data", "a"})) : "-";
  }
};

}  // namespace skiff::test
