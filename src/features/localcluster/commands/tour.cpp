// `skiff tour`: a guided demonstration on a cluster, using commands that the user can repeat.
#include <unistd.h>

#include <filesystem>

#include "cluster/operations.hpp"
#include "commands/commands.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::localcluster {
namespace {

class Tour {
 public:
  Tour(LocalCluster cluster, std::int64_t pace_ms)
      : cluster_(std::move(cluster)), pace_ms_(pace_ms) {
    std::error_code ec;
    program_ = std::filesystem::read_symlink("/proc/self/exe", ec);
  }

  int run() {
    narrate("Create a three-node cluster in Linux namespaces on this machine.");
    skiff("up " + cluster_.name() + " --nodes 3 --kubeconfig " + cluster_.file("kubeconfig"));
    kubectl("get nodes");
    narrate(
        "Deploy three replicas of a small web server. Its image is built in, so nothing is "
        "pulled.");
    kubectl("create deployment web --image=skiff/demo --port=8080 --replicas=3");
    kubectl("rollout status deployment/web --timeout=60s");
    kubectl("get pods -o wide");
    narrate("Load-balance them behind a Service. Each response names the pod that served it.");
    kubectl("expose deployment web --port=80 --target-port=8080 --type=NodePort");
    probe_service();
    narrate("Delete a pod: the Deployment replaces it.");
    kubectl("delete pod " + first_pod() + " --grace-period=0");
    wait_for_replicas();
    kubectl("get pods");
    narrate("Perform a rolling update, then roll it back.");
    kubectl("set env deployment/web GREETING=hello");
    kubectl("rollout status deployment/web --timeout=60s");
    kubectl("rollout undo deployment/web");
    kubectl("rollout status deployment/web --timeout=60s");
    narrate(
        "Simulate a failure of node-3. Once its Node is deleted, its pods are recreated on other "
        "nodes.");
    if (!failed_) check(power_off(cluster_, "node-3"));
    kubectl("delete node node-3");
    // The pod garbage collector would wait 40 s in case the Node comes back.
    kubectl("delete pods --field-selector spec.nodeName=node-3 --force");
    wait_for_replicas();
    kubectl("get pods -o wide");
    narrate("Delete the Deployment, view its history and restore it.");
    kubectl("delete deployment web");
    skiff("history deployment/web --limit 3");
    skiff("undo deployment/web");
    kubectl("rollout status deployment/web --timeout=60s");
    return failed_ ? 1 : 0;
  }

 private:
  void check(const ResultBase& done) {
    failed_ = !done;
    if (failed_) print_err("skiff tour: {}\n", done.error().message);
  }

  void narrate(const std::string& text) {
    if (failed_) return;
    ::usleep(static_cast<useconds_t>(pace_ms_) * 1000);
    print_out("\n{}\n", text);
  }

  void kubectl(const std::string& arguments) {
    run_step("kubectl " + arguments, "kubectl " + arguments);
  }
  void skiff(const std::string& arguments) { run_step("skiff " + arguments, arguments); }

  void run_step(const std::string& command_line, const std::string& arguments) {
    if (failed_) return;
    print_out("$ {}\n", command_line);
    ::usleep(static_cast<useconds_t>(pace_ms_) * 200);
    failed_ = run_self(arguments) != 0;
  }

  // Runs this executable with the kubeconfig of the tour's cluster.
  int run_self(const std::string& arguments) const {
    std::vector<std::string> all = split_nonempty<std::string>(arguments, " ");
    all.insert(all.begin(), program_);
    ::setenv("KUBECONFIG", cluster_.kubeconfig().c_str(), 1);
    const Result<pid_t> pid = sys::spawn_program(std::move(all));
    return pid ? sys::wait_for_child(*pid) : 1;
  }

  // Where the Service's node port is on this machine.
  std::string service_address() const {
    for (const ForwardedAddress& port : cluster_.forwarded_addresses()) {
      if (port.name == "default/web:80") return port.address;
    }
    return "";
  }

