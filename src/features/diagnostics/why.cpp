// `skiff why POD`: runs the scheduler's plugins against every node. It needs only list permissions,
// so it works with any cluster.
#include <fmt/format.h>

#include <cstdio>

#include "commands.hpp"
#include "skiff/cli/connection.hpp"
#include "skiff/cli/flags.hpp"
#include "skiff/cli/output_flag.hpp"
#include "skiff/cli/quoting.hpp"
#include "skiff/client/http_client.hpp"
#include "skiff/diagnostics/why.hpp"
#include "skiff/process/options.hpp"
#include "skiff/process/scheduler_options.hpp"

namespace skiff::diagnostics {
namespace {

using api::Value;
using scheduler::Explanation;
using scheduler::NodeReport;

struct WhyArguments {
  cli::ClusterSelector cluster;
  std::string scheduler_config;
  api::NamespacedName pod;
  cli::OutputFlag output;
};

std::string rejection_text(const NodeReport::Rejection& rejection) {
  std::string out = rejection.plugin + ": " + fmt::format("{}", fmt::join(rejection.reasons, ", "));
  return rejection.advice.empty() ? out : out + " (" + rejection.advice + ")";
}

std::string scores_text(const NodeReport& node) {
  std::string out;
  for (const auto& [plugin, score] : node.scores) {
    if (score != 0) out += fmt::format("{}{} {}", out.empty() ? "" : ", ", plugin, score);
  }
  return out;
}

void print(const Explanation& e, const api::NamespacedName& pod) {
  fmt::print("{} ({}).\n\n", cli::one_line(summary_of(e, pod)), e.scheduler);
  std::size_t width = 4;
  for (const NodeReport& node : e.nodes) width = std::max(width, node.node.size());
  fmt::print("{:<{}}  {:<5}  {}\n", "NODE", width, "SCORE", "WHY");
  for (const NodeReport& node : e.nodes) {
    if (node.rejections.empty()) {
      fmt::print("{:<{}}  {:<5}  {}\n", node.node, width, node.total, scores_text(node));
      continue;
    }
    std::string name = node.node;
    std::string score = "no";
    for (const NodeReport::Rejection& rejection : node.rejections) {
      fmt::print("{:<{}}  {:<5}  {}\n", name, width, score,
                 cli::one_line(rejection_text(rejection)));
      name.clear();
      score.clear();
    }
  }
}

Task<Result<void>> run_why(Env env, WhyArguments arguments) {
  SKIFF_CO_CHECK(arguments.output.check());
  SKIFF_CO_TRY(scheduler::Options options,
               process::load_scheduler_options(arguments.scheduler_config));
  auto access = co_await cli::load_access(env, arguments.cluster);
  if (!access) co_return access.error();
  if (arguments.pod.ns.empty()) arguments.pod.ns = access->ns.empty() ? "default" : access->ns;
  client::HttpClient client(env, std::move(*access));
  SKIFF_CO_TRY(const Explanation explanation,
               co_await explain_pod(env, &client, std::move(options), arguments.pod));
  if (arguments.output.json()) cli::print_json(to_document(explanation, arguments.pod));
  if (!arguments.output.json()) print(explanation, arguments.pod);
  co_return Result<void>();
}

}  // namespace

std::string summary_of(const Explanation& e, const api::NamespacedName& pod) {
  if (!e.gated_reason.empty())
    return pod.to_string() + " is blocked from scheduling: " + e.gated_reason;
  const auto best = std::ranges::max_element(e.nodes, {}, [](const NodeReport& node) {
    return node.rejections.empty() ? node.total : -1;
  });
  const bool fits = best != e.nodes.end() && best->rejections.empty();
  const std::string now = fits ? "would be scheduled on " + best->node : "would be unschedulable";
  if (e.node.empty()) return pod.to_string() + " is unscheduled and " + now + " now";
  return pod.to_string() + " is on " + e.node + "; if recreated now, it " + now;
}

Value to_document(const scheduler::Explanation& e, const api::NamespacedName& pod) {
  Value nodes = Value::array();
  for (const scheduler::NodeReport& node : e.nodes) {
    Value one = Value::object({{"node", node.node}, {"total", node.total}});
    Value& rejections = one.member("refusals") = Value::array();
    for (const auto& rejection : node.rejections) {
      Value reasons = Value::array();
      for (const std::string& reason : rejection.reasons) reasons.push_back(reason);
      Value r = Value::object({{"plugin", rejection.plugin}, {"advice", rejection.advice}});
      r.set("reasons", std::move(reasons));
      rejections.push_back(std::move(r));
    }
    Value& scores = one.member("scores") = Value::array();
    for (const auto& [plugin, score] : node.scores) {
      scores.push_back(Value::object({{"plugin", plugin}, {"score", score}}));
    }
    nodes.push_back(std::move(one));
  }
  Value out = Value::object({{"verdict", summary_of(e, pod)}, {"scheduler", e.scheduler}});
  out.set("node", e.node);
  out.set("heldBy", e.gated_reason);
  out.set("nodes", std::move(nodes));
  return out;
}

Task<Result<Explanation>> explain_pod(Env env, client::HttpClient* client,
                                      scheduler::Options options, api::NamespacedName pod) {
  // Report an unknown pod before loading the cluster state.
  const auto known = co_await client->get(client::resources::kPods.at(pod));
  if (!known) co_return known.error();
  client::InformerFactory informers(env, *client);
  scheduler::Scheduler scheduler(env, *client, informers, std::move(options));
  TaskGroup tasks(env.executor);
  informers.start(tasks);
  co_await informers.wait_synced();
  Result<Explanation> explanation = scheduler.explain(pod);
  tasks.cancel();
  co_await tasks.join();
  co_return explanation;
}

int why_main(std::vector<std::string> args) {
  WhyArguments arguments;
  bool help = false;
  cli::Flags flags;
  flags.add("namespace", &arguments.pod.ns, "NS", "the pod's namespace", 'n');
  arguments.cluster.add_flags(flags);
  arguments.output.add_to(flags);
  flags.add("scheduler-config", &arguments.scheduler_config, "FILE",
            "KubeSchedulerConfiguration file that the server uses, if any");
  flags.add("help", &help, "", "show this help", 'h');
  const auto rest = flags.parse(args);
  if (!rest) {
    std::fprintf(stderr, "skiff why: %s\n", rest.error().message.c_str());
    return 1;
  }
  if (help || rest->size() != 1) {
    std::fprintf(help ? stdout : stderr,
                 "usage: skiff why POD      explain scheduling: each node's score, or why it was "
                 "rejected\n\n"
                 "Flags:\n%s",
                 flags.help().c_str());
    return help ? 0 : 1;
  }
  arguments.pod.name = rest->front();
  return cli::run_command("why", [&](Env env) { return run_why(env, std::move(arguments)); });
}

}  // namespace skiff::diagnostics
