#include "images/engine_versions.hpp"

#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

#include <cerrno>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::localcluster {
namespace {

// Whether the configuration file may make Podman keep its images somewhere unusual.
bool moves_podman_storage(const std::string& path) {
  const std::string text = files::read_or_empty(path);
  return std::ranges::any_of(split(text, '\n'), [](std::string_view line) {
    const std::string_view key = trim(next_token(line, '='));
    if (key == "graphroot") return trim(line) != R"("/var/lib/containers/storage")";
    return key == "imagestore" || key == "rootless_storage_path" || key == "remote";
  });
}

// Podman replaces its list of images at each change. Blocks.
std::optional<std::string> podman_version(const HostSession& session) {
  if (session.selects_podman()) return std::nullopt;
  for (const std::string& directory : {session.podman_config(), std::string("/etc/containers"),
                                       std::string("/usr/share/containers")}) {
    if (moves_podman_storage(directory + "/storage.conf") ||
        moves_podman_storage(directory + "/containers.conf")) {
      return std::nullopt;
    }
  }
  std::optional<std::string> version;
  const std::string storage = session.podman_storage();
  for (const std::string& name : files::list_or_empty(storage)) {
    struct stat st {};
    if (::stat(fmt::format("{}/{}/images.json", storage, name).c_str(), &st) != 0) continue;
    version = fmt::format("{} {} {} {} {}.{}", version.value_or(""), name, st.st_ino, st.st_size,
                          st.st_ctim.tv_sec, st.st_ctim.tv_nsec);
  }
  return version;
}

// The address of the daemon that the docker command uses; "" if that is not known. Blocks.
std::string docker_endpoint(const HostSession& session) {
  const std::string home = session.variable("DOCKER_CONFIG", session.variable("HOME") + "/.docker");
  const auto read = [&](const std::string& name) {
    const auto document = api::parse_json(files::read_or_empty(home + name));
    return document ? *document : api::Value();
  };
  const std::string host = session.variable("DOCKER_HOST");
  // Docker's releases differ in which of the two variables wins.
  if (!host.empty()) return session.variables.contains("DOCKER_CONTEXT") ? "" : host;
  const std::string context =
      session.variable("DOCKER_CONTEXT", read("/config.json")["currentContext"].as_string());
  if (context.empty() || context == "default") return "unix:///var/run/docker.sock";
  const api::Value meta = read("/contexts/meta/" + pki::sha256_hex(context) + "/meta.json");
  return meta["Endpoints"]["docker"]["Host"].as_string();
}

Task<Result<UniqueFd>> connect_to_docker(std::string path) {
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  path.copy(address.sun_path, sizeof address.sun_path - 1);
  UniqueFd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (fd && ::connect(fd.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0) {
    co_return std::move(fd);
  }
  co_return errno_error(errno, "failed to connect to " + path);
}

// The daemon answers in a fraction of the time that its command needs to start.
Task<std::optional<std::string>> docker_version(Env env, std::string endpoint, std::string name) {
  constexpr std::string_view kLocal = "unix://";
  if (!endpoint.starts_with(kLocal)) co_return std::nullopt;
  http::ClientOptions options;
  options.connector = [path = endpoint.substr(kLocal.size())] { return connect_to_docker(path); };
  http::Client client(env, std::move(options));
  http::ClientRequest request;
  request.url = "http://docker/images/" + name + "/json";
  request.timeout = 2s;
  const auto response = co_await client.request(std::move(request));
  if (!response || (response->status != 200 && response->status != 404)) co_return std::nullopt;
  // Podman in place of Docker: its socket may belong to another user than its command's images.
  if (response->headers.has("Libpod-Api-Version")) co_return std::nullopt;
  co_return pki::sha256_hex(endpoint + response->body);
}

}  // namespace

Task<std::optional<std::string>> engine_version(Env env, HostSession session, std::string engine,
                                                std::string name) {
  if (engine == "podman") {
    co_return co_await env.blocking->run([&] { return podman_version(session); });
  }
  std::string endpoint = co_await env.blocking->run([&] { return docker_endpoint(session); });
  co_return co_await docker_version(env, std::move(endpoint), std::move(name));
}

}  // namespace skiff::localcluster
