#include "etcd.hpp"

#include <boost/asio/signal_set.hpp>
#include <filesystem>

#include "ineffective_flags.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/program/daemon/version.hpp"

namespace skiff::envtest {
namespace {

constexpr const char* kDirectoryPath = "/skiff/data-dir";
constexpr const char* kStoresNothing =
    "skiff envtest's etcd stores nothing; for a real one, run skiff envtest --real-etcd";

class FakeEtcd final : public http::Handler {
 public:
  explicit FakeEtcd(std::string directory) : directory_(std::move(directory)) {}

  Task<void> handle(http::Request request, http::Exchange& exchange) override {
    http::Response response = http::Response::text(501, kStoresNothing + std::string("\n"));
    if (request.path.starts_with("/etcdserverpb.")) {  // a gRPC error: Unimplemented
      response = http::Response::make(200, "application/grpc", {});
      response.headers.add("grpc-status", "12");
      response.headers.add("grpc-message", kStoresNothing);
    } else if (request.path == "/health") {
      response = http::Response::text(200, R"({"health":"true","reason":""})");
    } else if (request.path == kDirectoryPath) {
      response = http::Response::text(200, directory_);
    }
    exchange.respond(std::move(response));
    co_return;
  }

 private:
  std::string directory_;
};

Task<Result<void>> serve_etcd(Env env, std::string url, std::string directory) {
  SKIFF_CO_TRY(const http::Url at, http::Url::parse(url));
  FakeEtcd etcd(std::move(directory));
  http::ServerOptions options;
  options.address = at.host == "localhost" ? "127.0.0.1" : at.host;
  options.port = at.port;
  options.h2c = true;
  options.port_flag = "--listen-client-urls";
  http::Server server(env, etcd, std::move(options));
  SKIFF_CO_CHECK(server.listen());
  asio::signal_set signals(env.executor, SIGINT, SIGTERM);
  co_await signals.async_wait(asio::use_awaitable);
  co_await server.stop(100ms);
  co_return Result<void>();
}

}  // namespace

Result<int> etcd_main(cmdutil::CommandLine& line) {
  const auto& listen = line.value<std::string>("listen-client-urls", "http://127.0.0.1:2379", "URL",
                                               "URL to listen on for clients");
  const auto& data_dir =
      line.value<std::string>("data-dir", "default.etcd", "DIR", "data directory");
  const bool& version = line.value("version", false, "", "print the version and exit");
  const IneffectiveFlags ineffective(line, ineffective_etcd_flags());
  // Go's package flag also takes a long name after one dash.
  for (std::string& word : line.args()) {
    if (word.starts_with('-') && line.has(word.substr(1, word.find('=') - 1))) word.insert(0, "-");
  }
  line.allow_empty_values();
  SKIFF_CHECK(line.parse("skiff envtest's etcd\n"));
  if (version) {
    print_out("skiff envtest's etcd, for Kubernetes {}\n", daemon::kubernetes_version());
    return 0;
  }
  ineffective.warn();
  const std::string url = listen.substr(0, listen.find(','));
  if (url != listen) warn_of_no_effect("each URL of --listen-client-urls after the first");
  if (!url.starts_with("http://")) {
    return bad_request(
        fmt::format("--listen-client-urls {}: expected http://; for TLS or a socket, run skiff "
                    "envtest --real-etcd",
                    url));
  }
  std::error_code ec;
  std::filesystem::create_directories(data_dir, ec);
  if (ec) return errno_error(ec.value(), "failed to create " + data_dir);
  return cmdutil::run_task(
      [&](Env env) { return serve_etcd(env, url, std::filesystem::absolute(data_dir).string()); });
}

Task<std::string> fake_etcd_directory(Env env, std::string url) {
  http::Client client(env);
  const auto response = co_await client.request({.url = url + kDirectoryPath, .timeout = 5s});
  co_return response && response->status == 200 ? response->body : std::string();
}

}  // namespace skiff::envtest
