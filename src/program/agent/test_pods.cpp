#include "skiff/program/agent/test_pods.hpp"

#include <sys/auxv.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "skiff/api/codec.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/program/agent/addresses.hpp"
#include "skiff/program/agent/probes.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::agent {
namespace {

constexpr std::size_t kMaxTestPods = 16;
constexpr Duration kTestPodLifetime = 2min;
constexpr Duration kExecAllowance = 20s;  // beyond the timeout of the probes

constexpr const char* kTestVolume = "/volume";

// The image has no libraries.
bool can_run_in_container() {
#ifdef SKIFF_DEMO_EXECUTABLE
  return true;
#else
  return ::getauxval(AT_BASE) == 0;  // the address of the dynamic linker
#endif
}

runtime::ContainerConfig test_container(const runtime::Image& image,
                                        const TestPods::Options& options) {
  runtime::ContainerConfig config;
  config.name = kProbeCommand;
  if (options.uses_cri) {
    runtime::Mount& program = config.mounts.emplace_back();
    program.container_path = "/skiff";
    program.host_path = image.layers.front() + "/skiff";
    program.read_only = true;
    config.security.run_as_user = 0;
  } else {
    config.image = config.image_id = image.id;
    config.rootfs.lower_dirs = image.layers;
  }
  config.command = {"/skiff", kProbeCommand};
  config.working_dir = "/";
  // It runs as root because a rootless node may have no other user.
  config.security.drop_capabilities = {"ALL"};
  config.security.no_new_privileges = true;
  config.security.read_only_root = true;
  config.security.apparmor = options.apparmor;
  return config;
}

Result<runtime::Mount> create_test_volume(const std::string& pod_directory) {
  const std::string path = pod_directory + "/volumes/kubernetes.io~empty-dir/test";
  std::error_code ec;
  std::filesystem::create_directories(path, ec);
  if (ec) return errno_error(ec.value(), "failed to create a volume in " + pod_directory);
  return runtime::Mount{.container_path = kTestVolume, .host_path = path, .relabel = true};
}

int status_of_test_pod_error(const Error& error) {
  const int status = http_status(error.code);
  return status == 400 || status == 404 || status == 405 || status == 429 ? status : 500;
}

// The codes of the runtime's errors would mean something else to the client.
Error test_pod_failure(const Error& cause) { return {Code::internal, cause.message}; }

// The kubelet's probes, the Ingress proxy and pods with hostNetwork reach pods and Services from
// the host, by other routes and firewall chains. So if the pod's results in `list` are good, the
// host tries too.
Task<Result<api::Value>> repeat_from_host(Env env, ProbeRequest request, api::Value list) {
  SKIFF_CO_TRY(auto results, parse_probe_results(list, request.probes.size()));
  const std::vector<Probe> all = std::exchange(request.probes, {});
  std::vector<ProbeResult*> repeated;
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (all[i].kind == Probe::Kind::outside_dns) continue;
    if (results[i].outcome != ProbeResult::Outcome::passed) co_return list;
    if (all[i].kind != Probe::Kind::tcp_echo && all[i].kind != Probe::Kind::api_server) continue;
    request.probes.push_back(all[i]);
    repeated.push_back(&results[i]);
  }
  const std::vector<ProbeResult> from_host = co_await send_probes(env, std::move(request));
  for (std::size_t i = 0; i < repeated.size(); ++i) {
    if (from_host[i].outcome == ProbeResult::Outcome::passed) continue;
    *repeated[i] = {ProbeResult::Outcome::only_from_pods, from_host[i].error};
  }
  co_return api::encode_record(results);
}

}  // namespace

std::string demo_executable(std::string own_path) {
#ifdef SKIFF_DEMO_EXECUTABLE
  own_path = SKIFF_DEMO_EXECUTABLE;
#endif
  return own_path;
}

void OutsideTargets::json_fields(api::JsonFields& f) {
  f("probes", probes);
  f("nameservers", nameservers);
}

void TestPodInfo::json_fields(api::JsonFields& f) {
  f("id", id);
  f("addresses", addresses);
  f("cniError", cni_error);
  f("hasCNIPlugin", has_cni_plugin);
  f("dnsServers", dns_servers);
  f("clusterDomain", cluster_domain);
  f("hostAddresses", host_addresses);
  f("hasServiceProxy", has_service_proxy);
  f("serviceAddresses", service_addresses);
  f("servicePort", service_port);
  f("behindNAT", behind_nat);
  f("ca", ca_pem);
  f("outside", outside);
  // It becomes part of a URL that is requested with the user's credentials.
  if (id.empty() || id.find_first_not_of("0123456789abcdef-") != std::string::npos)
    f.fail("has no valid test pod ID");
  for (const auto* list : {&addresses, &dns_servers, &host_addresses, &service_addresses}) {
    if (list->size() > 2) f.fail("must have at most one address of each IP family in a list");
  }
}

