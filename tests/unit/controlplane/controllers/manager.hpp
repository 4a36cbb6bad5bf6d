// Runs some of the controllers against a FakeClient.
#pragma once

#include <set>

#include "skiff/controlplane/controllers/controllers.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace skiff::test {

// One run of the controllers in `enabled`, from start to stop.
struct Manager {
  Manager(Loop& loop, client::Client& api, const std::set<std::string>& enabled)
      : informers(loop.env, api),
        controllers(
            loop.env, [&api](const std::string&) -> client::Client& { return api; }, informers,
            options(enabled)),
        tasks(loop) {
    controllers.start(tasks.group);
    informers.start(tasks.group);
  }
  static controllers::Options options(const std::set<std::string>& enabled) {
    controllers::Options options;
    for (const std::string_view name : controllers::Controllers::names()) {
      if (!enabled.contains(std::string(name))) options.disabled.emplace(name);
    }
    return options;
  }
  client::InformerFactory informers;
  controllers::Controllers controllers;
  Tasks tasks;
};

inline double examined_objects(Loop& loop, const std::string& controller) {
  return loop.metrics
      .counter("skiff_controller_examined_objects_total", "", {"controller"}, {controller})
      .value();
}

}  // namespace skiff::test
