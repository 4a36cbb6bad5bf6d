// `skiff check`: host preflight checks.
#include <fmt/format.h>
#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

#include <filesystem>

#include "commands.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/api/record.hpp"
#include "skiff/features/localcluster/delegation.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/linux/check.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/node/network/network.hpp"
#include "skiff/node/proxy/proxy.hpp"
#include "skiff/program/agent/node_runtime.hpp"
#include "skiff/program/agent/test_pods.hpp"
#include "skiff/program/cmdutil/cluster_selector.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/daemon/data_ownership.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::diagnostics {
namespace {

// Hidden by a private tmpfs, because the runtime may mount cgroup hierarchies below it.
constexpr const char* kScratchMount = "/run";

Task<Result<runtime::Image>> copy_own_program(std::string directory) {
  std::error_code ec;
  std::filesystem::create_directories(directory, ec);
  std::filesystem::copy_file(agent::demo_executable("/proc/self/exe"), directory + "/skiff", ec);
  if (ec) co_return unavailable("failed to copy the skiff binary: " + ec.message());
  runtime::Image image;
  image.id = "skiff";
  image.layers.push_back(directory);
  co_return image;
}

Task<Result<void>> run_in_new_runtime(Env env, std::string directory) {
  runtime::RuntimeOptions runtime_options;
  runtime_options.state_dir = directory + "/state";
  runtime_options.data_dir = directory + "/data";
  SKIFF_CO_TRY(const auto runtime, runtime::make_runtime(env, std::move(runtime_options)));
  agent::TestPods::Options options;
  options.image = [directory] { return copy_own_program(directory + "/image"); };
  options.apparmor = "unconfined";  // the default profile is shared with a running node
  agent::TestPods pods(env, *runtime, std::move(options));
  Result<void> outcome = co_await runtime->recover();
  if (outcome) {
    const Result<agent::TestPodInfo> pod = co_await pods.create();
    if (!pod) outcome = pod.error();
  }
  co_await pods.remove_pods();
  co_await runtime->close();
  co_return outcome;
}

Task<Result<void>> run_and_undo(Env env) {
  // The name of the cgroup is derived from this path.
  const std::string directory = kScratchMount + ("/skiff-check-" + env.random->name_suffix(8));
  std::error_code ec;
  std::filesystem::create_directory(directory, ec);
  const sys::HostRecord changes(directory + "/host-changes");
  SKIFF_CO_CHECK(changes.create());
  sys::record_host_changes_in(changes, changes);
  const Result<void> outcome = co_await run_in_new_runtime(env, directory);
  std::vector<std::string> report;
  const Result<void> undone = changes.undo(report);
  co_return outcome ? undone : outcome;
}

// Runs this program in a container of the built-in runtime, and removes every trace of it. Fails
// with method_not_allowed if this build cannot run in one. Blocks. The process must have no other
// thread, and stays in a mount namespace of its own.
Result<void> run_test_container() {
  if (::unshare(CLONE_NEWNS) != 0 ||
      ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0) {
    return errno_error(errno, "failed to create a mount namespace");
  }
  // Hidden mounts stay in the mount table, where the runtime would find those of a running node.
  SKIFF_CHECK(daemon::unmount_below(kScratchMount + std::string("/skiff/cgroup")));
  if (::mount("tmpfs", kScratchMount, "tmpfs", 0, "mode=0755") != 0) {
    return errno_error(errno, "failed to mount a tmpfs");
  }
  const ScopeExit unmount([] { ::umount2(kScratchMount, MNT_DETACH); });
  log::set_level(log::Level::error);  // other checks report what the runtime would warn about
  SKIFF_CHECK(cmdutil::run_task(run_and_undo));
  return {};
}

sys::Finding finding(const char* what, const Result<void>& result, const char* impact) {
  return {what, result.has_value(), result ? "works" : result.error().message, impact};
}

std::string format_bytes(std::uint64_t bytes) {
  const auto n = static_cast<double>(bytes);
  if (n < 1e6) return fmt::format("{:.1f} kB", n / 1e3);
  return n < 1e9 ? fmt::format("{:.1f} MB", n / 1e6) : fmt::format("{:.1f} GB", n / 1e9);
}

// Empty if this data directory's server is not running.
std::optional<store::WriteSummary> fetch_write_summary(const std::string& data_dir) {
  std::optional<store::WriteSummary> out;
  (void)cmdutil::run_task([&](Env env) -> Task<Result<void>> {
    SKIFF_CO_TRY(const auto client, co_await cmdutil::make_admin_client(env, data_dir));
    SKIFF_CO_TRY(const auto metrics, co_await client->request({.url = "/metrics", .timeout = 5s}));
    if (metrics.status == 200) out = store::summarize_writes(metrics.body, env.clock->wall());
    co_return Result<void>();
  });
  return out;
}

// Startup writes a burst of data, so an early daily estimate would be misleading.
bool has_daily_estimate(const store::WriteSummary& writes) {
  constexpr std::uint64_t kHoursPerDay = 24;
  return writes.per_day > 0 && writes.per_day <= kHoursPerDay * writes.bytes;
}

api::Value describe_writes(const store::WriteSummary& writes) {
  api::Value out = api::Value::object({{"bytes", static_cast<std::int64_t>(writes.bytes)}});
  if (has_daily_estimate(writes)) out.set("bytesPerDay", static_cast<std::int64_t>(writes.per_day));
  api::Value& records = out.set("records", api::Value::object());
  for (const auto& [what, bytes] : writes.records)
    records.set(what, static_cast<std::int64_t>(bytes));
  return out;
}

void print_writes(const std::string& data_dir) {
  const auto summary = fetch_write_summary(data_dir);
  if (!summary) {
    print_out("\nNo server is running on {}, so disk write statistics are unavailable.\n",
              data_dir);
    return;
  }
  constexpr std::size_t kMaxRows = 8;
  const store::WriteSummary& writes = *summary;
  print_out("\nThe server has written {} to its database since it started",
            format_bytes(writes.bytes));
  if (has_daily_estimate(writes)) {
    print_out("; at this rate {} a day.\n", format_bytes(writes.per_day));
  } else {
    print_out(". A daily estimate is available after one hour.\n");
  }
  std::uint64_t rest = 0;
  for (std::size_t i = 0; i < writes.records.size(); ++i) {
    const auto& [what, bytes] = writes.records[i];
    if (i < kMaxRows) print_out("  {:<40} {}\n", what, format_bytes(bytes));
    if (i >= kMaxRows) rest += bytes;
  }
  if (rest > 0) print_out("  {:<40} {}\n", "other", format_bytes(rest));
}

struct Requirement {
  enum Outcome : std::uint8_t { pass, fail, note };
  std::string name;
  Outcome result = pass;
  std::string detail, advice;

