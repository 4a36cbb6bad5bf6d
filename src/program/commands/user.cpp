// `skiff user add|rm|ls`: manages users, each with a client certificate and a role.
#include <algorithm>

#include "skiff/api/editors/certificates.hpp"
#include "skiff/api/editors/rbac.hpp"
#include "skiff/api/record.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/commands/commands.hpp"
#include "skiff/program/joining/credentials.hpp"

namespace skiff::commands {
namespace {

using api::Value;
using api::certificatesv1::CertificateSigningRequest;
using api::rbacv1::RoleBinding;
using client::Ref;

const Ref kSigningRequests{"certificates.k8s.io", "v1", "certificatesigningrequests"};
const Ref kClusterRoles{"rbac.authorization.k8s.io", "v1", "clusterroles"};
const Ref kRoles{"rbac.authorization.k8s.io", "v1", "roles"};
const Ref kClusterRoleBindings{"rbac.authorization.k8s.io", "v1", "clusterrolebindings"};
const Ref kRoleBindings{"rbac.authorization.k8s.io", "v1", "rolebindings"};

constexpr const char* kUserUsage =
    "usage: skiff user add NAME --role ROLE [--namespace NS]   grant a role and print a "
    "kubeconfig\n"
    "       skiff user rm NAME                                 remove a user's role bindings\n"
    "       skiff user ls                                      list users and their roles\n\n"
    "ROLE is view, edit, admin, cluster-admin, any other ClusterRole, or a Role in --namespace.\n";

struct UserArguments {
  cmdutil::ClusterSelector cluster;
  std::string server;
  std::string role;
  std::string ns;
  std::vector<std::string> groups;
  Duration ttl = std::chrono::days(365);
  cmdutil::OutputFlag output;
  std::vector<std::string> positional;
};

// The prefix of the names of a user's bindings. RBAC names may contain colons.
std::string binding_prefix(const std::string& user) { return "skiff:user:" + user + ":"; }

// Returns the kind of the requested role: Role or ClusterRole.
Task<Result<std::string>> find_role_kind(client::HttpClient* client, UserArguments arguments) {
  if (!arguments.ns.empty()) {
    const auto role = co_await client->get(kRoles.at(arguments.ns, arguments.role));
    if (role) co_return std::string("Role");
  }
  const auto found = co_await client->get(kClusterRoles.at("", arguments.role));
  if (!found && found.error().code == Code::not_found) {
    co_return Error{Code::not_found,
                    "unknown role " + arguments.role +
                        "; the built-in roles are view, edit, admin and cluster-admin"};
  }
  if (!found) co_return found.error();
  co_return std::string("ClusterRole");
}

Task<Result<void>> create_binding(client::HttpClient* client, UserArguments arguments,
                                  std::string role_kind) {
  constexpr const char* kGroup = "rbac.authorization.k8s.io";
  const std::string& user = arguments.positional[1];
  const bool cluster_wide = arguments.ns.empty();
  Value binding = api::Document<RoleBinding>().release();
  const auto edit = api::edit<RoleBinding>(binding);
  if (cluster_wide) edit.set_kind("ClusterRoleBinding");
  edit.metadata().set_name(binding_prefix(user) + arguments.role);
  edit.subjects().add().set_api_group(kGroup).set_kind("User").set_name(user);
  edit.role_ref().set_api_group(kGroup).set_kind(role_kind).set_name(arguments.role);
  const Ref ref = cluster_wide ? kClusterRoleBindings : kRoleBindings.in(arguments.ns);
  const auto created = co_await client->create(ref, std::move(binding));
  co_return ignore_error(Code::already_exists, created);
}

// Requests the certificate through the API, which works from any machine.
Task<Result<pki::KeyPair>> issue_certificate(Env env, client::HttpClient* client,
                                             UserArguments arguments) {
  const pki::PrivateKey key = pki::PrivateKey::generate(*env.random);
  const pki::Subject subject{arguments.positional[1], arguments.groups};
  const std::string csr = pki::make_signing_request(key, subject);
  Value request = api::Document<CertificateSigningRequest>().release();
  const auto edit = api::edit<CertificateSigningRequest>(request);
  edit.metadata().set_generate_name("skiff-user-");
  const auto spec = edit.spec().set_request(base64_encode(csr));
  spec.set_signer_name("kubernetes.io/kube-apiserver-client");
  spec.usages().add(api::certificatesv1::KeyUsage::kClientAuth);
  spec.set_expiration_seconds(
      std::chrono::duration_cast<std::chrono::seconds>(arguments.ttl).count());
  SKIFF_CO_TRY(client::ObjectPtr created,
               co_await client->create(kSigningRequests, std::move(request)));
  const Ref ref = kSigningRequests.at("", created->name());
  Value approved = created->root();
  const auto conditions = api::edit<CertificateSigningRequest>(approved).status().conditions();
  conditions.reset();
  const auto condition = conditions.add().set_type("Approved").set_status("True");
  condition.set_reason("SkiffUserAdd").set_message("skiff user add was run by an administrator");
  SKIFF_CO_CHECK(co_await client->update(ref.sub("approval"), std::move(approved)));
  constexpr Duration kTimeout = 30s;
  const TimePoint deadline = env.clock->now() + kTimeout;
  for (Backoff backoff(20ms, kTimeout);;) {
    SKIFF_CO_TRY(created, co_await client->get(ref));
    const auto status = CertificateSigningRequest(created->root()).status();
    for (const auto c : status.conditions()) {
      if (c.type() == "Failed") co_return Error{Code::forbidden, c.message()};
    }
    const auto& certificate = status.certificate();
    if (!certificate.empty()) {
      SKIFF_CO_TRY(std::string pem, base64_decode(certificate));
      co_return pki::KeyPair{std::move(pem), key.to_pem()};
    }
    if (env.clock->now() > deadline) {
      co_return Error{
          Code::timeout,
          "timed out waiting for the certificate to be signed; check that controllers are enabled"};
    }
    co_await env.clock->sleep_for(backoff.next());
  }
}

Task<Result<void>> add_user(Env env, UserArguments arguments) {
  const bool reserved = arguments.positional[1].starts_with("system:") ||
                        std::any_of(arguments.groups.begin(), arguments.groups.end(),
                                    [](const std::string& g) { return g.starts_with("system:"); });
  if (reserved) {
    co_return Error{Code::bad_request, "names that begin with system: are reserved"};
  }
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, arguments.cluster));
  SKIFF_CO_TRY(const std::string role_kind, co_await find_role_kind(client.get(), arguments));
  SKIFF_CO_TRY(const pki::KeyPair pair, co_await issue_certificate(env, client.get(), arguments));
  SKIFF_CO_CHECK(co_await create_binding(client.get(), arguments, role_kind));
  const std::string server = arguments.server.empty() ? client->access().server : arguments.server;
  std::string text =
      joining::make_kubeconfig(client->access().tls.ca_pem, arguments.positional[1], pair, server);
  if (!arguments.ns.empty()) {
    const std::string before = "  context:\n";
    text.insert(text.find(before) + before.size(), "    namespace: " + arguments.ns + "\n");
  }
  print_out("{}", text);
  if (server.find("//127.0.0.1") != std::string::npos) {
    print_err(
        "skiff user add: this kubeconfig only works on this machine; use --server "
        "https://ADDRESS:6443 for remote access\n");
  }
  co_return Result<void>();
}

