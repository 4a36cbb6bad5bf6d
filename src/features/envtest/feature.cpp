// The feature that replaces the binaries of controller-runtime's envtest.
#include "skiff/features/envtest/feature.hpp"

#include <unistd.h>

#include <boost/asio/signal_set.hpp>
#include <cstdio>
#include <cstdlib>
#include <filesystem>

#include "skiff/api/emulation.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/server/server.hpp"

namespace skiff::envtest {
namespace {

namespace fs = std::filesystem;

// A drop-in replacement for the binaries that controller-runtime's envtest starts. `etcd`,
// `kube-apiserver` and `kubectl` are links to skiff, which dispatches on its name.
//
// The fake etcd only reports its health and its data directory. The API server stores its state
// there, so that it survives an API server restart, as upstream's does. Given a real etcd, the API
// server uses that.
//
// Source: controller-runtime, pkg/internal/testing/controlplane; the flags are kube-apiserver's.

constexpr const char* kDirectoryPath = "/skiff/data-dir";
// Beside the links: the default of --emulated-version.
constexpr const char* kReleaseFile = "emulated-version";

// --- etcd

class FakeEtcd final : public http::Handler {
 public:
  explicit FakeEtcd(std::string directory) : directory_(std::move(directory)) {}

  Task<void> handle(http::Request request, http::Exchange& exchange) override {
    http::Response response =
        http::Response::text(501, "skiff envtest's etcd only supports skiff's kube-apiserver\n");
    if (request.path == "/health") {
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
  options.port_flag = "--listen-client-urls";
  http::Server server(env, etcd, std::move(options));
  SKIFF_CO_CHECK(server.listen());
  asio::signal_set signals(env.executor, SIGINT, SIGTERM);
  co_await signals.async_wait(asio::use_awaitable);
  co_await server.stop(100ms);
  co_return Result<void>();
}

// --- kube-apiserver

struct ApiFlags {
  membership::DatastoreChoice etcd_servers;
  std::string cert_dir = "/var/run/kubernetes";
  std::string certificate;
  std::string key;
  std::string verification_key;  // --service-account-key-file: the public half of the signing key
  std::string ignored;
};

// Flags that test suites pass, and that have no observable effect here.
constexpr const char* kIgnored[] = {"advertise-address",
                                    "allow-privileged",
                                    "anonymous-auth",
                                    "api-audiences",
                                    "default-watch-cache-size",
                                    "enable-aggregator-routing",
                                    "etcd-prefix",
                                    "event-ttl",
                                    "logging-format",
                                    "max-mutating-requests-inflight",
                                    "max-requests-inflight",
                                    "profiling",
                                    "request-timeout",
                                    "runtime-config",
                                    "service-account-lookup",
                                    "shutdown-delay-duration",
                                    "storage-backend",
                                    "v",
                                    "vmodule",
                                    "watch-cache"};

std::string emulated_version_help() {
  return "Kubernetes version, from " + api::kOldestRelease.text() + " to " +
         api::kNewestRelease.text() + " (default " + api::kDefaultRelease.text() + ")";
}

void add_api_flags(cmdutil::Flags& f, ApiFlags& a, server::ServerOptions& o) {
  f.add("etcd-servers", &a.etcd_servers, "DATASTORE", "comma-separated etcd endpoints");
  f.add("secure-port", &o.node.https_port, "PORT", "API server port", cmdutil::kPortNumber);
  f.add("bind-address", &o.node.bind_address, "ADDR", "IP address that the API server listens on");
  f.add("cert-dir", &a.cert_dir, "DIR", "directory that contains apiserver.crt and apiserver.key");
  f.add("tls-cert-file", &a.certificate, "FILE",
        "serving certificate (default: apiserver.crt in --cert-dir)");
  f.add("tls-private-key-file", &a.key, "FILE",
        "serving private key (default: apiserver.key in --cert-dir)");
  f.add("client-ca-file", &o.certificates.provided.client_ca, "FILE",
        "CA bundle that verifies client certificates");
  f.add("service-cluster-ip-range", &o.node.cluster.service_cidr, "CIDR", "Service IP range");
  f.add("service-node-port-range", &o.node.cluster.node_ports, "MIN-MAX",
        "port range for NodePort Services");
  f.add("service-account-issuer", &o.certificates.provided.service_account_issuer, "URL",
        "issuer (iss claim) of ServiceAccount tokens");
  f.add("service-account-signing-key-file", &o.certificates.provided.service_account_key, "FILE",
        "private key that signs ServiceAccount tokens");
  f.add("service-account-key-file", &a.verification_key, "FILE",
        "key that verifies ServiceAccount tokens");
  f.add("feature-gates", &o.release.gates, "NAME=BOOL,...",
        "Kubernetes features to enable or disable; a warning names those that cannot be switched",
        api::parse_gate_settings);
  f.add("emulated-version", &o.release.release, "VERSION", emulated_version_help(),
        api::parse_release);
  o.access.add_flags(f);
  for (const char* name : kIgnored)
    f.add(name, &a.ignored, "VALUE", "accepted for compatibility and ignored");
}

// The release that `skiff envtest` has chosen for the directory of `program`, or "".
Result<std::string> release_of_directory(const fs::path& program) {
  const fs::path file = program.parent_path() / kReleaseFile;
  std::error_code ec;
  if (!program.has_parent_path() || !fs::exists(file, ec)) return std::string();
  SKIFF_TRY(const std::string text, files::read(file.string()));
  return std::string(trim(text));
}

// Test suites pass gates that were meant for kube-apiserver, so those that skiff cannot switch are
// left out with a warning.
Result<void> complete_api_options(const ApiFlags& a, server::ServerOptions& o) {
  if (a.etcd_servers.endpoints.empty())
    return Error{Code::bad_request, "--etcd-servers must be specified"};
  std::optional<api::Release>& release = o.release.release;
  SKIFF_TRY(const std::string recorded, release_of_directory(program_invocation_name));
  if (!release && !recorded.empty()) {
    SKIFF_TRY(release, api::parse_release(recorded));
  }
  std::erase_if(o.release.gates, [&](const auto& gate) {
    const auto valid =
        api::check_gate(release.value_or(api::kDefaultRelease), gate.first, gate.second);
    if (!valid) print_err("warning: {}\n", valid.error().message);
    return !valid;
  });
  return {};
}

// Returns the data directory of skiff's fake etcd, or "" for a real etcd.
Task<std::string> fake_etcd_directory(Env env, std::string url) {
  http::Client client(env);
  const auto response = co_await client.request({.url = url + kDirectoryPath, .timeout = 5s});
  co_return response && response->status == 200 ? response->body : std::string();
}

Result<void> choose_store(const ApiFlags& a, server::ServerOptions& o) {
  const std::string first = a.etcd_servers.endpoints.front();
  std::string directory;
  const Result<int> queried = cmdutil::run_task([&](Env env) -> Task<Result<void>> {
    directory = co_await fake_etcd_directory(env, first);
    co_return Result<void>();
  });
  if (!queried) return Error{Code::unavailable, "failed to query " + first};
  if (directory.empty()) {
    o.membership.datastore = a.etcd_servers;
    o.node.data_dir = a.cert_dir + "/skiff";
  } else {
    o.node.data_dir = directory + "/kube-apiserver";
    o.membership.sqlite.durability = store::Durability::relaxed;  // a crash ends the test anyway
  }
  o.node.node_name = "envtest";
  SKIFF_CHECK(o.membership.complete(o.node));
  return o.access.complete(o.node.data_dir);
}

// --- skiff envtest

Result<void> link_to(const fs::path& target, const fs::path& link) {
  std::error_code ec;
  if (fs::read_symlink(link, ec) == target) return {};
  // Other suites may be starting just now.
  const fs::path fresh = fmt::format("{}.new-{}", link.string(), ::getpid());
  fs::remove(fresh, ec);
  fs::create_symlink(target, fresh, ec);
  if (!ec) fs::rename(fresh, link, ec);
  if (ec) return errno_error(ec.value(), "failed to create " + link.string());
  return {};
}

class ApiServerOnly final : public Feature {
  void narrow_scope(ServerScope& scope) const override {
    scope.node = scope.addons = scope.controllers = false;
  }
};

// `skiff envtest`: makes the links and prints their directory, for KUBEBUILDER_ASSETS.
Result<int> envtest_main(cmdutil::CommandLine& line) {
  const auto& release = line.value<std::optional<api::Release>>(
      "emulated-version", {}, "VERSION", emulated_version_help(), api::parse_release);
  const char* usage =
      "usage: export KUBEBUILDER_ASSETS=$(skiff envtest [FLAGS])\n\n"
      "Lets tests that use controller-runtime's envtest start skiff instead of etcd and\n"
      "kube-apiserver. Creates symlinks in DIRECTORY (skiff envtest DIRECTORY), by default in\n"
      "~/.cache/skiff/envtest.\n";
  SKIFF_TRY(const auto rest, line.parse(usage, {0, 1}));
  const std::string version = release ? release->text() : "";
  fs::path directory;
  if (!rest.empty()) {
    directory = fs::absolute(rest.front());
  } else {
    const char* cache = std::getenv("XDG_CACHE_HOME");
    const char* home = std::getenv("HOME");
    directory = cache != nullptr && *cache != '\0'
                    ? fs::path(cache)
                    : fs::path(home != nullptr ? home : "/tmp") / ".cache";
    directory /= version.empty() ? "skiff/envtest" : "skiff/envtest-" + version;
  }
  std::error_code ec;
  fs::create_directories(directory, ec);
  const fs::path self = fs::read_symlink("/proc/self/exe", ec);
  for (const char* name : {"etcd", "kube-apiserver", "kubectl"}) {
    SKIFF_CHECK(link_to(self, directory / name));
  }
  if (const auto before = release_of_directory(directory / "etcd"); !before || *before != version) {
    SKIFF_CHECK(files::write_public((directory / kReleaseFile).string(), version + "\n"));
  }
  print_out("{}\n", directory.string());
  return 0;
}

Result<int> etcd_main(cmdutil::CommandLine& line) {
  std::string ignored;
  const auto& listen = line.value<std::string>("listen-client-urls", "http://127.0.0.1:2379", "URL",
                                               "URL to listen on for clients");
  const auto& data_dir =
      line.value<std::string>("data-dir", "default.etcd", "DIR", "data directory");
  line.value("unsafe-no-fsync", false, "", "accepted for compatibility and ignored");
  for (const char* name : {"advertise-client-urls", "listen-peer-urls", "log-level", "name"}) {
    line.add(name, &ignored, "VALUE", "accepted for compatibility and ignored");
  }
  line.allow_empty_values();
  SKIFF_CHECK(line.parse("skiff envtest's etcd\n"));
  std::error_code ec;
  fs::create_directories(data_dir, ec);
  const std::string url = listen.substr(0, listen.find(','));
  return cmdutil::run_task(
      [&](Env env) { return serve_etcd(env, url, fs::absolute(data_dir).string()); });
}

Result<int> kube_apiserver_main(cmdutil::CommandLine& line) {
  ApiFlags a;
  server::ServerOptions o;
  add_api_flags(line, a, o);
  line.allow_empty_values();
  SKIFF_CHECK(line.parse("skiff envtest's kube-apiserver\n"));
  SKIFF_CHECK(complete_api_options(a, o));
  SKIFF_CHECK(choose_store(a, o));
  o.certificates.provided.certificate =
      a.certificate.empty() ? a.cert_dir + "/apiserver.crt" : a.certificate;
  o.certificates.provided.key = a.key.empty() ? a.cert_dir + "/apiserver.key" : a.key;
  if (::access(o.certificates.provided.certificate.c_str(), R_OK) != 0)
    o.certificates.provided.certificate.clear();  // the server then issues one
  o.node.features.push_back(std::make_shared<ApiServerOnly>());
  o.node.disable = {"scheduler", "kubelet", "network", "proxy", "dns", "helm"};
  o.node.ips = {*netlink::IpAddress::parse(o.node.local_address())};
  return server::run_server(std::move(o));
}

class EnvtestFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  std::vector<Command> commands() const override {
    return {{"envtest", envtest_main, Command::Section::development,
             "replace etcd and kube-apiserver in controller-runtime tests"},
            {.name = "etcd", .run = etcd_main, .invocation = Command::Invocation::executable_name},
            {.name = "kube-apiserver",
             .run = kube_apiserver_main,
             .invocation = Command::Invocation::executable_name}};
  }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<EnvtestFeature>(); }

}  // namespace skiff::envtest