  void json_fields(api::JsonFields& f) {
    constexpr std::string_view kResults[] = {"pass", "fail", "note"};
    f("name", name);
    f("result", api::Named{result, kResults});
    f("detail", detail);
    f.omit_empty("advice", advice);
  }
};

// Prints `checks` as text or, if `document` is not null, as a part of it. Returns the exit code.
int report_requirements(const std::vector<Requirement>& checks, api::Value document) {
  const auto missing = std::ranges::count(checks, Requirement::fail, &Requirement::result);
  if (!document.is_null()) {
    document.set("ok", missing == 0);
    document.set("checks", api::encode_record(checks));
    cmdutil::print_json(document);
    return missing == 0 ? 0 : 1;
  }
  for (const Requirement& c : checks) {
    constexpr const char* kLabels[] = {"ok", "MISS", "note"};
    print_out("{:<5} {}: {}\n", kLabels[c.result], c.name, c.detail);
    if (!c.advice.empty()) print_out("      {}\n", c.advice);
  }
  if (missing == 0) {
    print_out("\nThis machine meets all requirements.\n");
  } else {
    print_out("\n{} of {} requirements are not met; the impact of each is shown above.\n", missing,
              checks.size());
  }
  return missing == 0 ? 0 : 1;
}

Requirement describe_finding(const sys::Finding& f) {
  return {f.what, f.ok ? Requirement::pass : Requirement::fail, f.detail, f.ok ? "" : f.advice};
}

Requirement check_container() {
  const Result<void> ran = run_test_container();
  Requirement out = describe_finding({"container", ran.has_value(),
                                      ran ? "started, and ran a command" : ran.error().message,
                                      "pods cannot run; another failed check may name the cause"});
  if (!ran && ran.error().code == Code::method_not_allowed) {
    out.result = Requirement::note;
    out.advice = "no container was started";
  }
  return out;
}

Requirement check_cri_runtime(const std::string& socket) {
  Result<std::string> version = std::string();
  run_standalone([&](Env env) -> Task<void> {
    version = co_await runtime::check_remote_runtime(env, socket);
  });
  return describe_finding({"CRI runtime", version.has_value(),
                           version ? *version + " is ready; skiff status starts a container in it"
                                   : version.error().message,
                           "pods cannot start; see the log of that runtime"});
}

// `rootless` is the scope that a rootless cluster would get, or null for a node that runs as root.
std::vector<Requirement> check_requirements(const std::string& data_dir,
                                            const localcluster::DelegatedScope* rootless) {
  std::vector<sys::Finding> findings = sys::check_host();
  findings.push_back(
      finding("pod network", network::check(), "only pods with hostNetwork will run"));
  findings.push_back(
      finding("services", proxy::check(),
              "the userspace proxy is used: client IPs are not preserved, pod egress is not "
              "masqueraded, and pods selected by a NetworkPolicy cannot run on this node"));
  std::vector<Requirement> checks;
  for (const sys::Finding& f : findings) {
    Requirement one = describe_finding(f);
    if (rootless && f.what == "cgroups") {
      const std::string limits = localcluster::unenforced_limits(*rootless);
      one = describe_finding(
          {f.what, true, limits.empty() ? "version 2, delegated by systemd" : limits, ""});
      if (!limits.empty()) one.result = Requirement::note;
    }
    checks.push_back(std::move(one));
  }
  const std::string cri_socket = rootless ? "" : agent::last_runtime_socket(data_dir);
  checks.push_back(cri_socket.empty() ? check_container() : check_cri_runtime(cri_socket));
  return checks;
}

// Runs the checks in namespaces like those of a local cluster's nodes.
int check_for_local_clusters(const std::string& data_dir, const api::Value& document) {
  const localcluster::IdMappings id_mappings = localcluster::find_id_mappings();
  if (document.is_null()) {
    print_out("Requirements for {}local clusters (skiff up):\n",
              id_mappings.rootless ? "rootless " : "");
  }
  const localcluster::DelegatedScope scope =
      localcluster::find_delegated_scope();  // not possible inside the user namespace
  const auto code =
      localcluster::run_as_namespace_root(id_mappings, CLONE_NEWNS | CLONE_NEWNET, [&] {
        return report_requirements(
            check_requirements(data_dir, id_mappings.rootless ? &scope : nullptr), document);
      });
  if (code) return *code;
  const std::string reason = cmdutil::userns_blocker();
  const sys::Finding blocked{"namespaces", false, reason.empty() ? code.error().message : reason,
                             "local clusters cannot start"};
  return report_requirements({describe_finding(blocked)}, document);
}

}  // namespace

