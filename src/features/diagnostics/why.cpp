// `skiff why`: explains why an object is not healthy, and runs the scheduler's plugins for a pod
// that has no node. It works with any cluster, and needs only permissions to get and list.
// With pods/log, it shows the end of crashed containers' logs, and with nodes/proxy, it tests
// connections.
#include <fmt/format.h>

#include <map>

#include "commands.hpp"
#include "explanation.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/features/diagnostics/traffic.hpp"
#include "skiff/features/diagnostics/why.hpp"
#include "skiff/features/kubectl/session.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::diagnostics {
namespace {

using api::Value;
using scheduler::Explanation;
using scheduler::NodeReport;

// Rows of each half of the table of nodes, unless --all-nodes is given.
constexpr std::size_t kMaxNodeRows = 5;

struct WhyArguments {
  cmdutil::ClusterSelector cluster;
  std::string scheduler_config;
  std::string ns;
  std::vector<std::string> names;  // TYPE NAME or TYPE/NAME
  bool all_nodes = false;
  cmdutil::OutputFlag output;
};

struct WhyReport {
  std::string subject;  // "deployment.apps/web in shop"
  std::vector<Health::Warning> warnings;
  std::set<std::string> untested;
  std::string last_event;  // the message of the subject's last Event
  api::NamespacedName pod;
  std::optional<Explanation> scheduling;  // of `pod`
};

// The flags with which an advised command reaches the same cluster.
std::string advice_flags(const cmdutil::ClusterSelector& cluster) {
  if (cluster.data_dir.empty()) return cluster.as_flags();
  return "--kubeconfig " + cmdutil::shell_word(cluster.data_dir + "/kubeconfig");
}

std::string rejection_text(const NodeReport::Rejection& rejection, const std::string& flags) {
  std::string out = rejection.plugin + ": " + join(rejection.reasons, ", ");
  if (rejection.advice.empty()) return out;
  const bool is_command = rejection.advice.starts_with("kubectl ");
  return out + " (" +
         (is_command ? with_cluster_flags("skiff " + rejection.advice, flags) : rejection.advice) +
         ")";
}

std::string scores_text(const NodeReport& node) {
  std::string out;
  for (const auto& [plugin, score] : node.scores) {
    if (score != 0) out += fmt::format("{}{} {}", out.empty() ? "" : ", ", plugin, score);
  }
  return out;
}

// A rejected node, and the number of others that were rejected for the same reasons.
struct RejectedNodes {
  const NodeReport* first = nullptr;
  std::size_t others = 0;
};

// Those that are closest to fitting come first. With `all_nodes`, each group has one node.
std::vector<RejectedNodes> group_rejected_nodes(const Explanation& e, bool all_nodes) {
  std::vector<RejectedNodes> groups;
  std::map<std::string, std::size_t> indexes;
  for (const NodeReport& node : e.nodes) {
    if (node.rejections.empty()) continue;
    std::string key = all_nodes ? node.node : "";
    for (const auto& rejection : node.rejections) key += join(rejection.reasons, "\n") + "\n";
    const auto [index, added] = indexes.try_emplace(key, groups.size());
    if (added) groups.push_back({&node});
    groups[index->second].others += added ? 0 : 1;
  }
  std::ranges::stable_sort(groups, {}, [](RejectedNodes g) { return g.first->rejections.size(); });
  return groups;
}

void print_node_table(const Explanation& e, bool all_nodes, const std::string& flags) {
  std::vector<const NodeReport*> feasible;
  std::size_t width = 4;
  for (const NodeReport& node : e.nodes) {
    width = std::max(width, node.node.size());
    if (node.rejections.empty()) feasible.push_back(&node);
  }
  std::ranges::stable_sort(feasible, std::greater<>(), &NodeReport::total);
  std::vector<RejectedNodes> rejected = group_rejected_nodes(e, all_nodes);
  if (!all_nodes) {
    feasible.resize(std::min(feasible.size(), kMaxNodeRows));
    rejected.resize(std::min(rejected.size(), kMaxNodeRows));
  }
  const auto row = [&](std::string_view node, std::string_view score, const std::string& text) {
    print_out("{:<{}}  {:<5}  {}\n", node, width, score, cmdutil::one_line(text));
  };
  row("NODE", "SCORE", "WHY");
  std::size_t omitted = e.nodes.size() - feasible.size();
  for (const NodeReport* node : feasible) {
    row(node->node, fmt::to_string(node->total), scores_text(*node));
  }
  for (const auto& [node, others] : rejected) {
    for (const NodeReport::Rejection& rejection : node->rejections) {
      const bool first = &rejection == &node->rejections.front();
      row(first ? node->node : "", first ? "no" : "", rejection_text(rejection, flags));
    }
    if (others > 0) row("", "", fmt::format("(and {} more for the same reasons)", others));
    omitted -= 1 + others;
  }
  if (omitted > 0) print_out("({} more; --all-nodes lists them)\n", omitted);
}

void print_report(const WhyReport& report, const WhyArguments& arguments) {
  print_out("{} {}\n", cmdutil::one_line(report.subject),
            report.warnings.empty() ? "shows no problem." : "needs attention:");
  const std::size_t shown = std::min(report.warnings.size(), kMaxWarnings);
  for (const Health::Warning& w : std::span(report.warnings).first(shown)) {
    print_out("! {}\n", w.what);
    if (w.crash) {
      for (const std::string& line : w.crash->lines) print_out("    | {}\n", line);
    }
    print_out("    {}\n", w.advice);
  }
  if (shown < report.warnings.size()) {
    print_out("(and {} more; -o json lists them)\n", report.warnings.size() - shown);
  }
  if (!report.last_event.empty())
    print_out("Last event: {}\n", cmdutil::one_line(report.last_event));
  for (const std::string& what : report.untested) print_out("Not tested: {}\n", what);
  if (!report.scheduling) return;
  print_out("\n{} ({}).\n", cmdutil::one_line(summary_of(*report.scheduling, report.pod)),
            cmdutil::one_line(report.scheduling->scheduler));
  if (!report.scheduling->gated_reason.empty() && !arguments.all_nodes) return;
  print_node_table(*report.scheduling, arguments.all_nodes, advice_flags(arguments.cluster));
}

Value report_document(const WhyReport& report) {
  Value out = report.scheduling ? to_document(*report.scheduling, report.pod) : Value::object();
  out.set("healthy", report.warnings.empty());
  if (!report.last_event.empty()) out.set("lastEvent", report.last_event);
  if (!report.untested.empty()) out.set("untested", api::encode_record(report.untested));
  out.set("warnings", api::encode_record(report.warnings));
  return out;
}

Task<Result<Subject>> find_subject(kubectl::Session* session, std::vector<std::string> arguments) {
  if (arguments.size() == 1 && arguments[0].find('/') == std::string::npos)
    arguments.insert(arguments.begin(), "pod");
  SKIFF_CO_TRY(const auto names, co_await kubectl::find_names(session, arguments));
  if (names.size() != 1) co_return bad_request("specify one object: TYPE NAME, TYPE/NAME or POD");
  const client::Ref ref = session->ref_of(names[0]);
  SKIFF_CO_TRY(const client::ObjectPtr object, co_await session->client.get(ref));
  co_return Subject{names[0].resource, object->root()};
}

// The message of the object's last Event, which often names the cause where no rule does.
Task<std::string> last_event_of(client::HttpClient* client, const Subject* subject,
                                bool only_if_warning) {
  const api::ObjectView object(subject->object);
  const std::string url =
      "/api/v1/namespaces/" + http::percent_encode(object.ns().empty() ? "default" : object.ns()) +
      "/events?fieldSelector=involvedObject.uid%3D" + http::percent_encode(object.uid());
  const Result<Value> events = co_await cmdutil::get_json(client, url);
  if (!events) co_return std::string();  // reported with the workloads
  std::string time;
  std::string message;
  for (const auto event : api::corev1::EventList(*events).items()) {
    const auto& seen = event.last_timestamp().empty() ? event.event_time() : event.last_timestamp();
    if (seen < time) continue;
    time = seen;
    message = only_if_warning && event.type() != "Warning" ? "" : event.message();
  }
  co_return message;
}

// Adds a warning for each TLS Secret that does not exist, if the subject is an Ingress. A user who
// may not read Secrets gets none.
Task<void> check_tls_secrets(client::HttpClient* client, const Subject* subject,
                             WhyReport* report) {
  if (!subject->resource->is("networking.k8s.io", "ingresses")) co_return;
  const api::networkingv1::Ingress ingress(subject->object);
  for (const auto tls : ingress.spec().tls()) {
    if (tls.secret_name().empty()) continue;
    const client::Ref ref = client::resources::kSecrets.at(ingress.ns(), tls.secret_name());
    const auto secret = co_await client->get(ref);
    if (secret || secret.error().code != Code::not_found) continue;
    report->warnings.push_back(
        {cmdutil::one_line("ingress " + ingress.key().to_string() + " names the TLS Secret " +
                           tls.secret_name() + ", which does not exist"),
         cmdutil::one_line("skiff kubectl create secret tls -n " +
                           cmdutil::shell_word(ingress.ns()) + " " +
                           cmdutil::shell_word(tls.secret_name()) + " --cert=FILE --key=FILE")});
  }
}

// The pod whose scheduling is of interest: one without a node, or with `include_scheduled` the
// subject.
std::optional<api::NamespacedName> pod_to_explain(const Subject& subject, const Workloads& related,
                                                  bool include_scheduled) {
  for (const auto pod : api::corev1::PodList(related.pods).items()) {
    const bool waits =
        pod.spec().node_name().empty() && !pod.deleting() && !api::is_pod_terminal(pod);
    const bool is_subject = pod.uid() == api::ObjectView(subject.object).uid();
    if (waits || (is_subject && include_scheduled)) return pod.key();
  }
  return std::nullopt;
}

Task<Result<WhyReport>> explain_subject(kubectl::Session* session, const Subject* subject,
                                        const WhyArguments* arguments, scheduler::Options options) {
  client::HttpClient* client = &session->client;
  const api::ObjectView object(subject->object);
  const std::string ns = subject->resource->is("", "namespaces") ? object.name() : object.ns();
  SKIFF_CO_TRY(const Workloads all, co_await read_workloads(session->env, client, ns, 0));
  // A user of one namespace may lack these two. They only add causes.
  const std::string path = client::path_of(client::resources::kDeployments.in(ns));
  const Result<Value> deployments = co_await cmdutil::get_json(client, path);
  const Result<Value> nodes = co_await cmdutil::get_json(client, "/api/v1/nodes");
  if (!nodes && (subject->resource->is("", "nodes") || arguments->all_nodes))
    co_return nodes.error();
  const Workloads related = related_workloads(*subject, all, deployments ? *deployments : Value());
  WhyReport report;
  report.subject = kubectl::display_name(*subject->resource, object.name()) +
                   (object.ns().empty() ? "" : " in " + object.ns());
  const Value node_list = nodes ? *nodes : Value();
  report.warnings = explain_health(*subject, related, node_list);
  std::vector<CrashLog*> crashes;
  for (Health::Warning& warning : report.warnings) {
    if (warning.crash) crashes.push_back(&*warning.crash);
  }
  co_await read_crash_logs(session->env, client, std::move(crashes));
  const ConnectTo connect_to =
      subject->resource->is("", "namespaces") ? ConnectTo::proxy_backends : ConnectTo::all_services;
  const TrafficReport traffic =
      co_await check_traffic(session->env, client, ns, &related, &node_list, connect_to);
  for (const WorkloadProblem& p : traffic.problems) report.warnings.push_back({p.what, p.advice});
  report.untested = traffic.untested;
  if (!api::corev1::PersistentVolumeClaimList(related.claims).items().empty())
    report.untested.insert("whether the disks of volumes have space and work (skiff status)");
  co_await check_tls_secrets(client, subject, &report);
  const bool lacks_cause = report.warnings.size() <= 1;  // the first is usually only the symptom
  if (lacks_cause) {
    report.last_event = co_await last_event_of(client, subject, report.warnings.empty());
  }
  const auto repeats_event = [&](const Health::Warning& w) {
    return w.what.find(report.last_event) != std::string::npos;
  };
  if (std::ranges::any_of(report.warnings, repeats_event)) report.last_event.clear();
  const auto pod =
      pod_to_explain(*subject, related, report.warnings.empty() || arguments->all_nodes);
  if (!pod || !nodes) co_return report;
  report.pod = *pod;
  Result<Explanation> scheduling =
      co_await explain_pod(session->env, client, std::move(options), report.pod);
  if (scheduling) {
    report.scheduling = std::move(*scheduling);
  } else if (scheduling.error().code == Code::forbidden && !arguments->all_nodes) {
    print_err("Warning: failed to find out where the pod fits: {}\n",
              cmdutil::one_line(scheduling.error().message));
  } else if (scheduling.error().code != Code::not_found) {
    co_return scheduling.error();
  } else if (!report.warnings.empty()) {
    report.warnings.push_back(
        {cmdutil::one_line("pod " + pod->to_string() + ": " + scheduling.error().message),
         "check that its scheduler runs; if it is a profile of skiff's, pass --scheduler-config"});
  }
  co_return report;
}

Task<Result<void>> run_why(Env env, WhyArguments arguments) {
  SKIFF_CO_TRY(scheduler::Options options,
               server::load_scheduler_options(arguments.scheduler_config));
  SKIFF_CO_TRY(client::ClusterAccess access, co_await cmdutil::load_access(env, arguments.cluster));
  kubectl::Session session(env, std::move(access), {.ns = arguments.ns});
  SKIFF_CO_TRY(const Subject subject, co_await find_subject(&session, arguments.names));
  SKIFF_CO_TRY(WhyReport report,
               co_await explain_subject(&session, &subject, &arguments, std::move(options)));
  const std::string flags = advice_flags(arguments.cluster);
  const std::string this_command = "skiff why -n " + cmdutil::shell_word(report.pod.ns) + " " +
                                   cmdutil::shell_word(report.pod.name);
  for (Health::Warning& w : report.warnings) {
    w.advice = w.advice == this_command && report.scheduling ? "see the reasons for each node below"
                                                             : with_cluster_flags(w.advice, flags);
  }
  if (arguments.output.json()) cmdutil::print_json(report_document(report));
  if (!arguments.output.json()) print_report(report, arguments);
  co_return session.client.check_connection();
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
      rejections.push_back(Value::object({{"plugin", rejection.plugin},
                                          {"advice", rejection.advice},
                                          {"reasons", api::encode_record(rejection.reasons)}}));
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
  SKIFF_CO_CHECK(co_await client->get(client::resources::kPods.at(pod)));
  client::InformerFactory informers(env, *client);
  scheduler::Scheduler scheduler(env, *client, informers, std::move(options));
  SKIFF_CO_CHECK(co_await informers.list_once());
  co_return scheduler.explain(pod);
}

Result<int> why_main(cmdutil::CommandLine& line) {
  WhyArguments arguments;
  line.add("namespace", &arguments.ns, "NS", "the object's namespace", 'n');
  line.add(
      "all-nodes", &arguments.all_nodes, "",
      "list the scheduler's result for every node, instead of the best and one for each reason");
  arguments.cluster.add_flags(line);
  arguments.output.add_to(line);
  line.add("scheduler-config", &arguments.scheduler_config, "FILE",
           "KubeSchedulerConfiguration file that the server uses, if any");
  const char* usage =
      "usage: skiff why TYPE NAME | TYPE/NAME | POD      explain why an object is not "
      "healthy, and where a pod fits\n";
  SKIFF_TRY(arguments.names, line.parse(usage, {1, 2}));
  return cmdutil::run_task([&](Env env) { return run_why(env, std::move(arguments)); });
}

}  // namespace skiff::diagnostics
