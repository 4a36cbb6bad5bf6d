#include <netdb.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <boost/asio/signal_set.hpp>
#include <filesystem>

#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/program/cmdutil/config_files.hpp"
#include "skiff/program/commands/commands.hpp"

namespace skiff::commands {
namespace {

constexpr Duration kShutdownDelay = 1500ms;  // time after SIGTERM for endpoint removal

std::string host_name() {
  utsname names{};
  ::uname(&names);
  return names.nodename;
}

struct Settings {
  std::uint16_t port = 8080;
  std::string message;
  std::uint32_t ready_after_ms = 0;
};

const char* kPathsHelp =
    "GET  /             this pod's host name\n"
    "GET  /healthz      ok, or 500 after /fail\n"
    "GET  /readyz       ok from readiness until shutdown\n"
    "ANY  /echo         the request's method, path, headers and body\n"
    "GET  /env          environment variables\n"
    "GET  /delay?ms=N   responds after N milliseconds\n"
    "GET  /status?code=N responds with status N\n"
    "GET  /dns?name=X   resolves X\n"
    "GET  /get?url=U    fetches U and returns the response\n"
    "GET  /burn?ms=N    keeps one CPU busy for N milliseconds\n"
    "GET  /memory?mb=N  allocates and holds N MB\n"
    "POST /fail         makes /healthz fail\n"
    "POST /exit?code=N  exits with code N\n";

std::int64_t query_number(const http::Query& query, const char* name, std::int64_t fallback,
                          std::int64_t max) {
  const std::string_view text = query.get(name);
  std::int64_t value = fallback;
  std::from_chars(text.data(), text.data() + text.size(), value);
  return std::clamp<std::int64_t>(value, 0, max);
}

std::string resolve_host(const std::string& name) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* list = nullptr;
  const int error = ::getaddrinfo(name.c_str(), nullptr, &hints, &list);
  if (error != 0) return name + ": " + ::gai_strerror(error) + "\n";
  std::string out;
  for (const addrinfo* a = list; a != nullptr; a = a->ai_next) {
    char text[NI_MAXHOST];
    if (::getnameinfo(a->ai_addr, a->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) ==
        0) {
      out += std::string(text) + "\n";
    }
  }
  ::freeaddrinfo(list);
  return out;
}

class Demo final : public http::Handler {
 public:
  Demo(Env env, Settings settings)
      : env_(env), settings_(std::move(settings)), client_(env), name_(host_name()) {}

  void mark_unready() { stopping_ = true; }

  Task<void> handle(http::Request request, http::Exchange& exchange) override {
    exchange.respond(co_await make_response(std::move(request)));
  }

