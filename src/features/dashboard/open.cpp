// `skiff open`: opens the dashboard in a browser, with the kubeconfig user's credentials.
#include <fcntl.h>
#include <unistd.h>

#include <boost/asio/signal_set.hpp>
#include <csignal>
#include <cstdio>
#include <list>

#include "change_calls.hpp"
#include "commands.hpp"
#include "dashboard.hpp"
#include "open_forwards.hpp"
#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/features/diagnostics/health.hpp"
#include "skiff/features/diagnostics/traffic.hpp"
#include "skiff/features/diagnostics/why.hpp"
#include "skiff/features/localcluster/contexts.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/standard_input.hpp"
#include "skiff/program/server/options.hpp"
#include "traffic_call.hpp"

namespace skiff::dashboard {
namespace {

using api::Value;

struct OpenArguments {
  cmdutil::ClusterSelector cluster;
  std::string scheduler_config;
  std::string address = localcluster::LocalClusterSettings().address;
  std::uint16_t port =
      localcluster::in_container_image() ? localcluster::kImageDashboardPort : std::uint16_t{0};
  bool no_browser = false;
};

// The arguments of the calls below. Each uses some of them.
struct CallArguments {
  std::string ns, name, context;
  std::int64_t revision = 0, port = 0;
  bool service = false, stop = false;

  void json_fields(api::JsonFields& f) {
    f("namespace", ns);
    f("name", name);
    f("context", context);
    f("revision", revision);
    f("port", port);
    f("service", service);
    f("stop", stop);
  }
};

// Serves the dashboard requests that the API server does not handle.
class DashboardBackend {
 public:
  DashboardBackend(Env env, client::HttpClient* client, const OpenArguments& arguments)
      : env_(env),
        client_(client),
        scheduler_config_(arguments.scheduler_config),
        cluster_flags_(arguments.cluster.as_flags()),
        forwards_(env, client) {}

  Task<void> stop() { return forwards_.stop(); }

  Task<Result<Value>> handle_call(std::string name, CallArguments request) {
    if (name == "entry-points") co_return co_await entry_point_diagnosis(request.ns);
    if (name == "why") co_return co_await explain_scheduling(std::move(request));
    if (name == "diagnosis") co_return co_await diagnosis(std::move(request));
    if (name == "traffic")
      co_return co_await check_traffic_view(env_, client_, request.ns, request.revision);
    if (name == "forwards") co_return forwards_.list();
    if (name == "forward") co_return co_await forward(std::move(request));
    co_return Error{Code::not_found, "dashboard path not found"};
  }

 private:
  // Opens a port forward, or with "stop" closes it.
  Task<Result<Value>> forward(CallArguments request) {
    kubectl::ForwardTarget target;
    target.ns = request.ns;
    target.name = request.name;
    target.service = request.service;
    const std::int64_t port = request.port;
    if (target.ns.empty() || target.name.empty() || port < 1 || port > UINT16_MAX) {
      co_return bad_request("expected a namespace, a name, and a port from 1 to 65535");
    }
    target.port = static_cast<std::uint16_t>(port);
    if (request.stop) {
      co_await forwards_.close(target);
    } else {
      SKIFF_CO_CHECK(co_await forwards_.open(target));
    }
    co_return forwards_.list();
  }

  Task<Result<Value>> explain_scheduling(CallArguments request) {
    const api::NamespacedName pod{request.ns, request.name};
    SKIFF_CO_TRY(scheduler::Options options, server::load_scheduler_options(scheduler_config_));
    SKIFF_CO_TRY(const scheduler::Explanation e,
                 co_await diagnostics::explain_pod(env_, client_, std::move(options), pod));
    co_return diagnostics::to_document(e, pod);
  }

  // The part of the diagnosis that connects to pods, and so is repeated less often.
  Task<Result<Value>> entry_point_diagnosis(std::string ns) {
    SKIFF_CO_TRY(const auto workloads, co_await diagnostics::read_workloads(env_, client_, ns, 0));
    const Result<Value> listed = co_await cmdutil::get_json(client_, "/api/v1/nodes");
    const Value nodes = listed ? *listed : Value();
    const diagnostics::TrafficReport report =
        co_await diagnostics::check_entry_points(env_, client_, ns, &workloads, &nodes, 1s);
    co_return diagnosis_document(report.problems, {});
  }

