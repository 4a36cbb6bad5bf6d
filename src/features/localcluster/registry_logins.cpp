// The files are described in containers-auth.json(5), and the helpers' protocol in
// docker-credential-helpers.
#include "registry_logins.hpp"

#include <unistd.h>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::localcluster {
namespace {

constexpr const char* kLoginVariablePrefix = "SKIFF_SHELL_";
// These locate the files, the helpers and their key stores. Credentials themselves are left out.
constexpr const char* kLoginVariables[] = {"HOME",
                                           "PATH",
                                           "DOCKER_CONFIG",
                                           "REGISTRY_AUTH_FILE",
                                           "XDG_CONFIG_HOME",
                                           "XDG_RUNTIME_DIR",
                                           "DBUS_SESSION_BUS_ADDRESS",
                                           "GNUPGHOME",
                                           "PASSWORD_STORE_DIR",
                                           "AWS_PROFILE",
                                           "CLOUDSDK_CONFIG",
                                           "HTTP_PROXY",
                                           "HTTPS_PROXY",
                                           "NO_PROXY",
                                           "SSL_CERT_FILE",
                                           "SSL_CERT_DIR"};
constexpr Duration kHelperTimeout = 30s;

std::string shell_variable(const char* name, const std::string& fallback = "") {
  const std::string value =
      cmdutil::getenv_or_empty((std::string(kLoginVariablePrefix) + name).c_str());
  return value.empty() ? fallback : value;
}

// In Podman's order, which ends with Docker's file.
std::vector<std::string> login_files() {
  const std::string home = shell_variable("HOME", cmdutil::user_home());
  const std::string runtime = shell_variable("XDG_RUNTIME_DIR");
  const std::string session =
      runtime.empty() ? fmt::format("/run/containers/{}", ::geteuid()) : runtime + "/containers";
  return {shell_variable("REGISTRY_AUTH_FILE", session + "/auth.json"),
          shell_variable("XDG_CONFIG_HOME", home + "/.config") + "/containers/auth.json",
          shell_variable("DOCKER_CONFIG", home + "/.docker") + "/config.json"};
}

// Fails with not_found if the helper runs but returns no login.
Result<runtime::RegistryAuth> run_credential_helper(const std::string& helper,
                                                    const std::string& server) {
  const std::string name = "docker-credential-" + helper;
  // env looks for the helper in the PATH that it is given.
  sys::Program program{
      .argv = {"/usr/bin/env", name, "get"}, .input = server, .timeout = kHelperTimeout};
  for (const char* variable : kLoginVariables) {
    const std::string value = shell_variable(variable);
    if (!value.empty()) program.environment.push_back(variable + ("=" + value));
  }
  SKIFF_TRY(const sys::ProgramResult result, sys::run_program(program));
  if (result.status != 0 && !result.errors.empty()) return unavailable(name + ": " + result.errors);
  const auto login = api::parse_json(result.output);
  if (result.status != 0 || !login || (*login)["Secret"].as_string().empty()) {
    return Error{Code::not_found, name + " has no login for " + server};
  }
  const auto& user = (*login)["Username"].as_string();
  const auto& secret = (*login)["Secret"].as_string();
  if (user == "<token>") return runtime::RegistryAuth{"", "", secret};
  return runtime::RegistryAuth{user, secret, ""};
}

Result<std::vector<runtime::RegistryAuth>> logins_in_file(const std::string& path,
                                                          const runtime::ImageReference& image) {
  std::vector<runtime::RegistryAuth> out;
  const Result<std::string> text = files::read(path);
  if (!text && text.error().code == Code::not_found) return out;
  if (!text) return text.error();
  const auto config = api::parse_json(*text);
  runtime::Keyring keyring;
  // The parser's message could quote a password.
  if (!config || !keyring.add_docker_config_json(*text)) return invalid("the file is malformed");
  out = keyring.find(image);
  std::erase_if(out, [](const auto& a) { return a.password.empty() && a.identity_token.empty(); });
  // Docker stores the login for its hub under this key.
  const std::string server =
      image.registry == "docker.io" ? "https://index.docker.io/v1/" : image.registry;
  const api::Value& helpers = (*config)["credHelpers"];
  std::string helper = helpers[helpers.has(server) ? server : image.registry].as_string();
  if (helper.empty()) helper = (*config)["credsStore"].as_string();
  if (helper.empty()) return out;
  const Result<runtime::RegistryAuth> login = run_credential_helper(helper, server);
  if (login) out.insert(out.begin(), *login);
  if (!login && login.error().code != Code::not_found && out.empty()) return login.error();
  return out;
}

struct FoundLogins {
  api::Value configs = api::Value::array();
  std::vector<Error> problems;
};

FoundLogins find_logins(const runtime::ImageReference& image) {
  FoundLogins out;
  for (const std::string& path : login_files()) {
    const auto logins = logins_in_file(path, image);
    if (!logins) out.problems.push_back(annotate(logins.error(), path));
    if (!logins) continue;
    for (const runtime::RegistryAuth& login : *logins) {
      api::Value config;
      config.member("auths").set(image.registry,
                                 api::Value::object({{"username", login.username},
                                                     {"password", login.password},
                                                     {"identitytoken", login.identity_token}}));
      out.configs.push_back(std::move(config));
    }
  }
  return out;
}

}  // namespace

std::vector<std::string> login_variables() {
  std::vector<std::string> out;
  for (const char* name : kLoginVariables) {
    out.push_back(std::string(kLoginVariablePrefix) + name + "=" + cmdutil::getenv_or_empty(name));
  }
  return out;
}

RegistryLogins::RegistryLogins(Env env, bool enabled)
    : enabled_(enabled), token_(pki::random_token(*env.random)), helpers_(env) {}

Task<Result<http::Response>> RegistryLogins::respond(const http::Request* request) {
  // Comparing hashes takes a time that says nothing about the token.
  const std::string given = pki::sha256_hex(request->headers.get("Authorization"));
  if (!enabled_ || given != pki::sha256_hex("Bearer " + token_)) {
    co_return Error{Code::forbidden, "only the cluster's nodes can ask for logins"};
  }
  SKIFF_CO_TRY(const auto image, runtime::ImageReference::parse(request->query.get("image")));
  SKIFF_CO_TRY(const FoundLogins found, co_await helpers_.run(image.name(), 2 * kHelperTimeout,
                                                              [image]() -> Result<FoundLogins> {
                                                                return find_logins(image);
                                                              }));
  for (const Error& problem : found.problems) {
    log::warn("up", "failed to read a registry login", {{"error", problem}});
  }
  co_return http::Response::make(200, "application/json", {api::to_json(found.configs)});
}

}  // namespace skiff::localcluster
