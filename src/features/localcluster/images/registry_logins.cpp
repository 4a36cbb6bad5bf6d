// The files are described in containers-auth.json(5), and the helpers' protocol in
// docker-credential-helpers.
#include "images/registry_logins.hpp"

#include "skiff/api/value.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/program.hpp"

namespace skiff::localcluster {
namespace {

constexpr Duration kHelperTimeout = 30s;

// In Podman's order, which ends with Docker's file.
std::vector<std::string> login_files(const HostSession& user) {
  const std::string home = user.variable("HOME");
  const std::string runtime = user.variable("XDG_RUNTIME_DIR");
  const std::string session =
      runtime.empty() ? fmt::format("/run/containers/{}", user.uid) : runtime + "/containers";
  return {user.variable("REGISTRY_AUTH_FILE", session + "/auth.json"),
          user.variable("XDG_CONFIG_HOME", home + "/.config") + "/containers/auth.json",
          user.variable("DOCKER_CONFIG", home + "/.docker") + "/config.json"};
}

// Fails with not_found if the helper runs but returns no login.
Result<runtime::RegistryAuth> run_credential_helper(const HostSession& user,
                                                    const std::string& helper,
                                                    const std::string& server) {
  const std::string name = "docker-credential-" + helper;
  sys::Program program{.argv = user.launcher,
                       .environment = user.environment(),
                       .input = server,
                       .timeout = kHelperTimeout};
  program.argv.insert(program.argv.end(), {name, "get"});
  const Result<sys::ProgramResult> ran = sys::run_program(program);
  if (!ran) return unavailable(name + ": " + ran.error().message);
  const sys::ProgramResult& result = *ran;
  // By the protocol, a helper prints its errors to standard output.
  const std::string message = result.errors.empty() ? result.output : result.errors;
  if (result.status != 0 && !message.empty() && !result.output.contains("credentials not found"))
    return unavailable(name + ": " + message);
  const auto login = api::parse_json(result.output);
  if (result.status != 0 || !login || (*login)["Secret"].as_string().empty()) {
    return Error{Code::not_found, name + " has no login for " + server};
  }
  const auto& account = (*login)["Username"].as_string();
  const auto& secret = (*login)["Secret"].as_string();
  if (account == "<token>") return runtime::RegistryAuth{"", "", secret};
  return runtime::RegistryAuth{account, secret, ""};
}

Result<std::vector<runtime::RegistryAuth>> logins_in_file(const HostSession& user,
                                                          const std::string& path,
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
  const Result<runtime::RegistryAuth> login = run_credential_helper(user, helper, server);
  if (login) out.insert(out.begin(), *login);
  if (!login && login.error().code != Code::not_found && out.empty()) return login.error();
  return out;
}

struct FoundLogins {
  std::vector<runtime::RegistryAuth> logins;
  std::vector<Error> problems;
};

FoundLogins find_logins(const std::vector<HostSession>& sessions,
                        const runtime::ImageReference& image) {
  FoundLogins out;
  std::vector<std::pair<std::string, const HostSession*>> sources;
  for (const HostSession& user : sessions) {
    for (const std::string& path : login_files(user)) {
      // With sudo -E, root's variables name the user's files.
      const auto is_same = [&](const auto& source) { return source.first == path; };
      if (std::ranges::none_of(sources, is_same)) sources.emplace_back(path, &user);
    }
  }
  for (const auto& [path, user] : sources) {
    const auto logins = logins_in_file(*user, path, image);
    if (!logins) out.problems.push_back(annotate(logins.error(), path));
    if (logins) out.logins.insert(out.logins.end(), logins->begin(), logins->end());
  }
  return out;
}

}  // namespace

RegistryLogins::RegistryLogins(Env env, std::vector<HostSession> sessions)
    : sessions_(std::move(sessions)), helpers_(env) {}

Task<runtime::HostLogins> RegistryLogins::find(runtime::ImageReference image) {
  auto read = [sessions = sessions_, image]() -> Result<FoundLogins> {
    return find_logins(sessions, image);
  };
  const Result<FoundLogins> finished =
      co_await helpers_.run(image.name(), 2 * kHelperTimeout, std::move(read));
  const FoundLogins found = finished ? *finished : FoundLogins{{}, {finished.error()}};
  for (const Error& problem : found.problems) {
    log::warn("up", "failed to read a registry login", {{"error", problem}});
  }
  runtime::HostLogins out{found.logins};
  // What a helper prints is not for pods.
  if (!found.problems.empty()) {
    out.failure =
        "a credential helper or a login file on the host has failed, and the cluster's log says "
        "how";
  }
  co_return out;
}

}  // namespace skiff::localcluster
