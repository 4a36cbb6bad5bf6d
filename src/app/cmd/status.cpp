// `skiff status`, `skiff server remove`, `skiff token`, `skiff encryption`: administration of a
// running server.
#include <fmt/format.h>

#include <cstdio>
#include <filesystem>
#include <functional>

#include "cluster/join.hpp"
#include "cmd/commands.hpp"
#include "cmd/connection.hpp"
#include "cmd/output_flag.hpp"
#include "diagnostics/health.hpp"
#include "options/options.hpp"
#include "process/data_dir.hpp"
#include "process/start_error.hpp"
#include "skiff/client/http_client.hpp"
#include "skiff/kubectl/flags.hpp"
#include "skiff/pki/certificate.hpp"
#include "skiff/pki/encryption.hpp"

namespace skiff::app {
namespace {

struct StatusArguments {
  ClusterSelector cluster;
  std::string server;
  OutputFlag output;
  std::string span = "24h";
  std::string description = "created by skiff token create";
  bool agent = false;
  bool help = false;
  std::vector<std::string> words;
};

using Action = std::function<Task<Result<void>>(Env env, StatusArguments requested)>;

Task<Result<std::shared_ptr<client::HttpClient>>> connect(Env env, StatusArguments requested) {
  auto access = co_await load_access(env, requested.cluster);
  if (!access) co_return access.error();
  // This name is in every server's certificate, regardless of its address.
  access->tls.server_name = "kubernetes";
  if (!requested.server.empty()) access->server = requested.server;
  co_return std::make_shared<client::HttpClient>(env, std::move(*access));
}

Task<Result<api::Value>> send_request(client::HttpClient* client, http::Method method,
                                      std::string path, std::string body = "") {
  http::ClientRequest request;
  request.method = method;
  request.url = std::move(path);
  request.timeout = 60s;
  if (!body.empty()) request.headers.add("Content-Type", "application/json");
  request.body = std::move(body);
  const auto response = co_await client->request(std::move(request));
  if (!response) co_return response.error();
  if (response->status / 100 != 2) {
    co_return client::error_from_response(response->status, response->body);
  }
  co_return api::parse_json(response->body);
}

std::string lag_of(const api::Value& server) {
  if (server["receivingSnapshot"].as_bool()) return "receiving a snapshot";
  if (server["role"].as_string() == "leader" || !server.has("lag")) return "-";
  if (server["role"].as_string() == "alone") return "-";
  if (!server.has("lastContactMs") && server["lag"].as_int() == 0) return "?";
  return std::to_string(server["lag"].as_int());
}

std::string health_of(const api::Value& server) {
  const std::string& failure = server["error"].as_string();
  if (server["healthy"].as_bool()) return failure.empty() ? "ok" : failure;
  return failure.empty() ? "unreachable" : failure;
}

bool over_etcd(const api::Value& status) {
  return status["datastore"].as_string().starts_with("http");
}

void print_table(const api::Value& status) {
  std::printf("%-20s %-30s %-8s %-10s %s\n", "SERVER", "ADDRESS", "ROLE", "LAG", "HEALTH");
  for (const api::Value& s : status["servers"].items()) {
    const std::string name = s["name"].as_string() + (s["self"].as_bool() ? " *" : "");
    std::printf("%-20s %-30s %-8s %-10s %s\n", name.c_str(), s["address"].as_string().c_str(),
                s["role"].as_string().c_str(), lag_of(s).c_str(), health_of(s).c_str());
  }
  std::printf(
      "\ndatastore %s, revision %lld, history from %lld; reported by %s (*)\n",
      status["datastore"].as_string().c_str(), static_cast<long long>(status["revision"].as_int()),
      static_cast<long long>(status["compacted"].as_int()), status["servedBy"].as_string().c_str());
  if (over_etcd(status) && !status["quorum"].as_bool()) {
    std::printf("NO ETCD: writes and consistent reads fail.\n");
  } else if (!status["quorum"].as_bool()) {
    std::printf(
        "NO QUORUM: writes and consistent reads fail. Restart the failed servers. If they are "
        "permanently lost, stop one surviving server and run skiff server --cluster-reset "
        "there.\n");
  }
  if (const std::string& failure = status["error"].as_string(); !failure.empty()) {
    std::printf("error: %s\n", failure.c_str());
  }
}

// Prints the status of auto-deployed manifests, if any.
Task<void> print_manifests(client::HttpClient* client) {
  const client::Ref addons{"k3s.cattle.io", "v1", "addons"};
  const client::ListOptions all;
  const auto list = co_await client->list(addons, all);
  if (!list || list->items.empty()) co_return;
  std::printf("\n%-20s %-8s %-8s %s\n", "MANIFEST", "APPLIED", "OBJECTS", "SOURCE");
  for (const client::ObjectPtr& addon : list->items) {
    const api::Value& status = (*addon)["status"];
    const api::Value& applied = status["conditions"][std::size_t{0}];
    std::printf("%-20s %-8s %-8zu %s\n", addon->name().c_str(),
                applied["status"].as_string().c_str(), status["objects"].size(),
                (*addon)["spec"]["source"].as_string().c_str());
    const std::string& message = applied["message"].as_string();
    if (!message.empty()) std::printf("  %s\n", message.c_str());
  }
}

// `flags` select the cluster in the advised commands.
Task<Result<Health>> read_health(Env env, client::HttpClient* client, const api::Value* server,
                                 std::string flags) {
  SKIFF_CO_TRY(const auto nodes, co_await send_request(client, http::Method::get, "/api/v1/nodes"));
  const std::string all_namespaces;
  SKIFF_CO_TRY(const auto workloads, co_await read_workloads(env, client, all_namespaces, 0));
  Health health = cluster_health(*server, nodes, workloads);
  for (Health::Warning& w : health.warnings) w.advice = with_cluster_flags(w.advice, flags);
  co_return health;
}

void print_warnings(const std::string& summary, const std::vector<Health::Warning>& warnings) {
  std::printf("%s. %s\n", summary.c_str(),
              warnings.empty() ? "Nothing needs attention." : "Warnings:");
  for (const Health::Warning& w : warnings) {
    std::printf("! %s\n    %s\n", w.what.c_str(), w.advice.c_str());
  }
  std::printf("\n");
}

// Prints node, pod and server health, with a remedy for each problem.
void print_health(const Result<Health>& health, const api::Value& status) {
  if (health) return print_warnings(health->nodes + "; " + health->pods, health->warnings);
  const std::string unknown = "The health of nodes and pods is unknown: " + health.error().message;
  const std::vector<Health::Warning> warnings = machine_warnings(status, api::Value());
  if (!warnings.empty()) return print_warnings(unknown, warnings);
  std::printf("%s\n\n", unknown.c_str());
}

void print_moved_ports(const Health& health) {
  if (health.moved_ports.empty()) return;
  std::printf("\nThese ports have another number on the host:\n%-10s %-21s %s\n", "PORT", "ADDRESS",
              "TARGET");
  for (const Health::MovedPort& p : health.moved_ports) {
    std::printf("%-10s %-21s %s\n", p.port.c_str(), p.address.c_str(), p.target.c_str());
  }
}

api::Value describe_health(const Result<Health>& health) {
  if (!health) return api::Value::object({{"unknown", health.error().message}});
  api::Value out = api::Value::object({{"nodes", health->nodes}, {"pods", health->pods}});
  api::Value& warnings = out.set("warnings", api::Value::array());
  for (const Health::Warning& w : health->warnings) {
    warnings.push_back(api::Value::object({{"what", w.what}, {"advice", w.advice}}));
  }
  api::Value& ports = out.set("movedPorts", api::Value::array());
  for (const Health::MovedPort& p : health->moved_ports) {
    ports.push_back(
        api::Value::object({{"port", p.port}, {"address", p.address}, {"target", p.target}}));
  }
  return out;
}

// An agent's credentials give access only to its own Node.
Task<Result<void>> show_agent_status(Env env, StatusArguments requested, std::string name) {
  SKIFF_CO_TRY(const auto client, co_await connect(env, requested));
  const client::Ref ref = client::resources::kNodes.at("", name);
  const auto node = co_await client->get(ref);
  if (!node && node.error().code == Code::not_found) {
    co_return annotate(node.error(), "this agent is not registered; restart it, or see its log");
  }
  if (!node) {
    Error error = annotate(node.error(), "this agent cannot reach its cluster");
    error.message += unreachable_advice(client->access().server, node.error());
    co_return error;
  }
  const api::Value nodes = api::Value::object({{"items", api::Value::array({(*node)->root()})}});
  print_warnings("This is the agent " + name,
                 cluster_health(api::Value(), nodes, Workloads()).warnings);
  std::printf("For the whole cluster, run skiff status on a server.\n");
  co_return Result<void>();
}

Task<Result<void>> show_cluster_status(Env env, StatusArguments requested) {
  SKIFF_CO_TRY(const auto client, co_await connect(env, requested));
  SKIFF_CO_TRY(api::Value status,
               co_await send_request(client.get(), http::Method::get, "/skiff/v1/status"));
  // The address that a local cluster's server reports exists only inside the cluster.
  if (const auto target = requested.cluster.select();
      target && (target->local || target->of_root)) {
    for (api::Value& s : status.member("servers").mutable_items()) {
      s.set("address", client->access().server);
    }
  }
  const bool json = requested.output.json();
  Result<Health> health = unavailable("the datastore has no quorum");
  const std::string flags = requested.cluster.as_flags();
  const bool readable = status["quorum"].as_bool() && status["ready"].as_bool(true);
  if (readable) {
    health = co_await read_health(env, client.get(), &status, flags);
  } else if (status["quorum"].as_bool()) {
    health = unavailable("this server is not ready, so run skiff status on another one");
  }
  if (json) {
    status.set("health", describe_health(health));
    print_json(status);
  } else {
    print_health(health, status);
    print_table(status);
    if (health) print_moved_ports(*health);
    if (readable) co_await print_manifests(client.get());
  }
  co_return Result<void>();
}

Task<Result<void>> show_status(Env env, StatusArguments requested) {
  SKIFF_CO_CHECK(requested.output.check());
  if (!requested.words.empty()) SKIFF_CO_CHECK(requested.cluster.set_name(requested.words[0]));
  const Result<ClusterTarget> selected = requested.cluster.select();
  const Result<ClusterTarget> own = requested.cluster.select_data_dir();
  const std::string data_dir = own && !own->local ? own->data_dir : "";
  std::error_code ec;
  Result<void> shown;
  if (selected && !selected->data_dir.empty() && !requested.output.json() &&
      std::filesystem::exists(selected->data_dir + "/agent.json", ec)) {
    const std::string name = NodeRecord::read(selected->data_dir).node_name;
    shown = co_await show_agent_status(env, requested, name);
  } else {
    shown = co_await show_cluster_status(env, requested);
  }
  const std::string cause = data_dir.empty() ? "" : last_start_error(data_dir);
  // A server that answers is running, whatever happened to another process.
  const bool is_agent = std::filesystem::exists(data_dir + "/agent.json", ec);
  if (cause.empty() || (shown && !is_agent)) co_return shown;
  co_return unavailable(cause);
}

Task<Result<void>> remove_server(Env env, StatusArguments requested) {
  SKIFF_CO_TRY(const auto client, co_await connect(env, requested));
  const std::string name = requested.words[0];
  SKIFF_CO_CHECK(co_await send_request(client.get(), http::Method::delete_,
                                       "/skiff/v1/servers/" + http::percent_encode(name)));
  std::printf("server %s removed\n", name.c_str());
  co_return Result<void>();
}

Task<Result<void>> create_token(Env env, StatusArguments requested) {
  auto life = parse_span(requested.span);
  if (!life || *life <= Duration::zero()) {
    co_return Error{Code::bad_request,
                    "--ttl " + requested.span + ": expected a duration such as 30m, 24h or 7d"};
  }
  SKIFF_CO_TRY(const auto client, co_await connect(env, requested));
  SKIFF_CO_TRY(const auto ca, pki::Certificate::from_pem(client->access().tls.ca_pem));
  const JoinToken token = make_join_token(*env.random, ca.fingerprint());
  const auto micros = std::chrono::duration_cast<std::chrono::microseconds>(*life);
  const JoinRole who = requested.agent ? JoinRole::agent : JoinRole::server;
  api::Value secret = token_secret(token, env.clock->wall() + micros, requested.description, who);
  client::Ref ref = client::resources::kSecrets.in("kube-system");
  SKIFF_CO_CHECK(co_await client->create(std::move(ref), std::move(secret)));
  std::printf("%s\n", token.to_string().c_str());
  co_return Result<void>();
}

struct Peer {
  std::string name;
  std::shared_ptr<client::HttpClient> client;
};

// Returns all servers, because each has its own encryption state.
Task<Result<std::vector<Peer>>> all_servers(Env env, StatusArguments requested) {
  SKIFF_CO_TRY(const auto client, co_await connect(env, requested));
  SKIFF_CO_TRY(const api::Value status,
               co_await send_request(client.get(), http::Method::get, "/skiff/v1/status"));
  if (over_etcd(status) && !status["quorum"].as_bool()) {
    co_return Error{Code::unavailable,
                    "failed to list servers: etcd is unavailable: " + status["error"].as_string()};
  }
  std::vector<Peer> out;
  const auto servers = status["servers"].items();
  for (const api::Value& s : servers) {
    if (servers.size() == 1) {
      out.push_back({s["name"].as_string(), client});
      break;
    }
    StatusArguments there = requested;
    there.server = s["address"].as_string();
    SKIFF_CO_TRY(auto other, co_await connect(env, there));
    out.push_back({s["name"].as_string(), std::move(other)});
  }
  co_return out;
}

void print_encryption(const std::string& name, const api::Value& e) {
  std::printf("%s: %s encrypted with key %s, keys %s (%s)\n", name.c_str(),
              e["kinds"].as_string().c_str(), e["encrypting"].as_string().c_str(),
              e["source"].as_string().c_str(), e["from"].as_string().c_str());
  if (!e["done"].as_bool()) {
    std::printf("  re-encrypting: %lld of %lld objects done\n",
                static_cast<long long>(e["rewritten"].as_int()),
                static_cast<long long>(e["total"].as_int()));
  }
  const auto keys = e["keys"].items();
  for (std::size_t i = 1; i < keys.size(); ++i) {
    const char* state = e["oldKeysNeeded"].as_bool()
                            ? "still needed for history or for objects not yet re-encrypted"
                            : "no longer needed and can be removed";
    std::printf("  older key %s: %s\n", keys[i].as_string().c_str(), state);
  }
}

Task<Result<void>> broadcast(std::vector<Peer>* servers, std::string path, std::string body,
                             bool show) {
  for (const Peer& peer : *servers) {
    const http::Method method =
        path.ends_with("/encryption") ? http::Method::get : http::Method::post;
    const auto response = co_await send_request(peer.client.get(), method, path, body);
    if (!response) co_return annotate(response.error(), peer.name);
    if (show) print_encryption(peer.name, *response);
  }
  co_return Result<void>();
}

Task<Result<void>> print_encryption_json(std::vector<Peer>* servers, std::string path) {
  api::Value items = api::Value::array();
  for (const Peer& peer : *servers) {
    auto response = co_await send_request(peer.client.get(), http::Method::get, path);
    if (!response) co_return annotate(response.error(), peer.name);
    response->set("server", peer.name);
    items.push_back(std::move(*response));
  }
  print_json(api::Value::object({{"items", items}}));
  co_return Result<void>();
}

Task<Result<void>> encryption(Env env, StatusArguments requested) {
  SKIFF_CO_CHECK(requested.output.check(requested.words[0], "status"));
  SKIFF_CO_TRY(auto servers, co_await all_servers(env, requested));
  const std::string root = "/skiff/v1/encryption";
  const std::string verb = requested.words[0];
  if (requested.output.json()) co_return co_await print_encryption_json(&servers, root);
  if (verb == "status") co_return co_await broadcast(&servers, root, "", true);
  if (verb == "reload") co_return co_await broadcast(&servers, root + "/reload", "", true);
  // Distribute the key to all servers before any uses it. An unreachable server prevents the
  // rotation.
  const pki::EncryptionKeys key = pki::EncryptionKeys::generate(*env.random);
  api::Value body = api::Value::object({{"key", key.to_text()}, {"encrypt", false}});
  std::string text = api::to_json(body);
  SKIFF_CO_CHECK(co_await broadcast(&servers, root + "/keys", std::move(text), false));
  body.set("encrypt", true);
  text = api::to_json(body);
  co_return co_await broadcast(&servers, root + "/keys", std::move(text), true);
}

int run_action(StatusArguments requested, const char* command, const Action& action) {
  return run_command(command, [&](Env env) { return action(env, std::move(requested)); });
}

void add_common(kubectl::Flags& flags, StatusArguments& requested) {
  requested.cluster.add_flags(flags);
  flags.add("help", &requested.help, "", "show this help", 'h');
}

// Parses; -1: go on.
int parse(kubectl::Flags& flags, StatusArguments& requested, const std::vector<std::string>& args,
          const char* command, const char* usage, bool (*fits)(const StatusArguments&)) {
  auto rest = flags.parse(args);
  if (!rest) {
    std::fprintf(stderr, "skiff %s: %s\n", command, rest.error().message.c_str());
    return 1;
  }
  requested.words = std::move(*rest);
  if (!requested.help && fits(requested)) return -1;
  std::fprintf(requested.help ? stdout : stderr, "%s\nFlags:\n%s", usage, flags.help().c_str());
  return requested.help ? 0 : 1;
}

}  // namespace

int status_main(std::vector<std::string> args) {
  StatusArguments requested;
  kubectl::Flags flags;
  add_common(flags, requested);
  requested.output.add_to(flags);
  const int code =
      parse(flags, requested, args, "status",
            "usage: skiff status [NAME]      show cluster health, with a remedy for each warning\n",
            [](const StatusArguments& a) { return a.words.size() <= 1; });
  return code >= 0 ? code : run_action(std::move(requested), "status", show_status);
}

int server_remove_main(std::vector<std::string> args) {
  StatusArguments requested;
  kubectl::Flags flags;
  add_common(flags, requested);
  const int code = parse(flags, requested, args, "server remove",
                         "usage: skiff server remove NAME      remove a server from the cluster; "
                         "that server then exits\n",
                         [](const StatusArguments& a) { return a.words.size() == 1; });
  return code >= 0 ? code : run_action(std::move(requested), "server remove", remove_server);
}

int token_main(std::vector<std::string> args) {
  StatusArguments requested;
  kubectl::Flags flags;
  add_common(flags, requested);
  flags.add("ttl", &requested.span, "DURATION", "token lifetime (default 24h)");
  flags.add("description", &requested.description, "TEXT", "description to store with the token");
  flags.add("agent", &requested.agent, "", "create a token that can only join agent nodes");
  const int code =
      parse(flags, requested, args, "token",
            "usage: skiff token create             create a join token for servers and agents\n"
            "       skiff token create --agent     create a join token for agents only\n\n"
            "Tokens are Secrets in kube-system: kubectl -n kube-system get secrets "
            "--field-selector type=bootstrap.kubernetes.io/token\n",
            [](const StatusArguments& a) { return a.words == std::vector<std::string>{"create"}; });
  return code >= 0 ? code : run_action(std::move(requested), "token create", create_token);
}

int encryption_main(std::vector<std::string> args) {
  StatusArguments requested;
  kubectl::Flags flags;
  add_common(flags, requested);
  requested.output.add_to(flags);
  const int code =
      parse(flags, requested, args, "encryption",
            "usage: skiff encryption status     show the keys for encryption at rest and rotation "
            "progress\n"
            "       skiff encryption rotate     generate a new key and re-encrypt all encrypted "
            "resources\n"
            "       skiff encryption reload     reload the keys from their file or command\n",
            [](const StatusArguments& a) {
              return a.words.size() == 1 &&
                     (a.words[0] == "status" || a.words[0] == "rotate" || a.words[0] == "reload");
            });
  return code >= 0 ? code : run_action(std::move(requested), "encryption", encryption);
}

}  // namespace skiff::app
