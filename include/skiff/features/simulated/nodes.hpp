// Simulated nodes, which exist only as API objects and can coexist with real ones. Their pods
// start, run, finish and fail according to rules, without processes. Used to load-test the control
// plane and to try a manifest for a thousand nodes on a laptop.
//
// Uses only client::Client and informers. Everything runs on env.executor.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/client/informer.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::simulated {

inline constexpr const char* kSimulatedNode = "skiff.io/simulated";

// Returns true if a Node has `skiff.io/simulated: "true"` or, for compatibility with kwok
// manifests, kwok's annotation. With any other value the node is not simulated and its heartbeats
// stop.
bool is_simulated(const api::Value& node);

// A range of durations. Each pod gets a deterministic value in it.
struct DurationRange {
  Duration min{};
  Duration max{};
};

// The simulated lifecycle of the pods that this rule selects.
struct Rule {
  std::string ns;  // "": all namespaces
  api::LabelSelector selector;
  DurationRange start_delay;  // from being bound to being ready
  // From ready to exit; if unset, one second for Job pods and forever for others.
  std::optional<DurationRange> run_time;
  int exit_code = 0;
  double failure_rate = 0;  // fraction of runs that exit with code 1 instead
};

// Parses a rules file. The first rule that selects a pod applies:
//
//   pods:
//   - selector: app=batch      # also: namespace
//     starts: 1s-3s
//     runs: 30s-1m
//     exitCode: 0
//     fails: 10%
Result<std::vector<Rule>> parse_rules(const api::Value& document);

struct Options {
  // The number of nodes (sim-0, sim-1, ...) to create at startup. Surplus nodes from an earlier run
  // are deleted.
  std::int64_t nodes = 0;
  std::vector<Rule> rules;
};

class Nodes {
 public:
  // Takes its informers from `informers`: construct before InformerFactory::start(). `client` and
  // `informers` outlive this, and this outlives the group given to start().
  Nodes(Env env, client::Client& client, client::InformerFactory& informers, Options options);
  ~Nodes();

  void start(TaskGroup& group);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::simulated
