#include "global_flags.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

// A number without a unit means seconds.
Result<Duration> parse_request_timeout(std::string_view text) {
  return api::parse_go_duration(std::string(text) + (parse_integer(text) ? "s" : ""));
}

std::string advice_for_global_flag(std::string_view name) {
  const bool is_global = lists_verb(
      "as as-group as-uid as-user-extra cluster kuberc match-server-version password profile "
      "profile-output user username warnings-as-errors",
      name);
  return is_global ? "use the real kubectl for this flag" : "";
}

}  // namespace

void ConnectionFlags::add_to(cmdutil::Flags& flags) {
  flags.group("In place of the kubeconfig");
  flags.add("server", &server, "URL", "address of the API server", 's');
  flags.add("token", &token, "TOKEN", "bearer token");
  flags.add("certificate-authority", &certificate_authority, "FILE",
            "CA certificate of the API server");
  flags.add("client-certificate", &client_certificate, "FILE", "certificate of the user");
  flags.add("client-key", &client_key, "FILE", "private key of the user");
  flags.add("tls-server-name", &tls_server_name, "NAME",
            "name to verify in the server's certificate");
  flags.add("insecure-skip-tls-verify", &insecure, "", "do not verify the server's certificate");
  flags.add("request-timeout", &request_timeout, "DURATION",
            "how long to wait for the server's first answer, and to watch", parse_request_timeout);
}

Result<void> ConnectionFlags::apply(client::ClusterAccess& access) const {
  if (!server.empty()) {
    access.server = server.find("://") == std::string::npos ? "https://" + server : server;
    while (access.server.ends_with('/')) access.server.pop_back();
    access.tls.server_name.clear();
  }
  if (!token.empty()) access.token = token;
  if (!tls_server_name.empty()) access.tls.server_name = tls_server_name;
  if (insecure && !certificate_authority.empty())
    return bad_request("--certificate-authority cannot be used with --insecure-skip-tls-verify");
  if (insecure || !certificate_authority.empty()) access.tls.insecure_skip_verify = insecure;
  for (const auto& [path, pem] :
       {std::pair(&certificate_authority, &access.tls.ca_pem),
        std::pair(&client_certificate, &access.tls.identity.certificate_pem),
        std::pair(&client_key, &access.tls.identity.key_pem)}) {
    if (path->empty()) continue;
    SKIFF_TRY(*pem, files::read(*path));
  }
  // As in client-go, credentials are never sent in the clear to an address from a flag.
  if (server.starts_with("http://")) access.token.clear();
  return {};
}

void add_compatibility_flags(cmdutil::Flags& flags) {
  flags.group("Accepted for compatibility");
  flags.value<std::string>("cache-dir", "", "DIR", "has no effect: nothing is cached");
  flags.value("disable-compression", false, "", "has no effect");
  flags.value<std::string>("log-flush-frequency", "", "DURATION", "has no effect");
  flags.value<std::string>("vmodule", "", "PATTERN=N,...", "has no effect");
  flags.set_advice(advice_for_global_flag);
}

}  // namespace skiff::kubectl
