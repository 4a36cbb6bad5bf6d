// `skiff status`: the health of a cluster and of its servers.
#include <fmt/format.h>

#include <algorithm>

#include "commands.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/features/diagnostics/health.hpp"
#include "skiff/features/diagnostics/traffic.hpp"
#include "skiff/features/manifests/views/k3s.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/start_error.hpp"

namespace skiff::diagnostics {
namespace {

struct StatusArguments {
  cmdutil::ClusterSelector cluster;
  cmdutil::OutputFlag output;
  std::chrono::milliseconds probe_timeout{};
};

// Prints one line, whatever the arguments contain.
template <class... Args>
void print_line(fmt::format_string<Args...> format, Args&&... args) {
  print_out("{}\n", cmdutil::one_line(fmt::format(format, std::forward<Args>(args)...)));
}

std::string lag_of(const cmdutil::ServerStatus& server) {
  if (server.receiving_snapshot) return "receiving a snapshot";
  if (server.role == "leader" || server.role == "alone" || !server.lag) return "-";
  return !server.last_contact_ms && *server.lag == 0 ? "?" : fmt::to_string(*server.lag);
}

std::string health_of(const cmdutil::ServerStatus& server) {
  const std::string& failure = server.error;
  if (server.healthy) return failure.empty() ? "ok" : failure;
  return failure.empty() ? "unreachable" : failure;
}

void print_table(const cmdutil::ClusterStatus& status) {
  print_out("{:<20} {:<30} {:<8} {:<10} {}\n", "SERVER", "ADDRESS", "ROLE", "LAG", "HEALTH");
  for (const auto& s : status.servers) {
    const std::string name = s.name + (s.self ? " *" : "");
    print_line("{:<20} {:<30} {:<8} {:<10} {}", name, s.address, s.role, lag_of(s), health_of(s));
  }
  print_out("\n");
  print_line("datastore {}, revision {}, history from {}; reported by {} (*)", status.datastore,
             status.revision, status.compacted, status.served_by);
  if (status.datastore.starts_with("http") && !status.quorum) {
    print_out("NO ETCD: writes and consistent reads fail.\n");
  } else if (!status.quorum) {
    print_out(
        "NO QUORUM: writes and consistent reads fail. Restart the failed servers. If they are "
        "permanently lost, stop one surviving server and run skiff server --cluster-reset "
        "there.\n");
  }
  if (const std::string& failure = status.error; !failure.empty()) {
    print_line("error: {}", failure);
  }
}

// Prints the status of auto-deployed manifests, if any.
Task<void> print_manifests(client::HttpClient* client) {
  const client::Ref addons{"k3s.cattle.io", "v1", "addons"};
  const auto list = co_await client->list(addons, {});
  if (!list || list->items.empty()) co_return;
  print_out("\n{:<20} {:<8} {:<8} {}\n", "MANIFEST", "APPLIED", "OBJECTS", "SOURCE");
  for (const client::ObjectPtr& item : list->items) {
    const api::k3sv1::Addon addon(item->root());
    const auto applied = addon.status().conditions()[0];
    print_line("{:<20} {:<8} {:<8} {}", addon.name(), applied.status(),
               addon.status().objects().size(), addon.spec().source());
    if (!applied.message().empty()) print_line("  {}", applied.message());
  }
}

// `flags` select the cluster in the advised commands.
Task<Result<Health>> read_health(Env env, client::HttpClient* client,
                                 const cmdutil::ClusterStatus* server, std::string flags,
                                 std::chrono::milliseconds probe_timeout) {
  SKIFF_CO_TRY(const auto nodes,
               co_await cmdutil::send_request(client, http::Method::get, "/api/v1/nodes"));
  SKIFF_CO_TRY(const auto workloads, co_await read_workloads(env, client, "", 0));
  const auto measurements = co_await measure_nodes(env, client, server, &nodes, probe_timeout);
  const auto traffic =
      co_await check_entry_points(env, client, "", &workloads, &nodes, probe_timeout);
  Health health = cluster_health(*server, nodes, workloads, measurements, traffic.problems);
  for (Health::Warning& w : health.warnings) w.advice = with_cluster_flags(w.advice, flags);
  co_return health;
}

bool is_unknown(const Measurement& measured) {
  return measured.outcome == Measurement::Outcome::unknown;
}

const char* verdict_of(const Health& health) {
  if (!health.warnings.empty()) return "Warnings:";
  if (std::ranges::any_of(health.unmeasured, is_unknown)) return "Not everything could be tested:";
  return "Nothing needs attention.";
}

void print_warnings(const std::string& summary, const Health& health) {
  print_out("{}. {}\n", summary, verdict_of(health));
  for (const Health::Warning& w : health.warnings) {
    print_out("! {}\n    {}\n", w.what, w.advice);
  }
  const std::size_t shown = std::min(health.unmeasured.size(), kMaxWarnings);
  for (const Measurement& measured : std::span(health.unmeasured).first(shown)) {
    print_line("{} {}", is_unknown(measured) ? "?" : "Note:", measured.what);
  }
  if (const std::size_t more = health.unmeasured.size() - shown; more > 0) {
    print_line("and {} more, which skiff check network lists", more);
  }
  print_out("\n");
}

// Prints node, pod and server health, with a remedy for each problem.
void print_health(const Result<Health>& health, const cmdutil::ClusterStatus& status) {
  if (health) return print_warnings(health->nodes + "; " + health->pods, *health);
  const std::string unknown =
      "The health of nodes and pods is unknown: " + cmdutil::one_line(health.error().message);
  Health servers;
  servers.warnings = machine_warnings(status, api::Value());
  if (!servers.warnings.empty()) return print_warnings(unknown, servers);
  print_out("{}\n\n", unknown);
}

void print_moved_ports(const Health& health) {
  if (health.moved_ports.empty()) return;
  print_out("\nThese ports have another number on the host:\n{:<10} {:<21} {}\n", "PORT", "ADDRESS",
            "TARGET");
  for (const Health::MovedPort& p : health.moved_ports) {
    print_out("{:<10} {:<21} {}\n", p.port, p.address, p.target);
  }
}

api::Value describe_health(const Result<Health>& health) {
  if (!health) return api::Value::object({{"unknown", health.error().message}});
  api::Value out = api::Value::object({{"nodes", health->nodes}, {"pods", health->pods}});
  out.set("warnings", api::encode_record(health->warnings));
  out.set("untested", api::Value::array());
  out.set("notes", api::Value::array());
  for (const Measurement& measured : health->unmeasured) {
    out.member(is_unknown(measured) ? "untested" : "notes").push_back(measured.what);
  }
  api::Value& ports = out.set("movedPorts", api::Value::array());
  for (const Health::MovedPort& p : health->moved_ports) {
    ports.push_back(
        api::Value::object({{"port", p.port}, {"address", p.address}, {"target", p.target}}));
  }
  return out;
}

// An agent's credentials give access only to its own Node.
Task<Result<void>> show_agent_status(Env env, StatusArguments arguments, std::string name) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_member_client(env, arguments.cluster));
  const auto node = co_await client->get(client::resources::kNodes.at("", name));
  if (!node && node.error().code == Code::not_found) {
    co_return annotate(node.error(), "this agent is not registered; restart it, or see its log");
  }
  if (!node) {
    Error error = annotate(node.error(), "this agent cannot reach its cluster");
    error.message += daemon::unreachable_advice(client->access().server, node.error());
    co_return error;
  }
  api::Value nodes;
  api::edit<api::corev1::NodeList>(nodes).items().add(api::corev1::Node((*node)->root()));
  const std::vector<Measurement> untested{{Measurement::Outcome::unknown,
                                           "to test this node's containers and network, and for "
                                           "the whole cluster, run skiff status on a server"}};
  print_warnings("This is the agent " + name, cluster_health({}, nodes, Workloads(), untested));
  co_return Result<void>();
}

