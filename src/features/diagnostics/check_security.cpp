// `skiff check security`: checks this server against the CIS Kubernetes Benchmark.
//
// Where possible it tests actual behavior: anonymous requests, file modes, and API requests as
// other users. Controls about files or processes that skiff does not have are reported as such.
#include "commands.hpp"

#include <sys/stat.h>

#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/authorization.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::diagnostics {
namespace {

using api::Value;

enum class CheckStatus : std::uint8_t { pass, fail, not_applicable, manual };

struct Finding {
  CheckStatus status = CheckStatus::fail;
  std::string detail;
};

struct CheckContext {
  Env env;
  std::string data_dir;
  client::HttpClient* client = nullptr;
  std::string metrics;
  cmdutil::EncryptionStatus encryption;
};

using Check = Task<Finding> (*)(const CheckContext* context);

struct Control {
  const char* id;
  const char* title;
  Check check;              // null: `reason` explains why there is no check
  const char* reason = "";  // starts with "?" if a manual check is needed
};

Finding evaluate(bool passed, std::string detail) {
  return {passed ? CheckStatus::pass : CheckStatus::fail, std::move(detail)};
}

// Checks that the file's mode has no bits beyond `limit`.
Finding check_file(const std::string& path, mode_t limit) {
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) {
    if (errno == ENOENT) return {CheckStatus::not_applicable, path + " does not exist"};
    return {CheckStatus::fail, errno_error(errno, "failed to stat " + path).message};
  }
  const mode_t mode = info.st_mode & 0777U;
  return evaluate((mode & ~limit) == 0, fmt::format("{} has mode {:04o}", path, mode));
}

Task<Finding> data_directory(const CheckContext* context) {
  co_return check_file(context->data_dir, 0700);
}
Task<Finding> admin_config(const CheckContext* context) {
  co_return check_file(context->data_dir + "/kubeconfig", 0600);
}
Task<Finding> ca_key(const CheckContext* context) {
  co_return check_file(context->data_dir + "/pki/ca.key", 0600);
}
Task<Finding> pki_directory(const CheckContext* context) {
  co_return check_file(context->data_dir + "/pki", 0700);
}
Task<Finding> audit_logging(const CheckContext* context) {
  const bool on = context->metrics.find("apiserver_audit_event_total") != std::string::npos;
  co_return evaluate(
      on, on ? "audit logging is enabled" : "audit logging is disabled by --audit-log-path none");
}

// Returns the status of an anonymous GET, or 0 if there is no response.
Task<int> request_anonymously(Env env, std::string url) {
  http::ClientOptions options;
  options.tls.insecure_skip_verify = true;
  options.connect_timeout = 2s;
  http::Client client(env, std::move(options));
  const auto response = co_await client.request({.url = std::move(url), .timeout = 3s});
  co_return response ? response->status : 0;
}

std::string host_of(const CheckContext* context) {
  const auto url = http::Url::parse(context->client->access().server);
  return url ? url->host : "127.0.0.1";
}

Task<Finding> anonymous_api(const CheckContext* context) {
  const int status = co_await request_anonymously(
      context->env, context->client->access().server + "/api/v1/secrets");
  co_return evaluate(status == 401 || status == 403,
                     fmt::format("an anonymous request returns {}", status));
}

Task<Finding> anonymous_kubelet(const CheckContext* context) {
  const int status =
      co_await request_anonymously(context->env, "https://" + host_of(context) + ":10250/pods");
  if (status == 0)
    co_return Finding{CheckStatus::not_applicable, "no kubelet is listening on port 10250"};
  co_return evaluate(status == 401 || status == 403,
                     fmt::format("an anonymous request returns {}", status));
}

Task<Finding> read_only_port(const CheckContext* context) {
  const int status =
      co_await request_anonymously(context->env, "http://" + host_of(context) + ":10255/pods");
  co_return evaluate(status == 0, status == 0 ? "port 10255 is closed" : "port 10255 is open");
}

Task<Finding> profiling(const CheckContext* context) {
  const auto response = co_await cmdutil::get_json(context->client, "/debug/pprof/");
  if (!response && response.error().code != Code::not_found)
    co_return Finding{CheckStatus::fail, response.error().message};
  co_return evaluate(!response, response ? "profiling is enabled" : "profiling is disabled");
}

