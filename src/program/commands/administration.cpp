// `skiff server remove`, `skiff token`, `skiff encryption`, `skiff upgrade`: administration of a
// running server.
#include <fmt/format.h>

#include <functional>

#include "skiff/lib/base/print.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/output_flag.hpp"
#include "skiff/program/commands/commands.hpp"
#include "skiff/program/joining/token.hpp"
#include "skiff/program/membership/shared_tokens.hpp"

namespace skiff::commands {
namespace {

struct AdminArguments {
  cmdutil::ClusterSelector cluster;
  cmdutil::OutputFlag output;
  Duration ttl = 24h;
  std::string description = "created by skiff token create";
  std::string new_token;
  bool agent = false;
  std::vector<std::string> positional;
};

Task<Result<void>> remove_server(Env env, AdminArguments arguments) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_member_client(env, arguments.cluster));
  const std::string name = arguments.positional[0];
  SKIFF_CO_CHECK(co_await cmdutil::send_request(client.get(), http::Method::delete_,
                                                "/skiff/v1/servers/" + http::percent_encode(name)));
  print_out(
      "server {} removed\n"
      "If skiff is stopped or unreachable there, its pods may still run; shut that machine down "
      "before you delete its Node.\n",
      name);
  co_return Result<void>();
}

Task<Result<void>> rotate_token(Env env, AdminArguments arguments) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_member_client(env, arguments.cluster));
  const bool generated = arguments.new_token.empty();
  const std::string secret = generated ? env.random->uuid() : arguments.new_token;
  const joining::JoinRole role =
      arguments.agent ? joining::JoinRole::agent : joining::JoinRole::server;
  SKIFF_CO_CHECK(co_await membership::rotate_shared_token(env, client.get(), role, secret));
  if (generated) print_out("{}\n", secret);
  print_err("The previous token admits no more machines. Replace it in their settings.\n");
  co_return Result<void>();
}

Task<Result<void>> create_token(Env env, AdminArguments arguments) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_member_client(env, arguments.cluster));
  SKIFF_CO_TRY(const auto ca, pki::Certificate::from_pem(client->access().tls.ca_pem));
  const joining::JoinToken token = joining::make_join_token(*env.random, ca.fingerprint());
  const auto micros = std::chrono::duration_cast<std::chrono::microseconds>(arguments.ttl);
  const joining::JoinRole role =
      arguments.agent ? joining::JoinRole::agent : joining::JoinRole::server;
  api::Value secret =
      joining::token_secret(token, env.clock->wall() + micros, arguments.description, role);
  client::Ref ref = client::resources::kSecrets.in("kube-system");
  SKIFF_CO_CHECK(co_await client->create(std::move(ref), std::move(secret)));
  print_out("{}\n", token.to_string());
  co_return Result<void>();
}

std::string describe_root_key(const api::Value& key, const api::Value& status) {
  if (key["id"] == status["nextRootKey"]) return "takes over once all servers have it";
  if (key["needed"].as_bool()) return status.has("nextRootKey") ? "still needed" : "in use";
  if (!key.has("retired")) return "not needed by the servers; older snapshots may need it";
  return fmt::format("no longer needed by the servers; snapshots taken until {} need it",
                     key["retired"].as_string());
}

void print_encryption(const api::Value& status) {
  print_out("{} encrypted with data key {}\n", status["kinds"].as_string(),
            status["encrypting"].as_string());
  if (status["reencrypting"].as_bool()) print_out("  re-encrypting\n");
  print_out("root keys: {} ({})\n", status["source"].as_string(), status["from"].as_string());
  for (const api::Value& key : status["rootKeys"].items()) {
    print_out("  {}: {}\n", key["id"].as_string(), describe_root_key(key, status));
  }
  for (const api::Value& server : status["waitingFor"].items()) {
    print_out("waiting for server {} to get the new root key\n", server.as_string());
  }
}

Task<Result<void>> encryption(Env env, AdminArguments arguments) {
  const std::string verb = arguments.positional[0];
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_member_client(env, arguments.cluster));
  const bool reads = verb == "status";
  const std::string path = reads ? "/skiff/v1/encryption" : "/skiff/v1/encryption/" + verb;
  SKIFF_CO_TRY(const api::Value status,
               co_await cmdutil::send_request(
                   client.get(), reads ? http::Method::get : http::Method::post, path));
  if (arguments.output.json()) {
    cmdutil::print_json(status);
  } else {
    print_encryption(status);
  }
  co_return Result<void>();
}