Result<int> check_main(cmdutil::CommandLine& line) {
  if (line.take_subcommand("network")) return check_network_main(line);
  cmdutil::ClusterSelector selector;
  selector.add_flags(line);
  cmdutil::OutputFlag output;
  output.add_to(line);
  const char* usage =
      "usage: skiff check              check host requirements and report the server's disk "
      "writes\n"
      "       skiff check network      diagnose connectivity in a cluster\n"
      "       skiff check security     check the server against the CIS Kubernetes "
      "Benchmark\n";
  SKIFF_TRY(const auto rest, line.parse(usage, {0, 1}));
  const bool security = !rest.empty();
  if (security && rest[0] != "security") return line.usage_error();
  SKIFF_TRY(const cmdutil::ClusterTarget target, selector.select_data_dir());
  if (security && target.local) SKIFF_CHECK(target.local->require_running());
  if (target.local) SKIFF_CHECK(target.local->become_owner());
  if (security) return check_security(target.data_dir, output.json());
  // Without root, pods can run only in a local cluster.
  const bool local = target.local || (::geteuid() != 0 && selector.data_dir.empty());
  const bool may_be_running = !target.local || target.local->require_running();
  api::Value document = output.json() ? api::Value::object() : api::Value();
  if (output.json() && may_be_running) {
    if (const auto writes = fetch_write_summary(target.data_dir))
      document.set("writes", describe_writes(*writes));
  }
  const int code =
      local ? check_for_local_clusters(target.data_dir, document)
            : report_requirements(check_requirements(target.data_dir, nullptr), document);
  if (may_be_running && !output.json()) print_writes(target.data_dir);
  return code;
}

}  // namespace skiff::diagnostics