  void probe_service() {
    if (failed_) return;
    constexpr int kTries = 200;
    constexpr useconds_t kPollInterval = 20'000;
    for (int i = 0; i < kTries && service_address().empty(); ++i) ::usleep(kPollInterval);
    const std::string url = "http://" + service_address() + "/";
    print_out("$ curl {}   (six times)\n", url);
    check(cmdutil::run_task([url](Env env) { return sample_responses(env, url); }));
  }

  static Task<Result<void>> sample_responses(Env env, std::string url) {
    constexpr int kSamples = 6;
    constexpr int kTries = 200;
    int responded = 0;
    for (int i = 0; i < kTries && responded < kSamples; ++i) {
      http::Client client(env);  // a new connection each time
      const auto response = co_await client.request({.url = url, .timeout = 5s});
      if (response && response->status == 200) {
        print_out("{}", response->body);
        ++responded;
      } else {
        co_await env.clock->sleep_for(50ms);
      }
    }
    if (responded == kSamples) co_return Result<void>();
    co_return Error{Code::unavailable, "the service does not respond at " + url};
  }

  api::Value pods() {
    api::Value list;
    const std::string directory = cluster_.file("node-1");
    const auto find = [&](Env env) -> Task<Result<void>> {
      SKIFF_CO_TRY(const auto client, co_await cmdutil::make_admin_client(env, directory));
      SKIFF_CO_TRY(list,
                   co_await cmdutil::get_json(client.get(), "/api/v1/namespaces/default/pods"));
      co_return Result<void>();
    };
    if (!failed_) check(cmdutil::run_task(find));
    return list;
  }

  std::string first_pod() {
    const api::Value list = pods();
    return api::corev1::PodList(list).items()[0].name();
  }

  // Waits until three pods are running again and the lost ones are deleted.
  void wait_for_replicas() {
    constexpr int kTries = 600;
    constexpr useconds_t kPollInterval = 100'000;
    for (int i = 0; i < kTries && !failed_; ++i, ::usleep(kPollInterval)) {
      const api::Value list = pods();
      const auto all = api::corev1::PodList(list).items();
      const bool all_ready = std::ranges::all_of(all, [](api::corev1::Pod pod) {
        return !pod.deleting() && pod.status().container_statuses()[0].ready();
      });
      if (all_ready && all.size() == 3) return;
    }
    failed_ = true;
  }

  LocalCluster cluster_;
  std::int64_t pace_ms_;
  std::string program_;
  bool failed_ = false;
};

}  // namespace

Result<int> tour_main(cmdutil::CommandLine& line) {
  std::int64_t pace = ::isatty(STDOUT_FILENO) == 1 ? 1500 : 0;
  line.add("pace", &pace, "MS",
           "pause before each step, in milliseconds (default 1500 on a terminal)",
           cmdutil::Between<std::int64_t>{0, 60'000});
  const bool& keep = line.value("keep", false, "", "keep the cluster after the tour");
  const char* usage =
      "usage: skiff tour      demonstrate Deployments, Services, rollouts, node failure "
      "and undo\n\n"
      "Takes under a minute and needs no network access.\n";
  SKIFF_CHECK(line.parse(usage));
  const auto cluster = LocalCluster::named("tour");
  if (cluster->exists()) {  // the tour would change it and then delete it
    return bad_request(
        "failed to create cluster \"tour\": it already exists; remove it with skiff down tour");
  }
  const int code = Tour(*cluster, pace).run();
  if (keep) {
    print_out(
        "\nThe cluster is still running. Use it with export KUBECONFIG={}, and delete it with "
        "skiff down tour.\n",
        cluster->kubeconfig());
    return code;
  }
  if (cluster->exists()) cmdutil::run_command(down_main, {"skiff down", {"tour", "--yes"}});
  if (code == 0) print_out("Tour complete. Create your own cluster with: skiff up\n");
  return code;
}

}  // namespace skiff::localcluster