void print_upgrade_status(const api::Value& status) {
  print_out("{:<7} {:<24} {:<24} {}\n", "ROLE", "NAME", "VERSION", "CLUSTER VERSIONS");
  for (const api::Value& m : status["members"].items()) {
    const std::string supported =
        m.has("error") ? "unknown: " + m["error"].as_string() : m["clusterVersions"].as_string();
    print_out("{:<7} {:<24} {:<24} {}\n", m["role"].as_string(), m["name"].as_string(),
              m["version"].as_string(), supported);
  }
  const long long version = status["clusterVersion"].as_int();
  const long long agreed = status["agreedVersion"].as_int();
  print_out("\nThe cluster version is {}.\n", version);
  if (status.has("error")) print_out("Note: {}.\n", status["error"].as_string());
  if (agreed <= version) return;
  print_out("skiff upgrade finalize raises it to {}. After that, you cannot roll back.\n", agreed);
}

Task<Result<void>> upgrade(Env env, AdminArguments arguments) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_member_client(env, arguments.cluster));
  const bool finalize = arguments.positional[0] == "finalize";
  SKIFF_CO_TRY(const api::Value status,
               co_await cmdutil::send_request(
                   client.get(), finalize ? http::Method::post : http::Method::get,
                   finalize ? "/skiff/v1/upgrade/finalize" : "/skiff/v1/upgrade"));
  if (arguments.output.json()) {
    cmdutil::print_json(status);
  } else {
    print_upgrade_status(status);
  }
  co_return Result<void>();
}

}  // namespace

Result<int> server_remove_main(cmdutil::CommandLine& line) {
  AdminArguments arguments;
  arguments.cluster.add_flags(line);
  const char* usage =
      "usage: skiff server remove NAME      remove a server from the cluster; "
      "that server then exits\n";
  SKIFF_TRY(arguments.positional, line.parse(usage, {1}));
  return cmdutil::run_task([&](Env env) { return remove_server(env, arguments); });
}

Result<int> token_main(cmdutil::CommandLine& line) {
  AdminArguments arguments;
  arguments.cluster.add_flags(line);
  line.add("ttl", &arguments.ttl, "DURATION", "token lifetime (default {})",
           cmdutil::AtLeast<Duration>{1s});
  line.add("description", &arguments.description, "TEXT", "description to store with the token");
  line.add("agent", &arguments.agent, "", "create or rotate a token that admits only agents");
  line.add("new-token", &arguments.new_token, "TOKEN",
           "pre-shared token to rotate to, of at least 16 characters (default: a random one, "
           "which is printed)");
  const char* usage =
      "usage: skiff token create [--agent] [--ttl DURATION]     create a join token that expires\n"
      "       skiff token rotate [--agent] [--new-token TOKEN]  replace the pre-shared token\n\n"
      "Tokens are Secrets in kube-system: kubectl -n kube-system get secrets "
      "--field-selector type=bootstrap.kubernetes.io/token\n";
  SKIFF_TRY(arguments.positional,
            line.parse_subcommand(
                usage, {{"create", {0}, {"ttl", "description"}}, {"rotate", {0}, {"new-token"}}}));
  const auto action = arguments.positional[0] == "rotate" ? rotate_token : create_token;
  return cmdutil::run_task([&](Env env) { return action(env, arguments); });
}

Result<int> upgrade_main(cmdutil::CommandLine& line) {
  AdminArguments arguments;
  arguments.cluster.add_flags(line);
  arguments.output.add_to(line);
  const char* usage =
      "usage: skiff upgrade status        show the cluster version and what each member supports\n"
      "       skiff upgrade finalize      start to use the new release's formats; this cannot be "
      "undone\n\n"
      "To upgrade a server or an agent, run skiff install there with the new binary.\n";
  SKIFF_TRY(arguments.positional,
            line.parse_subcommand(usage, {{"status", {0}, {"output"}}, {"finalize"}}));
  return cmdutil::run_task([&](Env env) { return upgrade(env, arguments); });
}

Result<int> encryption_main(cmdutil::CommandLine& line) {
  AdminArguments arguments;
  arguments.cluster.add_flags(line);
  arguments.output.add_to(line);
  const char* usage =
      "usage: skiff encryption status        show the keys for encryption at rest\n"
      "       skiff encryption rotate        re-encrypt all objects with a new data key\n"
      "       skiff encryption rotate-root   replace a generated root key, and the data key\n"
      "       skiff encryption reload        read your own root keys again, and use the first\n";
  SKIFF_TRY(arguments.positional,
            line.parse_subcommand(
                usage, {{"status", {0}, {"output"}}, {"rotate"}, {"rotate-root"}, {"reload"}}));
  return cmdutil::run_task([&](Env env) { return encryption(env, arguments); });
}

}  // namespace skiff::commands
