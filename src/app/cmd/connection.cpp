#include "cmd/connection.hpp"

#include <cstdio>
#include <filesystem>

#include "options/options.hpp"
#include "skiff/base/program.hpp"
#include "skiff/kubectl/kubeconfig_file.hpp"

namespace skiff::app {

std::string kubeconfig_for(const std::string& data_dir, const std::string& given) {
  if (!given.empty()) return given;
  const std::string own = data_dir + "/kubeconfig";
  std::error_code ec;
  const bool a_server = std::filesystem::exists(own, ec) ||
                        std::filesystem::exists(data_dir + "/state.db", ec) ||
                        data_dir != default_data_dir();
  return a_server ? own : kubectl::find_kubeconfig("");
}

Task<Result<std::shared_ptr<client::HttpClient>>> connect_remote(Env env, std::string data_dir,
                                                                 std::string kubeconfig) {
  const bool own = kubeconfig.empty();
  std::string file = kubeconfig_for(data_dir, kubeconfig);
  auto access = co_await client::load_kubeconfig(env, std::move(file), "");
  if (!access) {
    Error e = annotate(access.error(), kNoCluster);
    if (own) e.code = Code::unavailable;
    co_return e;
  }
  co_return std::make_shared<client::HttpClient>(env, std::move(*access));
}

Task<Result<api::Value>> call_remote(client::HttpClient* client, std::string path) {
  http::ClientRequest request;
  request.url = std::move(path);
  SKIFF_CO_TRY(const auto response, co_await client->request(std::move(request)));
  if (response.status / 100 != 2) {
    co_return client::error_from_response(response.status, response.body);
  }
  co_return api::parse_json(response.body);
}

namespace {

Task<void> run(Env env, std::string name, std::function<Task<Result<void>>(Env)> command,
               int* exit_code) {
  const Result<void> done = co_await command(env);
  if (done) {
    *exit_code = 0;
    co_return;
  }
  std::fprintf(stderr, "skiff %s: %s\n", name.c_str(), done.error().message.c_str());
}

}  // namespace

int run_command(const std::string& name, const std::function<Task<Result<void>>(Env)>& command) {
  int exit_code = 1;
  run_standalone([&](Env env) { return run(env, name, command, &exit_code); });
  return exit_code;
}

}  // namespace skiff::app