  Task<Result<Value>> diagnosis(CallArguments request) {
    const std::string ns = request.ns;
    const std::int64_t revision = request.revision;
    SKIFF_CO_TRY(diagnostics::Workloads workloads,
                 co_await diagnostics::read_workloads(env_, client_, ns, revision));
    std::string path = "/api/v1/nodes";
    if (revision != 0)
      path += fmt::format("?resourceVersionMatch=Exact&resourceVersion={}", revision);
    const Result<Value> nodes = co_await cmdutil::get_json(client_, path);
    if (!nodes)
      workloads.unreadable.push_back("the state of nodes is unknown: " + nodes.error().message);
    // Other distributions have no such status, and it has no history.
    Result<cmdutil::ClusterStatus> server = cmdutil::ClusterStatus();
    path = "/skiff/v1/status";
    if (revision == 0) server = co_await cmdutil::get_record<cmdutil::ClusterStatus>(client_, path);
    if (!server && server.error().code != Code::not_found) {
      workloads.unreadable.push_back("the state of servers is unknown: " + server.error().message);
    }
    std::vector<diagnostics::WorkloadProblem> found;
    for (const auto& w : diagnostics::machine_warnings(server ? *server : cmdutil::ClusterStatus(),
                                                       nodes ? *nodes : Value())) {
      found.push_back(
          {"", "nodes", "", w.node, w.node.empty() ? "Server" : "Node", w.what, w.advice});
    }
    std::ranges::move(diagnostics::diagnose(workloads, nodes ? *nodes : Value()),
                      std::back_inserter(found));
    std::vector<diagnostics::CrashLog*> crashes;
    for (diagnostics::WorkloadProblem& p : found) {
      if (p.crash && revision == 0) crashes.push_back(&*p.crash);
    }
    co_await diagnostics::read_crash_logs(env_, client_, std::move(crashes));
    co_return diagnosis_document(found, workloads.unreadable);
  }

  Value diagnosis_document(const std::vector<diagnostics::WorkloadProblem>& found,
                           const std::vector<std::string>& unreadable) const {
    Value problems = Value::array();
    for (const diagnostics::WorkloadProblem& p : found) {
      problems.push_back(
          Value::object({{"group", p.group},
                         {"plural", p.resource},
                         {"namespace", p.ns},
                         {"name", p.name},
                         {"reason", p.reason},
                         {"what", p.what},
                         {"log", p.crash ? api::encode_record(p.crash->lines) : Value::array()},
                         {"advice", diagnostics::with_cluster_flags(p.advice, cluster_flags_)}}));
    }
    return Value::object(
        {{"problems", std::move(problems)}, {"unreadable", api::encode_record(unreadable)}});
  }

  Env env_;
  client::HttpClient* client_;
  std::string scheduler_config_;
  std::string cluster_flags_;
  PortForwards forwards_;
};

// The running local clusters that have a context in `kubeconfig` ("": the user's), so that a switch
// uses no credentials beyond that file. Root's clusters may be stopped.
Value switchable_clusters(const std::string& kubeconfig) {
  Value out = Value::array();
  auto config = cmdutil::user_kubeconfig(kubeconfig);
  if (!config) return out;
  for (const localcluster::LocalCluster& cluster : localcluster::LocalCluster::all()) {
    const auto settings = cluster.settings();
    if (!settings || !cluster.require_running()) continue;
    for (const localcluster::AddedContext& added : settings->contexts) {
      api::edit<api::clientcmdv1::Config>(*config).set_current_context(added.name);
      const auto selected = localcluster::LocalCluster::current(*config);
      if (!selected || selected->directory() != cluster.directory()) continue;
      const std::string server = fmt::format("https://127.0.0.1:{}", settings->port);
      out.push_back(
          Value::object({{"name", cluster.name()}, {"context", added.name}, {"server", server}}));
      break;
    }
  }
  for (const cmdutil::RootCluster& c : localcluster::root_clusters(*config)) {
    out.push_back(Value::object({{"name", c.name}, {"context", c.context}, {"server", c.server}}));
  }
  return out;
}

// One dashboard for each cluster that was opened. Each has its own port and thus its own origin, so
// a switch in one tab never changes the cluster that another tab acts on.
class Dashboards {
 public:
  Dashboards(Env env, OpenArguments first) : env_(env), first_(std::move(first)) {}