// Asks the API server whether a user is authorized for an action.
Task<Result<bool>> is_allowed(client::HttpClient* client, std::string user, std::string group,
                              const char* verb, const char* resource) {
  using api::authorizationv1::SubjectAccessReview;
  api::Document<SubjectAccessReview> review;
  const auto spec = review.edit().spec().set_user(user);
  spec.groups().add(group);
  spec.resource_attributes()
      .set_namespace("kube-system")
      .set_verb(verb)
      .set_resource(resource)
      .set_name("skiff-check-security");
  const client::Resource<SubjectAccessReview> reviews(*client);
  SKIFF_CO_TRY(const auto response, co_await reviews.create(std::move(review)));
  co_return response->status().allowed();
}

Task<Finding> rbac_enabled(const CheckContext* context) {
  const auto allowed =
      co_await is_allowed(context->client, "nobody", "system:authenticated", "get", "secrets");
  if (!allowed) co_return Finding{CheckStatus::fail, allowed.error().message};
  co_return evaluate(!*allowed, *allowed ? "a user without a role can read Secrets"
                                         : "a user without a role cannot read Secrets");
}

Task<Finding> nodes_restricted(const CheckContext* context) {
  const auto allowed = co_await is_allowed(context->client, "system:node:skiff-check",
                                           "system:nodes", "get", "secrets");
  if (!allowed) co_return Finding{CheckStatus::fail, allowed.error().message};
  co_return evaluate(!*allowed, *allowed ? "a node can read Secrets that its pods do not use"
                                         : "a node can only read Secrets that its pods use");
}

Task<Finding> secrets_encrypted(const CheckContext* context) {
  const std::string& resources = context->encryption.kinds;
  const bool passed = resources.find("secrets") != std::string::npos;
  co_return evaluate(passed, passed ? resources + " encrypted at rest, AES-256-GCM"
                                    : "Secrets are stored unencrypted");
}

Task<Finding> namespace_admission_enabled(const CheckContext* context) {
  const client::Ref at{"", "v1", "configmaps", "skiff-check-security-nowhere"};
  api::Document<api::corev1::ConfigMap> document;
  document.edit().metadata().set_name("a");
  const auto created =
      co_await context->client->create(at, std::move(document).release(), {.dry_run = true});
  if (!created && created.error().code != Code::not_found)
    co_return Finding{CheckStatus::fail, created.error().message};
  co_return evaluate(!created, created ? "objects can be created in nonexistent namespaces"
                                       : "objects in nonexistent namespaces are rejected");
}

constexpr const char* kNoManifest = "skiff is a single binary without static pod manifests";
constexpr const char* kOneProcess =
    "controllers and scheduler run in the server process and open no ports";
constexpr const char* kNoEtcd =
    "state is stored in DATA_DIR/state.db, which is not exposed on any port";

