// `skiff open`: opens the dashboard in a browser, with the kubeconfig user's credentials.
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/signal_set.hpp>
#include <csignal>
#include <cstdio>

#include "cmd/commands.hpp"
#include "cmd/connection.hpp"
#include "cmd/why.hpp"
#include "diagnostics/health.hpp"
#include "skiff/dashboard/dashboard.hpp"
#include "skiff/kubectl/flags.hpp"
#include "skiff/kubectl/history.hpp"

namespace skiff::app {
namespace {

using api::Value;

struct OpenArguments {
  ClusterSelector cluster;
  std::string scheduler_config;
  std::string address = "127.0.0.1";
  std::int64_t port = 0;
  bool no_browser = false;
};

Value document_of(const scheduler::Explanation& e, const api::NamespacedName& pod) {
  Value nodes = Value::array();
  for (const scheduler::NodeReport& node : e.nodes) {
    Value one = Value::object({{"node", node.node}, {"total", node.total}});
    Value& rejections = one.member("refusals") = Value::array();
    for (const auto& rejection : node.rejections) {
      Value reasons = Value::array();
      for (const std::string& reason : rejection.reasons) reasons.push_back(reason);
      Value r = Value::object({{"plugin", rejection.plugin}, {"advice", rejection.advice}});
      r.set("reasons", std::move(reasons));
      rejections.push_back(std::move(r));
    }
    Value& scores = one.member("scores") = Value::array();
    for (const auto& [plugin, score] : node.scores) {
      scores.push_back(Value::object({{"plugin", plugin}, {"score", score}}));
    }
    nodes.push_back(std::move(one));
  }
  Value out = Value::object({{"verdict", verdict_of(e, pod)}, {"scheduler", e.scheduler}});
  out.set("node", e.node);
  out.set("heldBy", e.held_by);
  out.set("nodes", std::move(nodes));
  return out;
}

// Serves the dashboard requests that the API server does not handle.
class DashboardBackend {
 public:
  DashboardBackend(Env env, client::HttpClient* client, const OpenArguments& requested)
      : env_(env),
        client_(client),
        scheduler_config_(requested.scheduler_config),
        cluster_flags_(requested.cluster.as_flags()) {}

  Task<Result<Value>> handle_call(std::string name, Value request) {
    if (name == "why") co_return co_await explain_scheduling(std::move(request));
    if (name == "diagnosis") co_return co_await diagnosis(std::move(request));
    if (name == "flags") co_return Value::object({{"flags", cluster_flags_}});
    if (name == "undo") co_return co_await undo(std::move(request));
    co_return Error{Code::not_found, "dashboard path not found"};
  }

 private:
  Task<Result<Value>> explain_scheduling(Value request) {
    const api::NamespacedName pod{request["namespace"].as_string(), request["name"].as_string()};
    SKIFF_CO_TRY(scheduler::Options options, load_scheduler_options(scheduler_config_));
    SKIFF_CO_TRY(const scheduler::Explanation e,
                 co_await explain_pod(env_, client_, std::move(options), pod));
    co_return document_of(e, pod);
  }

  Task<Result<Value>> diagnosis(Value request) {
    const std::string ns = request["namespace"].as_string();
    const std::int64_t revision = request["revision"].as_int();
    SKIFF_CO_TRY(Workloads workloads, co_await read_workloads(env_, client_, ns, revision));
    std::string path = "/api/v1/nodes";
    if (revision != 0)
      path += "?resourceVersionMatch=Exact&resourceVersion=" + std::to_string(revision);
    const Result<Value> nodes = co_await read_list(client_, path);
    if (!nodes)
      workloads.unreadable.push_back("the state of nodes is unknown: " + nodes.error().message);
    // Other distributions have no such status, and it has no history.
    Result<Value> server = Value();
    path = "/skiff/v1/status";
    if (revision == 0) server = co_await call_remote(client_, path);
    std::vector<WorkloadProblem> found;
    for (const auto& w : machine_warnings(server ? *server : Value(), nodes ? *nodes : Value())) {
      found.push_back(
          {"", "nodes", "", w.node, w.node.empty() ? "Server" : "Node", w.what, w.advice});
    }
    std::ranges::move(diagnose(workloads), std::back_inserter(found));
    Value problems = Value::array();
    for (const WorkloadProblem& p : found) {
      problems.push_back(Value::object({{"group", p.group},
                                        {"plural", p.resource},
                                        {"namespace", p.ns},
                                        {"name", p.name},
                                        {"reason", p.reason},
                                        {"what", p.what},
                                        {"advice", with_cluster_flags(p.advice, cluster_flags_)}}));
    }
    Value unreadable = Value::array();
    for (const std::string& message : workloads.unreadable) unreadable.push_back(message);
    Value out = Value::object();
    out.set("problems", std::move(problems));
    out.set("unreadable", std::move(unreadable));
    co_return out;
  }