  struct Instance {
    Instance(Env env, client::ClusterAccess access, const OpenArguments& arguments)
        : client(env, std::move(access), "skiff-page"), backend(env, &client, arguments) {}
    client::HttpClient client;
    DashboardBackend backend;
    std::string version;
    std::unique_ptr<dashboard::Dashboard> server;
  };

  Task<Result<Instance*>> open(OpenArguments arguments) {
    SKIFF_CO_TRY(auto access, co_await cmdutil::load_access(env_, arguments.cluster));
    auto instance = std::make_unique<Instance>(env_, std::move(access), arguments);
    SKIFF_CO_TRY(const Value version, co_await cmdutil::get_json(&instance->client, "/version"));
    instance->version = version["gitVersion"].as_string();
    const client::ClusterAccess& wanted = instance->client.access();
    for (const auto& known : instances_) {
      const client::ClusterAccess& known_access = known->client.access();
      if (known_access.server == wanted.server && known_access.tls.ca_pem == wanted.tls.ca_pem)
        co_return known.get();
    }
    if (stopping_ || instances_.size() >= kMaxInstances) {
      co_return unavailable("failed to open another cluster; restart skiff open");
    }
    dashboard::DashboardOptions options;
    options.address = arguments.address;
    options.port = arguments.port;
    options.cluster = &instance->client;
    options.handle_call = [this, self = instance.get()](std::string name, Value request) {
      if (auto call = change_call(env_, &self->client, name, request)) return std::move(*call);
      return handle_call(&self->backend, std::move(name), std::move(request));
    };
    instance->server = std::make_unique<dashboard::Dashboard>(env_, std::move(options));
    SKIFF_CO_CHECK(instance->server->listen());
    co_return instances_.emplace_back(std::move(instance)).get();
  }

  Task<void> stop() {
    stopping_ = true;
    for (const auto& instance : instances_) {
      co_await instance->server->stop();
      co_await instance->backend.stop();
    }
  }

 private:
  static constexpr std::size_t kMaxInstances = 32;

  Task<Result<Value>> handle_call(DashboardBackend* backend, std::string name, Value body) {
    const Result<CallArguments> request = api::decode_record<CallArguments>(body);
    if (!request) co_return bad_request(request.error().message);
    if (name == "clusters") co_return switchable_clusters(first_.cluster.kubeconfig);
    if (name == "switch") co_return co_await link_to(*request);
    co_return co_await backend->handle_call(std::move(name), *request);
  }

  Task<Result<Value>> link_to(CallArguments request) {
    OpenArguments other = first_;
    other.cluster = cmdutil::ClusterSelector();
    other.cluster.context = request.context;
    other.cluster.kubeconfig = first_.cluster.kubeconfig;
    other.port = 0;
    other.scheduler_config.clear();
    const Value clusters = switchable_clusters(other.cluster.kubeconfig);
    const auto chosen = [&](const Value& c) { return c["context"].as_string() == request.context; };
    if (std::ranges::none_of(clusters.items(), chosen)) {
      co_return Error{Code::not_found, "the context \"" + other.cluster.context +
                                           "\" is not a running local cluster"};
    }
    SKIFF_CO_TRY(Instance* const instance, co_await open(other));
    co_return Value::object({{"link", instance->server->new_link()}});
  }

