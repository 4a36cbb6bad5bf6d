// The history feature: `skiff history`, `skiff undo`, and what they need from a server.
#include "skiff/features/history/feature.hpp"

#include "commands.hpp"
#include "erasure.hpp"
#include "history_route.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "undo_admission.hpp"

namespace skiff::history {
namespace {

class HistoryFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::experimental; }

  std::vector<Command> commands() const override {
    return {
        {"history", history_main, Command::Section::management,
         "show who changed an object, and when"},
        {"undo", undo_main, Command::Section::management, "roll back an object or a namespace"}};
  }

  Result<void> add_routes(const ServerContext& server, apiserver::Options& api) override {
    api.routes.push_back(history_route(server.registry));
    api.admission_plugins.push_back(make_undo_plugin(server.registry.store()));
    api.routes.push_back(eraser_.emplace(server.registry, server.options.node_name).route());
    return {};
  }

  Result<void> start_server(const ServerContext& server, TaskGroup& group) override {
    supervise(server.env, "history", group,
              [this](TaskGroup& tasks) { tasks.spawn("history erasure", eraser_->run()); });
    return {};
  }

  void stop_server() override { eraser_.reset(); }

 private:
  std::optional<Eraser> eraser_;
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<HistoryFeature>(); }

}  // namespace skiff::history