  Task<Result<Value>> undo(Value request) {
    kubectl::UndoRequest q;
    q.resource = request["resource"].as_string();
    q.name = request["name"].as_string();
    q.ns = request["namespace"].as_string();
    q.to_revision = request["revision"].as_int();
    q.dry_run = request["dryRun"].as_bool();
    SKIFF_CO_TRY(const kubectl::UndoReport report,
                 co_await kubectl::undo(env_, client_->access(), std::move(q)));
    Value rejections = Value::array();
    for (const std::string& rejection : report.rejections) rejections.push_back(rejection);
    Value out = Value::object({{"text", report.text}, {"changes", report.changes}});
    out.set("refusals", std::move(rejections));
    co_return out;
  }

  Env env_;
  client::HttpClient* client_;
  std::string scheduler_config_;
  std::string cluster_flags_;
};

// Opens the link in the default browser. Does nothing without a graphical session.
void start_browser(std::string link) {
  if (std::getenv("DISPLAY") == nullptr && std::getenv("WAYLAND_DISPLAY") == nullptr) return;
  char program[] = "xdg-open";
  char* argv[] = {program, link.data(), nullptr};
  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_addopen(&files, 1, "/dev/null", O_WRONLY, 0);
  posix_spawn_file_actions_adddup2(&files, 1, 2);
  pid_t pid = 0;
  ::posix_spawnp(&pid, program, &files, nullptr, argv, environ);
  posix_spawn_file_actions_destroy(&files);
}

// Each Enter makes another link: for a second browser, or when the first was used up.
Task<void> more_links(Env env, dashboard::Dashboard* page) {
  asio::posix::stream_descriptor in(env.executor, ::dup(STDIN_FILENO));
  std::array<char, 256> line{};
  boost::system::error_code ec;
  for (;;) {
    co_await in.async_read_some(asio::buffer(line), asio::redirect_error(asio::use_awaitable, ec));
    if (ec) co_return;
    std::printf("%s\n", page->new_link().c_str());
    std::fflush(stdout);
  }
}

Task<Result<void>> serve(Env env, OpenArguments requested) {
  SKIFF_CO_TRY(auto access, co_await load_access(env, requested.cluster));
  client::HttpClient client(env, std::move(access), "skiff-page");
  SKIFF_CO_TRY(const Value version, co_await call_remote(&client, "/version"));
  DashboardBackend responses(env, &client, requested);
  dashboard::DashboardOptions options;
  options.address = requested.address;
  options.port = static_cast<std::uint16_t>(requested.port);
  options.cluster = &client;
  options.handle_call = [&responses](std::string name, Value request) {
    return responses.handle_call(std::move(name), std::move(request));
  };
  dashboard::Dashboard page(env, std::move(options));
  SKIFF_CO_CHECK(page.listen());
  const std::string link = page.new_link();
  std::printf("Dashboard for %s (%s); this link works once:\n\n  %s\n\n",
              client.access().server.c_str(), version["gitVersion"].as_string().c_str(),
              link.c_str());
  const bool terminal = ::isatty(STDIN_FILENO) != 0;
  std::printf("%sCtrl-C stops the dashboard.\n", terminal ? "Enter prints a new link, " : "");
  std::fflush(stdout);
  if (!requested.no_browser) start_browser(link);
  TaskGroup tasks(env.executor);
  if (terminal) tasks.spawn("more links", more_links(env, &page));
  asio::signal_set signals(env.executor, SIGINT, SIGTERM);
  co_await signals.async_wait(asio::use_awaitable);
  tasks.cancel();
  co_await tasks.join();
  co_await page.stop();
  co_return Result<void>();
}

int fail_open(const std::string& message) {
  std::fprintf(stderr, "skiff open: %s\n", message.c_str());
  return 1;
}

}  // namespace

int open_main(std::vector<std::string> args) {
  OpenArguments requested;
  bool help = false;
  kubectl::Flags flags;
  requested.cluster.add_flags(flags);
  flags.add("address", &requested.address, "ADDR",
            "loopback address to listen on (default 127.0.0.1)");
  flags.add("port", &requested.port, "PORT", "port to listen on (default: any free port)");
  flags.add("no-browser", &requested.no_browser, "", "print the link without opening a browser");
  flags.add("scheduler-config", &requested.scheduler_config, "FILE",
            "KubeSchedulerConfiguration file that the server uses, if any");
  flags.add("help", &help, "", "show this help", 'h');
  const auto words = flags.parse(args);
  if (!words) return fail_open(words.error().message);
  if (help || words->size() > 1) {
    std::fprintf(
        help ? stdout : stderr,
        "usage: skiff open [NAME]      open the dashboard in a browser, with your own "
        "permissions\n\n"
        "NAME is a local cluster (see skiff ls); the default is the current kubectl context.\n\n"
        "Flags:\n%s",
        flags.help().c_str());
    return help ? 0 : 1;
  }
  if (!dashboard::has_dashboard())
    return fail_open("this binary was built without the dashboard; install npm and rebuild");
  constexpr std::int64_t kLastPort = 65535;
  if (requested.port < 0 || requested.port > kLastPort)
    return fail_open("--port: expected 0 to 65535");
  if (!words->empty()) {
    const auto named = requested.cluster.set_name(words->front());
    if (!named) return fail_open(named.error().message);
  }
  return run_command("open", [requested](Env env) { return serve(env, requested); });
}

}  // namespace skiff::app
