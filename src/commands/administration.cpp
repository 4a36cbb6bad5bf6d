// `skiff server remove`, `skiff token`, `skiff encryption`: administration of a running server.
#include <cstdio>
#include <functional>

#include "skiff/cli/connection.hpp"
#include "skiff/cli/output_flag.hpp"
#include "skiff/commands/commands.hpp"
#include "skiff/membership/join.hpp"
#include "skiff/pki/certificate.hpp"
#include "skiff/pki/encryption.hpp"
#include "skiff/process/options.hpp"

namespace skiff::commands {
namespace {

struct AdminArguments {
  cli::ClusterSelector cluster;
  cli::OutputFlag output;
  std::string ttl = "24h";
  std::string description = "created by skiff token create";
  bool agent = false;
  bool help = false;
  std::vector<std::string> words;
};

using Action = std::function<Task<Result<void>>(Env env, AdminArguments requested)>;

Task<Result<void>> remove_server(Env env, AdminArguments requested) {
  SKIFF_CO_TRY(const auto client, co_await cli::connect_member(env, requested.cluster));
  const std::string name = requested.words[0];
  SKIFF_CO_CHECK(co_await cli::send_request(client.get(), http::Method::delete_,
                                            "/skiff/v1/servers/" + http::percent_encode(name)));
  std::printf("server %s removed\n", name.c_str());
  co_return Result<void>();
}

Task<Result<void>> create_token(Env env, AdminArguments requested) {
  auto life = process::parse_duration_flag(requested.ttl);
  if (!life || *life <= Duration::zero()) {
    co_return Error{Code::bad_request,
                    "--ttl " + requested.ttl + ": expected a duration such as 30m, 24h or 7d"};
  }
  SKIFF_CO_TRY(const auto client, co_await cli::connect_member(env, requested.cluster));
  SKIFF_CO_TRY(const auto ca, pki::Certificate::from_pem(client->access().tls.ca_pem));
  const membership::JoinToken token = membership::make_join_token(*env.random, ca.fingerprint());
  const auto micros = std::chrono::duration_cast<std::chrono::microseconds>(*life);
  const membership::JoinRole who =
      requested.agent ? membership::JoinRole::agent : membership::JoinRole::server;
  api::Value secret =
      membership::token_secret(token, env.clock->wall() + micros, requested.description, who);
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
Task<Result<std::vector<Peer>>> all_servers(Env env, AdminArguments requested) {
  SKIFF_CO_TRY(const auto client, co_await cli::connect_member(env, requested.cluster));
  SKIFF_CO_TRY(const api::Value status,
               co_await cli::send_request(client.get(), http::Method::get, "/skiff/v1/status"));
  if (cli::over_etcd(status) && !status["quorum"].as_bool()) {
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
    auto connecting = cli::connect_member(env, requested.cluster, s["address"].as_string());
    SKIFF_CO_TRY(auto other, co_await std::move(connecting));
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
    const auto response = co_await cli::send_request(peer.client.get(), method, path, body);
    if (!response) co_return annotate(response.error(), peer.name);
    if (show) print_encryption(peer.name, *response);
  }
  co_return Result<void>();
}

Task<Result<void>> print_encryption_json(std::vector<Peer>* servers, std::string path) {
  api::Value items = api::Value::array();
  for (const Peer& peer : *servers) {
    auto response = co_await cli::send_request(peer.client.get(), http::Method::get, path);
    if (!response) co_return annotate(response.error(), peer.name);
    response->set("server", peer.name);
    items.push_back(std::move(*response));
  }
  cli::print_json(api::Value::object({{"items", items}}));
  co_return Result<void>();
}

Task<Result<void>> encryption(Env env, AdminArguments requested) {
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

int run_action(AdminArguments requested, const char* command, const Action& action) {
  return cli::run_command(command, [&](Env env) { return action(env, std::move(requested)); });
}

void add_admin_flags(cli::Flags& flags, AdminArguments& requested) {
  requested.cluster.add_flags(flags);
  flags.add("help", &requested.help, "", "show this help", 'h');
}

// Returns the exit code, or -1 if the command should run.
int parse_admin_arguments(cli::Flags& flags, AdminArguments& requested,
                          const std::vector<std::string>& args, const char* command,
                          const char* usage, bool (*fits)(const AdminArguments&)) {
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

int server_remove_main(std::vector<std::string> args) {
  AdminArguments requested;
  cli::Flags flags;
  add_admin_flags(flags, requested);
  const int code = parse_admin_arguments(
      flags, requested, args, "server remove",
      "usage: skiff server remove NAME      remove a server from the cluster; "
      "that server then exits\n",
      [](const AdminArguments& a) { return a.words.size() == 1; });
  return code >= 0 ? code : run_action(std::move(requested), "server remove", remove_server);
}

int token_main(std::vector<std::string> args) {
  AdminArguments requested;
  cli::Flags flags;
  add_admin_flags(flags, requested);
  flags.add("ttl", &requested.ttl, "DURATION", "token lifetime (default 24h)");
  flags.add("description", &requested.description, "TEXT", "description to store with the token");
  flags.add("agent", &requested.agent, "", "create a token that can only join agent nodes");
  const int code = parse_admin_arguments(
      flags, requested, args, "token",
      "usage: skiff token create             create a join token for servers and agents\n"
      "       skiff token create --agent     create a join token for agents only\n\n"
      "Tokens are Secrets in kube-system: kubectl -n kube-system get secrets "
      "--field-selector type=bootstrap.kubernetes.io/token\n",
      [](const AdminArguments& a) { return a.words == std::vector<std::string>{"create"}; });
  return code >= 0 ? code : run_action(std::move(requested), "token create", create_token);
}

int encryption_main(std::vector<std::string> args) {
  AdminArguments requested;
  cli::Flags flags;
  add_admin_flags(flags, requested);
  requested.output.add_to(flags);
  const int code = parse_admin_arguments(
      flags, requested, args, "encryption",
      "usage: skiff encryption status     show the keys for encryption at rest and rotation "
      "progress\n"
      "       skiff encryption rotate     generate a new key and re-encrypt all encrypted "
      "resources\n"
      "       skiff encryption reload     reload the keys from their file or command\n",
      [](const AdminArguments& a) {
        return a.words.size() == 1 &&
               (a.words[0] == "status" || a.words[0] == "rotate" || a.words[0] == "reload");
      });
  return code >= 0 ? code : run_action(std::move(requested), "encryption", encryption);
}

}  // namespace skiff::commands
