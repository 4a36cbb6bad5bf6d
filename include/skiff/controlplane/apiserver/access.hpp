// Configurable authentication, authorization and audit logging. The application builds this from
// its flags, and the API server consults it for every request.
//
// Sources: "Auditing", "Authenticating" and "Authorization" in the Kubernetes documentation. The
// file formats are upstream's.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::apiserver {

struct AuditSettings {
  std::string policy_file;  // audit.k8s.io/v1 Policy; "": default_audit_policy()
  // The audit log file, with one JSON event per line. "": no file; "-": standard output.
  std::string log_path;
  // Log rotation: the size in MB at which to rotate, and the maximum age in days and number of
  // rotated files. 0 disables a limit.
  std::int64_t max_size = 10;
  std::int64_t max_age = 30;
  std::int64_t max_backups = 10;
  std::string webhook_config;  // kubeconfig of the audit webhook
};

// An authenticating proxy, which presents a client certificate and names the user in headers.
struct RequestHeaderSettings {
  std::string ca_pem;                      // signs the proxy's certificate; "": there is no proxy
  std::vector<std::string> allowed_names;  // common names of that certificate; empty: any
  std::vector<std::string> username_headers;
  std::vector<std::string> uid_headers;
  std::vector<std::string> group_headers;
  std::vector<std::string> extra_prefixes;
};

struct AuthenticationSettings {
  // Whether a request without credentials is authorized as system:anonymous, instead of getting
  // 401. The field `anonymous` of `config_file` takes precedence.
  bool anonymous = false;
  RequestHeaderSettings request_header;
  std::string config_file;  // apiserver.config.k8s.io AuthenticationConfiguration
  // An additional entry for the file's `jwt` list (null for none), and its signing algorithms.
  api::Value jwt;
  std::vector<std::string> algorithms = {"RS256"};
  std::string service_account_issuer;  // a JWT issuer with this URL is refused
  std::string webhook_config;          // kubeconfig of the token authentication webhook
  std::string webhook_version = "v1beta1";
  Duration webhook_cache_ttl = std::chrono::minutes(2);
};

struct AuthorizationSettings {
  std::string config_file;  // apiserver.config.k8s.io AuthorizationConfiguration
  std::vector<std::string> modes = {"Node", "RBAC"};  // used if there is no config file
  std::string policy_file;                            // for the mode ABAC
  std::string webhook_config;  // kubeconfig of the authorization webhook (mode Webhook)
  std::string webhook_version = "v1beta1";
  Duration webhook_authorized_ttl = std::chrono::minutes(5);
  Duration webhook_unauthorized_ttl = std::chrono::seconds(30);
};

struct AccessSettings {
  AuditSettings audit;
  AuthenticationSettings authentication;
  AuthorizationSettings authorization;
};

class Access {
 public:
  // Loads and validates the files named in `settings`. Writes nothing.
  static Task<Result<std::unique_ptr<Access>>> make(Env env, AccessSettings settings);
  ~Access();

  // Call once, before the first request, with the settings that make() had. Blocks.
  Result<void> open_audit_log(const AuditSettings& settings);
  // Spawns the background tasks, which also apply changes of the two `config_file`s. `group`
  // must be joined before this object is destroyed.
  void start(TaskGroup& group);

  // Replaces RequestHeaderSettings::ca_pem, which was not empty. Also affects open connections.
  void set_request_header_ca(std::string pem);

  struct State;  // internal to the API server
  State& state() noexcept { return *state_; }

 private:
  explicit Access(std::unique_ptr<State> state);
  std::unique_ptr<State> state_;
};

// Returns the default audit policy as YAML. It logs writes, reads of Secrets and interactive access
// to pods, but not the routine requests of system components.
std::string_view default_audit_policy() noexcept;

}  // namespace skiff::apiserver