TestPods::TestPods(Env env, runtime::Runtime& runtime, Options options)
    : env_(env), runtime_(runtime), options_(std::move(options)), added_(env.executor) {}

Task<Result<TestPodInfo>> TestPods::create() {
  if (!can_run_in_container()) {
    co_return Error{Code::method_not_allowed, "this build of skiff is not statically linked"};
  }
  Result<runtime::Image> image = co_await options_.image();
  if (!image && image.error().code == Code::not_found) {
    co_return Error{Code::method_not_allowed, image.error().message};
  }
  if (!image) co_return test_pod_failure(image.error());
  if (pods_.size() >= kMaxTestPods) {
    co_return Error{Code::too_many_requests, "too many tests are running; try again later"};
  }
  TestPodInfo info = options_.describe_node();
  info.id = env_.random->uuid();
  info.service_port = static_cast<std::uint16_t>(kEchoPort + 1 + next_service_++);
  // Recorded first, so that it expires even if this task is cancelled.
  pods_[info.id].expires = env_.clock->now() + kTestPodLifetime;
  added_.notify_all();
  const Result<std::string> container_id = co_await start(std::move(*image), &info);
  if (const auto pod = pods_.find(info.id); container_id && pod != pods_.end()) {
    pod->second.container_id = *container_id;
    co_return info;
  }
  (void)co_await remove(info.id);  // remove_expired() retries
  co_return test_pod_failure(container_id ? unavailable("it took too long") : container_id.error());
}

// Returns the container's ID.
Task<Result<std::string>> TestPods::start(runtime::Image image, TestPodInfo* info) {
  if (options_.check_node) {
    SKIFF_CO_CHECK(co_await options_.check_node());
  }
  runtime::ContainerConfig container = test_container(image, options_);
  std::string file;
  if (!options_.pods_dir.empty()) {
    auto make = [path = options_.pods_dir + "/" + info->id] { return create_test_volume(path); };
    SKIFF_CO_TRY(const runtime::Mount volume, co_await env_.blocking->run(std::move(make)));
    container.mounts.push_back(volume);
    file = volume.container_path + "/file";
  }
  if (options_.on_create) co_await options_.on_create(info);
  runtime::SandboxConfig sandbox;
  sandbox.name = sandbox.hostname = test_pod_name(info->id);
  sandbox.name_space = kTestPodNamespace;
  sandbox.uid = info->id;
  sandbox.dns.emplace();
  // The weight of one CPU, so that busy pods do not starve it.
  sandbox.qos_class = "guaranteed";
  sandbox.resources.cpu_shares = 1024;
  SKIFF_CO_TRY(const std::string sandbox_id, co_await runtime_.run_sandbox(std::move(sandbox)));
  SKIFF_CO_CHECK(co_await attach(sandbox_id, info));
  if (options_.on_attached) co_await options_.on_attached(info);
  SKIFF_CO_TRY(const std::string container_id,
               co_await runtime_.create_container(sandbox_id, std::move(container)));
  SKIFF_CO_CHECK(co_await runtime_.start_container(container_id));
  ProbeRequest self;
  self.probes.push_back({Probe::Kind::tcp_echo, netlink::IpAddress::v4(0x7f000001), kEchoPort});
  SKIFF_CO_TRY(const api::Value list, co_await run_probes(container_id, std::move(self), file));
  SKIFF_CO_TRY(const auto results, parse_probe_results(list, 1));
  if (results[0].outcome == ProbeResult::Outcome::passed) co_return container_id;
  co_return unavailable("its container does not respond: " + results[0].error);
}

Task<Result<void>> TestPods::attach(std::string sandbox_id, TestPodInfo* info) {
  if (options_.network == nullptr) co_return Result<void>();
  SKIFF_CO_TRY(const runtime::SandboxStatus status, runtime_.sandbox_status(sandbox_id));
  api::Document<api::corev1::Pod> pod;
  pod.edit()
      .metadata()
      .set_name(status.config.name)
      .set_namespace(kTestPodNamespace)
      .set_uid(info->id);
  network::Sandbox sandbox;
  sandbox.id = sandbox_id;
  sandbox.netns_path = status.netns_path;
  sandbox.pod = api::Object::make(std::move(pod).release());
  const Result<network::PodAddress> address = co_await options_.network->attach(std::move(sandbox));
  if (!address && !options_.uses_cni) co_return address.error();
  if (address) {
    info->addresses = address->all();
  } else {
    info->cni_error = address.error().message;
  }
  co_return Result<void>();
}