  Env env_;
  OpenArguments first_;
  bool stopping_ = false;
  std::list<std::unique_ptr<Instance>> instances_;
};

// Opens the link in the default browser. Does nothing without a graphical session.
void start_browser(std::string link) {
  if (std::getenv("DISPLAY") == nullptr && std::getenv("WAYLAND_DISPLAY") == nullptr) return;
  const UniqueFd null(::open("/dev/null", O_WRONLY | O_CLOEXEC));
  // The link is also printed, for hosts without xdg-open.
  (void)sys::spawn_program({"xdg-open", std::move(link)},
                           {.streams = {-1, null.get(), null.get()}});
}

// Each Enter makes another link: for a second browser, or when the first was used up.
Task<void> print_links_on_enter(Env env, dashboard::Dashboard* server) {
  for (;;) {
    const Result<std::string> line = co_await cmdutil::read_standard_input(env.executor);
    if (!line || line->empty()) co_return;
    print_out("{}\n", server->new_link());
  }
}

// The container image has no other way to end the dashboard that has the published port. The port
// belongs to this process while the result is open.
Result<UniqueFd> replace_running_dashboard() {
  const std::string path = localcluster::kImageDashboardLock;
  UniqueFd fd(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!fd) return errno_error(errno, "failed to open " + path);
  struct flock holder {};
  holder.l_type = F_WRLCK;
  if (::fcntl(fd.get(), F_GETLK, &holder) == 0 && holder.l_pid > 0) ::kill(holder.l_pid, SIGTERM);
  if (::lockf(fd.get(), F_LOCK, 0) != 0) return errno_error(errno, "failed to lock " + path);
  return Result<UniqueFd>(std::move(fd));
}

Task<Result<void>> serve(Env env, OpenArguments arguments) {
  Dashboards dashboards(env, arguments);
  SKIFF_CO_TRY(Dashboards::Instance* const first, co_await dashboards.open(arguments));
  const std::string link = first->server->new_link();
  print_out("Dashboard for {} ({}); this link works once:\n\n  {}\n\n",
            first->client.access().server, first->version, link);
  const bool terminal = ::isatty(STDIN_FILENO) != 0;
  if (!terminal && localcluster::in_container_image()) {
    print_out("For a new link, run skiff open in the container.\n");
  } else {
    print_out("{}Ctrl-C stops the dashboard.\n", terminal ? "Enter prints a new link, " : "");
  }
  // Other users can read the browser's arguments. The printed link is secret, and must also work
  // where the client's user is different or unknown, as through a tunnel or from a WSL host.
  if (!arguments.no_browser) start_browser(first->server->new_link(/*owner_only=*/true));
  TaskGroup tasks(env.executor);
  if (terminal) tasks.spawn("more links", print_links_on_enter(env, first->server.get()));
  asio::signal_set signals(env.executor, SIGINT, SIGTERM);
  co_await signals.async_wait(asio::use_awaitable);
  co_await tasks.cancel_and_join();
  co_await dashboards.stop();
  co_return Result<void>();
}

}  // namespace

Result<int> open_main(cmdutil::CommandLine& line) {
  OpenArguments arguments;
  arguments.cluster.add_flags(line);
  line.add("address", &arguments.address, "ADDR", "loopback address to listen on (default {})");
  line.add("port", &arguments.port, "PORT",
           "port to listen on (default: any free port; 9800 in the container image)");
  line.add("no-browser", &arguments.no_browser, "", "print the link without opening a browser");
  line.add("scheduler-config", &arguments.scheduler_config, "FILE",
           "KubeSchedulerConfiguration file that the server uses, if any");
  const char* usage =
      "usage: skiff open [NAME]      open the dashboard in a browser, with your own "
      "permissions\n\n"
      "NAME is a local cluster (see skiff ls); the default is the current kubectl context.\n";
  SKIFF_TRY(const auto names, line.parse(usage, {0, 1}));
  if (!names.empty()) SKIFF_CHECK(arguments.cluster.set_name(names[0]));
  if (!dashboard::has_dashboard())
    return unavailable("this binary was built without the dashboard; install npm and rebuild");
  UniqueFd port_lock;
  if (localcluster::in_container_image() && arguments.port == localcluster::kImageDashboardPort) {
    SKIFF_TRY(port_lock, replace_running_dashboard());
  }
  return cmdutil::run_task([arguments](Env env) { return serve(env, arguments); });
}

}  // namespace skiff::dashboard
