#include "demo.hpp"

#include <netdb.h>
#include <sys/utsname.h>
#include <unistd.h>
#include <filesystem>

#include <boost/asio/signal_set.hpp>
#include <filesystem>

#include "skiff/lib/base/terminal.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::commands {
namespace {

constexpr Duration kShutdownDelay = 1500ms;  // time after SIGTERM for endpoint removal

std::string host_name() {
  utsname names{};
  ::uname(&names);
  return names.nodename;
}

struct Settings {
  std::int64_t port = 8080;
  std::string message;
  std::int64_t ready_after_ms = 0;
  bool help = false;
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
  Demo(Env env, Settings settings, asio::io_context& io)
      : env_(env), settings_(std::move(settings)), io_(io), client_(env), name_(host_name()) {}

  void mark_unready() { stopping_ = true; }

  Task<void> handle(http::Request request, http::Exchange& exchange) override {
    http::Response response = co_await make_response(std::move(request));
    exchange.respond(std::move(response));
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
    if (path == "/env") co_return http::Response::text(200, environment());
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
      co_return http::Response::text(
          200, co_await env_.blocking->run(
                   [name = std::string(request.query.get("name"))] { return resolve_host(name); }));
    }
    if (request.path == "/get") {
      http::ClientRequest get;
      get.url = std::string(request.query.get("url"));
      const auto result = co_await client_.request(std::move(get));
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
      co_return http::Response::text(200, "burnt " + std::to_string(rounds) + " rounds\n");
    }
    if (request.path == "/memory") {
      const auto mb = static_cast<std::size_t>(query_number(request.query, "mb", 0, 1 << 20));
      held_memory_.assign(mb << 20U, 'x');
      co_return http::Response::text(200, "holding " + std::to_string(mb) + " MB\n");
    }
    if (request.path == "/exit") {
      const auto code = static_cast<int>(query_number(request.query, "code", 0, 255));
      asio::post(io_, [code] { std::exit(code); });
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

  static std::string environment() {
    std::string out;
    for (char** e = environ; *e != nullptr; ++e) out += std::string(*e) + "\n";
    return out;
  }

  Env env_;
  Settings settings_;
  asio::io_context& io_;
  http::Client client_;
  std::string name_;
  TimePoint started_ = env_.clock->now();
  bool failed_ = false;
  bool stopping_ = false;
  std::string held_memory_;
};

struct Program {
  RealClock clock;
  SystemRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{2};
  asio::io_context io{1};
  Env env{io.get_executor(), &clock, &random, &metrics, &blocking};
};

Task<void> serve(Program* program, Settings settings, int* exit_code) {
  Demo demo(program->env, settings, program->io);
  http::ServerOptions options;
  // Pods may have addresses of either family, or of both.
  if (std::filesystem::exists("/proc/net/if_inet6")) options.address = "::";
  options.port = static_cast<std::uint16_t>(settings.port);
  options.port_flag = "--port";
  http::Server server(program->env, demo, std::move(options));
  if (const auto listening = server.listen(); !listening) {
    std::fprintf(stderr, "skiff demo: %s\n", listening.error().message.c_str());
    *exit_code = 1;
    co_return;
  }
  std::printf("listening on port %d\n", static_cast<int>(server.port()));
  std::fflush(stdout);
  asio::signal_set signals(program->env.executor, SIGINT, SIGTERM);
  co_await signals.async_wait(asio::use_awaitable);
  std::printf("stopping\n");
  std::fflush(stdout);
  demo.mark_unready();
  // Connections still arrive until every node has removed this endpoint.
  co_await program->clock.sleep_for(kShutdownDelay);
  co_await server.stop(5s);
}

Task<void> fetch(Program* program, std::string url, int* exit_code) {
  http::Client client(program->env);
  http::ClientRequest get;
  get.url = std::move(url);
  const auto result = co_await client.request(std::move(get));
  if (!result) {
    std::fprintf(stderr, "skiff demo: %s\n", result.error().message.c_str());
    *exit_code = 1;
    co_return;
  }
  write_data(result->body);
  if (result->status >= 400) *exit_code = 1;
}

void run_task(Program& program, Task<void> task) {
  asio::co_spawn(program.io, std::move(task), [](std::exception_ptr error) {
    if (error) std::rethrow_exception(error);
  });
  program.io.run();
}

}  // namespace

int demo_main(std::vector<std::string> args) {
  Settings settings;
  cmdutil::Flags flags;
  flags.add("port", &settings.port, "PORT", "port to listen on (default 8080)");
  flags.add("message", &settings.message, "TEXT", "text to return before the host name");
  flags.add("ready-after-ms", &settings.ready_after_ms, "N",
            "milliseconds after startup during which /readyz fails (default 0)");
  flags.add("help", &settings.help, "", "show this help", 'h');
  const auto positional = flags.parse(args);
  if (!positional) {
    std::fprintf(stderr, "skiff demo: %s\n", positional.error().message.c_str());
    return 1;
  }
  if (settings.help) {
    std::printf("usage: skiff demo [FLAGS] | get URL | dns NAME\n\n%s\nPaths:\n%s",
                flags.help().c_str(), kPathsHelp);
    return 0;
  }
  Program program;
  int exit_code = 0;
  if (positional->size() == 2 && positional->front() == "get") {
    run_task(program, fetch(&program, positional->back(), &exit_code));
  } else if (positional->size() == 2 && positional->front() == "dns") {
    std::fputs(resolve_host(positional->back()).c_str(), stdout);
  } else if (positional->empty()) {
    run_task(program, serve(&program, settings, &exit_code));
  } else {
    std::fprintf(stderr, "skiff demo: unknown tool \"%s\"; --help lists them\n",
                 positional->front().c_str());
    exit_code = 1;
  }
  return exit_code;
}

}  // namespace skiff::commands