Task<Result<api::Value>> TestPods::run_probes(std::string container_id, ProbeRequest request,
                                              std::string file_to_write) {
  std::vector<std::string> command{"/skiff", kProbeCommand, api::record_json(request)};
  if (!file_to_write.empty()) command.push_back(file_to_write);
  SKIFF_CO_TRY(const runtime::ExecResult result,
               co_await runtime_.exec_sync(container_id, std::move(command),
                                           request.timeout + kExecAllowance));
  if (result.exit_code == 0) co_return api::parse_json(result.out);
  co_return unavailable(fmt::format("a command in its container exited with code {}: {}",
                                    result.exit_code, trim(result.err)));
}

Task<Result<void>> TestPods::remove(std::string id) {
  const std::vector<runtime::SandboxStatus> sandboxes = runtime_.list_sandboxes();
  for (const runtime::SandboxStatus& sandbox : sandboxes) {
    if (sandbox.config.uid != id) continue;
    if (options_.network != nullptr) {
      SKIFF_CO_CHECK(co_await options_.network->detach(sandbox.id));
    }
    SKIFF_CO_CHECK(co_await runtime_.remove_sandbox(sandbox.id));
  }
  if (options_.on_removed) {
    co_await options_.on_removed(id);
  }
  auto remove_volume = [path = options_.pods_dir + "/" + id] {
    // On a read-only disk, even the removal of what does not exist fails.
    return cmdutil::path_exists(path) ? sys::remove_tree(path) : Result<void>();
  };
  if (!options_.pods_dir.empty()) {
    SKIFF_CO_CHECK(co_await env_.blocking->run(std::move(remove_volume)));
  }
  pods_.erase(id);
  co_return Result<void>();
}

Task<void> TestPods::remove_expired() {
  for (;;) {
    while (pods_.empty()) co_await added_.wait();
    const auto oldest =
        std::ranges::min_element(pods_, {}, [](const auto& pod) { return pod.second.expires; });
    if (const TimePoint expires = oldest->second.expires; env_.clock->now() < expires) {
      co_await env_.clock->sleep_until(expires);
      continue;
    }
    oldest->second.expires = env_.clock->now() + kTestPodLifetime;  // for the next attempt
    const Result<void> removed = co_await remove(oldest->first);
    if (!removed) log::warn("agent", "failed to remove a test pod", {{"error", removed.error()}});
  }
}

Task<void> TestPods::remove_pods() {
  const std::map<std::string, Pod> pods = pods_;
  for (const auto& pod : pods) {
    const Result<void> removed = co_await remove(pod.first);
    if (!removed) log::warn("agent", "failed to remove a test pod", {{"error", removed.error()}});
  }
}

Task<Result<api::Value>> TestPods::serve(const http::Request* request) {
  const auto path = split_nonempty<std::string>(request->path, "/");
  if (path.size() == 1 && request->method == http::Method::post) {
    SKIFF_CO_TRY(TestPodInfo info, co_await create());
    const std::string source(request->query.get("source"));
    info.behind_nat = !source.empty() && source_address_for(source) != source;
    if (options_.find_outside && request->query.get("outside") == "true")
      info.outside = co_await options_.find_outside();
    co_return api::encode_record(info);
  }
  if (path.size() == 2 && path[1] == "host" && request->method == http::Method::post) {
    SKIFF_CO_TRY(ProbeRequest from_host, ProbeRequest::parse(request->body));
    co_return api::encode_record(co_await send_probes(env_, std::move(from_host)));
  }
  const auto pod = path.size() == 2 ? pods_.find(path[1]) : pods_.end();
  if (pod == pods_.end()) co_return Error{Code::not_found, "no such test pod"};
  if (request->method == http::Method::delete_) {
    const Result<void> removed = co_await remove(path[1]);
    if (!removed) co_return test_pod_failure(removed.error());
    co_return api::Value::object();
  }
  if (request->method != http::Method::post) co_return bad_request("expected POST or DELETE");
  SKIFF_CO_TRY(ProbeRequest probes, ProbeRequest::parse(request->body));
  // This bounds the number of processes.
  const std::string container_id = std::exchange(pod->second.container_id, "");
  if (container_id.empty()) co_return bad_request("a test pod runs only one request");
  pod->second.expires = env_.clock->now() + kTestPodLifetime;
  const Result<api::Value> results = co_await run_probes(container_id, probes);
  if (!results) co_return test_pod_failure(results.error());
  co_return co_await repeat_from_host(env_, std::move(probes), *results);
}

Task<void> TestPods::handle(http::Request request, http::Exchange& exchange) {
  const Result<api::Value> result = co_await serve(&request);
  exchange.respond(result ? http::Response::json(200, api::to_json(*result))
                          : http::Response::text(status_of_test_pod_error(result.error()),
                                                 result.error().message));
}

}  // namespace skiff::agent