 private:
  Task<http::Response> make_response(http::Request request) {
    const std::string& path = request.path;
    if (path == "/") {
      const std::string& text = settings_.message;
      co_return http::Response::text(200, (text.empty() ? "" : text + " ") + name_ + "\n");
    }
    if (path == "/healthz" || path == "/livez") {
      co_return http::Response::text(failed_ ? 500 : 200, failed_ ? "failed\n" : "ok\n");
    }
    if (path == "/readyz") {
      const bool ready = !stopping_ && env_.clock->now() - started_ >=
                                           std::chrono::milliseconds(settings_.ready_after_ms);
      co_return http::Response::text(ready ? 200 : 503, ready ? "ok\n" : "not ready\n");
    }
    if (path == "/echo") co_return http::Response::text(200, echo(request));
    if (path == "/env")
      co_return http::Response::text(200, join(cmdutil::environment_variables(), "\n") + "\n");
    if (path == "/fail") {
      failed_ = true;
      co_return http::Response::text(200, "healthz fails from now on\n");
    }
    if (path == "/status") {
      const auto code = static_cast<int>(query_number(request.query, "code", 200, 599));
      co_return http::Response::text(std::max(code, 200), "requested status returned\n");
    }
    if (path == "/delay") {
      co_await env_.clock->sleep_for(
          std::chrono::milliseconds(query_number(request.query, "ms", 1000, 600'000)));
      co_return http::Response::text(200, name_ + "\n");
    }
    co_return co_await handle_tool(std::move(request));
  }

  Task<http::Response> handle_tool(http::Request request) {
    if (request.path == "/dns") {
      const std::string name(request.query.get("name"));
      const auto found = co_await lookups_.run(name, IsolatedCalls::kNoLimit, [name] {
        return Result<std::string>(resolve_host(name));
      });
      co_return http::Response::text(found ? 200 : 503, found ? *found : found.error().message);
    }
    if (request.path == "/get") {
      const auto result = co_await client_.request({.url = std::string(request.query.get("url"))});
      if (!result) co_return http::Response::text(502, result.error().message + "\n");
      co_return http::Response::text(result->status, result->body);
    }
    if (request.path == "/burn") {
      auto burn = [ms = query_number(request.query, "ms", 1000, 600'000)] {
        RealClock clock;
        const TimePoint end = clock.now() + std::chrono::milliseconds(ms);
        std::uint64_t rounds = 0;
        while (clock.now() < end) ++rounds;
        return rounds;
      };
      const std::uint64_t rounds = co_await env_.blocking->run(std::move(burn));
      co_return http::Response::text(200, fmt::format("burnt {} rounds\n", rounds));
    }
    if (request.path == "/memory") {
      const auto mb = static_cast<std::size_t>(query_number(request.query, "mb", 0, 1 << 20));
      held_memory_.assign(mb << 20U, 'x');
      co_return http::Response::text(200, fmt::format("holding {} MB\n", mb));
    }
    if (request.path == "/exit") {
      const auto code = static_cast<int>(query_number(request.query, "code", 0, 255));
      asio::post(env_.executor, [code] { std::exit(code); });
      co_return http::Response::text(200, "bye\n");
    }
    co_return http::Response::text(404,
                                   std::string("path not found; available paths:\n") + kPathsHelp);
  }

  static std::string echo(const http::Request& request) {
    std::string out = request.method_name + " " + request.target + "\n";
    for (const auto& h : request.headers) out += h.name + ": " + h.value + "\n";
    return out + "\n" + request.body;
  }

  Env env_;
  IsolatedCalls lookups_{env_};
  Settings settings_;
  http::Client client_;
  std::string name_;
  TimePoint started_ = env_.clock->now();
  bool failed_ = false;
  bool stopping_ = false;
  std::string held_memory_;
};

Task<Result<void>> serve(Env env, Settings settings) {
  Demo demo(env, settings);
  http::ServerOptions options;
  // Pods may have addresses of either family, or of both.
  if (std::filesystem::exists("/proc/net/if_inet6")) options.address = "::";
  options.port = settings.port;
  options.port_flag = "--port";
  http::Server server(env, demo, std::move(options));
  SKIFF_CO_CHECK(server.listen());
  print_out("listening on port {}\n", static_cast<int>(server.port()));
  asio::signal_set signals(env.executor, SIGINT, SIGTERM);
  co_await signals.async_wait(asio::use_awaitable);
  print_out("stopping\n");
  demo.mark_unready();
  // Connections still arrive until every node has removed this endpoint.
  co_await env.clock->sleep_for(kShutdownDelay);
  co_await server.stop(5s);
  co_return Result<void>();
}

Task<Result<void>> fetch(Env env, std::string url, int* exit_code) {
  http::Client client(env);
  SKIFF_CO_TRY(const auto response, co_await client.request({.url = std::move(url)}));
  write_data(response.body);
  if (response.status >= 400) *exit_code = 1;
  co_return Result<void>();
}

}  // namespace

Result<int> demo_main(cmdutil::CommandLine& line) {
  Settings settings;
  line.add("port", &settings.port, "PORT", "port to listen on (default {})");
  line.add("message", &settings.message, "TEXT", "text to return before the host name");
  line.add("ready-after-ms", &settings.ready_after_ms, "N",
           "milliseconds after startup during which /readyz fails (default 0)");
  const std::string usage = "usage: skiff demo [FLAGS] | get URL | dns NAME\n\nPaths:\n";
  SKIFF_TRY(const auto tool, line.parse(usage + kPathsHelp, {0, 2}));
  if (tool.empty()) return cmdutil::run_task([&](Env env) { return serve(env, settings); });
  int exit_code = 0;
  if (tool.size() == 2 && tool[0] == "get") {
    SKIFF_CHECK(cmdutil::run_task([&](Env env) { return fetch(env, tool[1], &exit_code); }));
  } else if (tool.size() == 2 && tool[0] == "dns") {
    print_out("{}", resolve_host(tool[1]));
  } else {
    return bad_request("unknown tool \"" + tool[0] + "\"; --help lists them");
  }
  return exit_code;
}

}  // namespace skiff::commands