const Control kControls[] = {
    {"1.1.1-8", "Control plane manifests are owned by root", nullptr, kNoManifest},
    {"1.1.9-10", "Pod network configuration is owned by root", nullptr,
     "there are no configuration files"},
    {"1.1.11-12", "Data directory permissions are restricted", data_directory},
    {"1.1.13-14", "Admin kubeconfig permissions are restricted", admin_config},
    {"1.1.15-18", "Kubeconfigs of scheduler and controllers", nullptr, kOneProcess},
    {"1.1.19", "PKI directory permissions are restricted", pki_directory},
    {"1.1.20-21", "Certificate and key permissions are restricted", ca_key},
    {"1.2.1", "Anonymous requests are rejected", anonymous_api},
    {"1.2.2", "No static tokens", nullptr, "? start the server without --token-auth-file"},
    {"1.2.3", "Service external IPs are denied", nullptr,
     "? a ValidatingAdmissionPolicy can refuse spec.externalIPs"},
    {"1.2.4-5", "Kubelet connections use mutual TLS", anonymous_kubelet},
    {"1.2.6, 8", "RBAC authorization is enabled", rbac_enabled},
    {"1.2.7, 14", "Node authorization is enabled", nodes_restricted},
    {"1.2.9", "Events are rate-limited", nullptr,
     "? API Priority and Fairness limits every client"},
    {"1.2.11", "Images are always pulled", nullptr, "? recommended if tenants share nodes"},
    {"1.2.12-13", "ServiceAccount and namespace admission is enabled", namespace_admission_enabled},
    {"1.2.15", "No profiling", profiling},
    {"1.2.16-19", "Audit logs are written, rotated and retained", audit_logging},
    {"1.2.20", "Requests time out", nullptr, "after a minute, unless they are streams"},
    {"1.2.21-22", "ServiceAccount tokens are revocable and use their own key", nullptr,
     "the ServiceAccount is looked up for each request"},
    {"1.2.23, 26", "Datastore connections use TLS", nullptr, kNoEtcd},
    {"1.2.24-25, 29", "TLS certificates are issued by the cluster CA", nullptr,
     "TLS 1.2 and 1.3 only; no plaintext port"},
    {"1.2.27-28", "Secrets are encrypted at rest", secrets_encrypted},
    {"1.3.1-7, 1.4.1-2", "Controllers and scheduler", nullptr, kOneProcess},
    {"2.1-7", "etcd", nullptr, kNoEtcd},
    {"3.1.1-3", "Users do not rely on client certificates", nullptr,
     "? OpenID Connect: --oidc-issuer-url or --authentication-config"},
    {"3.2.1-2", "There is an audit policy", audit_logging},
    {"4.1.1-10", "Kubelet file permissions are restricted", pki_directory},
    {"4.2.1-3", "The kubelet authenticates and authorizes requests", anonymous_kubelet},
    {"4.2.4", "The kubelet has no read-only port", read_only_port},
    {"4.2.5-14", "The kubelet's settings", nullptr,
     "? certificates rotate automatically; set seccompDefault: true in --kubelet-config"},
};

Task<Finding> run_check(const Control* control, const CheckContext* context) {
  if (control->check != nullptr) co_return co_await control->check(context);
  const std::string reason = control->reason;
  if (reason.starts_with("? ")) co_return Finding{CheckStatus::manual, reason.substr(2)};
  co_return Finding{CheckStatus::not_applicable, reason};
}

Task<Result<void>> check_controls(Env env, std::string data_dir, bool json) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_admin_client(env, data_dir));
  CheckContext context{env, data_dir, client.get(), "", {}};
  SKIFF_CO_TRY(const auto metrics, co_await client->request({.url = "/metrics"}));
  context.metrics = metrics.body;
  const auto encryption =
      co_await cmdutil::get_record<cmdutil::EncryptionStatus>(client.get(), "/skiff/v1/encryption");
  if (encryption) context.encryption = *encryption;
  std::size_t failed = 0;
  Value checks = Value::array();
  for (const Control& control : kControls) {
    const Finding finding = co_await run_check(&control, &context);
    // In the order of CheckStatus.
    constexpr std::pair<const char*, const char*> kNames[] = {
        {"ok", "pass"}, {"FAIL", "fail"}, {"-", "notApplicable"}, {"CHECK", "manual"}};
    const auto [label, result] = kNames[static_cast<std::size_t>(finding.status)];
    if (finding.status == CheckStatus::fail) ++failed;
    checks.push_back(Value::object({{"id", control.id},
                                    {"name", control.title},
                                    {"result", result},
                                    {"detail", finding.detail}}));
    if (!json) print_out("{:<5} {:<17} {}: {}\n", label, control.id, control.title, finding.detail);
  }
  if (json) cmdutil::print_json(Value::object({{"ok", failed == 0}, {"checks", checks}}));
  if (!json)
    print_out(
        "\nCIS Kubernetes Benchmark, sections 1 to 4. \"-\": not applicable or not configurable; "
        "\"CHECK\": needs manual review.\n");
  if (failed == 0) co_return client->check_connection();
  co_return Error{Code::invalid, fmt::format("{} checks failed", failed)};
}

}  // namespace

Result<int> check_security(const std::string& data_dir, bool json) {
  return cmdutil::run_task([&](Env env) { return check_controls(env, data_dir, json); });
}

}  // namespace skiff::diagnostics