Task<Result<void>> show_cluster_status(Env env, StatusArguments arguments) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_member_client(env, arguments.cluster));
  SKIFF_CO_TRY(api::Value document,
               co_await cmdutil::send_request(client.get(), http::Method::get, "/skiff/v1/status"));
  SKIFF_CO_TRY(auto status, api::decode_record<cmdutil::ClusterStatus>(document));
  // The address that a local cluster's server reports exists only inside the cluster.
  if (const auto target = arguments.cluster.select();
      target && (target->managed || target->root_cluster)) {
    for (auto& server : status.servers) server.address = client->access().server;
    document.set("servers", api::encode_record(status.servers));
  }
  const bool json = arguments.output.json();
  Result<Health> health = unavailable("the datastore has no quorum");
  const std::string flags = arguments.cluster.as_flags();
  const bool readable = status.quorum && status.ready.value_or(true);
  if (readable) {
    health = co_await read_health(env, client.get(), &status, flags, arguments.probe_timeout);
  } else if (status.quorum) {
    health = unavailable("this server is not ready, so run skiff status on another one");
  }
  for (const api::Value& note : std::as_const(document)["notes"].items()) {
    if (health) health->unmeasured.push_back({Measurement::Outcome::skipped, note.as_string()});
  }
  if (json) {
    document.set("health", describe_health(health));
    cmdutil::print_json(document);
  } else {
    print_health(health, status);
    print_table(status);
    if (health) print_moved_ports(*health);
    if (readable) co_await print_manifests(client.get());
  }
  co_return client->check_connection();
}

Task<Result<void>> show_status(Env env, StatusArguments arguments) {
  const Result<cmdutil::ClusterTarget> selected = arguments.cluster.select();
  const Result<cmdutil::ClusterTarget> own = arguments.cluster.select_data_dir();
  const std::string data_dir = own && !own->managed ? own->data_dir : "";
  Result<void> result;
  if (selected && !selected->data_dir.empty() && !arguments.output.json() &&
      selected->kubeconfig.paths.front() != cmdutil::kHardenedKubeconfig &&
      cmdutil::path_exists(selected->data_dir + "/agent.json")) {
    const std::string name = daemon::NodeRecord::read(selected->data_dir).node_name;
    result = co_await show_agent_status(env, arguments, name);
  } else {
    result = co_await show_cluster_status(env, arguments);
  }
  const std::string cause = data_dir.empty() ? "" : daemon::last_start_error(data_dir);
  // A server that answers is running, whatever happened to another process.
  const bool is_agent = cmdutil::path_exists(data_dir + "/agent.json");
  if (cause.empty() || (result && !is_agent)) co_return result;
  co_return unavailable(cause);
}

}  // namespace

Result<int> status_main(cmdutil::CommandLine& line) {
  StatusArguments arguments;
  arguments.cluster.add_flags(line);
  arguments.output.add_to(line);
  const Duration& probe_timeout = add_probe_timeout_flag(line);
  const char* usage =
      "usage: skiff status [NAME]      show cluster health, with a remedy for each "
      "warning\n";
  SKIFF_TRY(const auto names, line.parse(usage, {0, 1}));
  if (!names.empty()) SKIFF_CHECK(arguments.cluster.set_name(names[0]));
  arguments.probe_timeout = std::chrono::ceil<std::chrono::milliseconds>(probe_timeout);
  return cmdutil::run_task([&](Env env) { return show_status(env, std::move(arguments)); });
}

}  // namespace skiff::diagnostics