// The RoleBindings and ClusterRoleBindings whose names begin with `prefix`.
Task<Result<std::vector<std::pair<Ref, client::ObjectPtr>>>> list_bindings(
    client::HttpClient* client, std::string prefix) {
  std::vector<std::pair<Ref, client::ObjectPtr>> out;
  for (const Ref* resource : {&kClusterRoleBindings, &kRoleBindings}) {
    SKIFF_CO_TRY(const client::List list, co_await client->list(*resource, {}));
    for (const client::ObjectPtr& binding : list.items) {
      if (binding->name().starts_with(prefix)) out.emplace_back(*resource, binding);
    }
  }
  co_return out;
}

Task<Result<void>> remove_user(Env env, UserArguments arguments) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, arguments.cluster));
  const std::string& user = arguments.positional[1];
  SKIFF_CO_TRY(auto found, co_await list_bindings(client.get(), binding_prefix(user)));
  // The prefix of "oidc" also matches the bindings of "oidc:bob".
  std::erase_if(found, [&](const auto& entry) {
    return RoleBinding(entry.second->root()).subjects()[0].name() != user;
  });
  if (found.empty()) {
    co_return Error{Code::not_found, user + " has no role bindings created by skiff user add"};
  }
  for (const auto& [resource, binding] : found) {
    const client::Ref ref = resource.at(binding->key());
    SKIFF_CO_CHECK(ignore_error(Code::not_found, co_await client->remove(ref)));
  }
  print_out(
      "removed the role bindings that skiff user add created for {}; the certificate still "
      "authenticates until it expires\n",
      user);
  co_return Result<void>();
}

struct UserRole {
  std::string user, role, ns;

  void json_fields(api::JsonFields& f) {
    f("user", user);
    f("role", role);
    f("namespace", ns);
  }
};

Task<Result<void>> list_users(Env env, UserArguments arguments) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, arguments.cluster));
  SKIFF_CO_TRY(const auto found, co_await list_bindings(client.get(), "skiff:user:"));
  api::ItemList<UserRole> list;
  for (const auto& [resource, binding] : found) {
    const RoleBinding view(binding->root());
    list.items.push_back({view.subjects()[0].name(), view.role_ref().name(), binding->ns()});
  }
  if (arguments.output.json()) {
    cmdutil::print_json(api::encode_record(list));
    co_return Result<void>();
  }
  print_out("{:<24} {:<20} {}\n", "USER", "ROLE", "NAMESPACE");
  for (const auto& [user, role, ns] : list.items) {
    print_out("{:<24} {:<20} {}\n", user, role, ns.empty() ? "(all)" : ns);
  }
  co_return Result<void>();
}

}  // namespace

Result<int> user_main(cmdutil::CommandLine& line) {
  UserArguments arguments;
  line.add("role", &arguments.role, "ROLE", "ClusterRole or Role to grant");
  line.add("namespace", &arguments.ns, "NS",
           "namespace in which to grant the role (default: cluster-wide)", 'n');
  line.add("group", &arguments.groups, "NAME,...", "groups that the user belongs to");
  line.add("ttl", &arguments.ttl, "DURATION", "client certificate lifetime (default 365d)",
           cmdutil::AtLeast<Duration>{10min});
  line.add("server", &arguments.server, "URL", "API server URL to write into the kubeconfig");
  arguments.cluster.add_flags(line);
  arguments.output.add_to(line);
  SKIFF_TRY(
      arguments.positional,
      line.parse_subcommand(kUserUsage, {{"add", {1}}, {"rm", {1}}, {"ls", {0}, {"output"}}}));
  const std::string& verb = arguments.positional[0];
  if (verb == "add" && arguments.role.empty()) return line.usage_error();
  return cmdutil::run_task([&](Env env) {
    if (verb == "add") return add_user(env, arguments);
    return verb == "rm" ? remove_user(env, arguments) : list_users(env, arguments);
  });
}

}  // namespace skiff::commands
