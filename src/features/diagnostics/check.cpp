// `skiff check`: host preflight checks.
#include <fmt/format.h>
#include <sched.h>
#include <unistd.h>

#include <filesystem>

#include "commands.hpp"
#include "disk_writes.hpp"
#include "skiff/api/record.hpp"
#include "skiff/features/localcluster/delegation.hpp"
#include "skiff/features/localcluster/file_systems.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/check.hpp"
#include "skiff/node/network/masquerading.hpp"
#include "skiff/node/network/network.hpp"
#include "skiff/node/proxy/proxy.hpp"
#include "skiff/program/agent/node_runtime.hpp"
#include "skiff/program/cmdutil/cluster_selector.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "test_container.hpp"

namespace skiff::diagnostics {
namespace {

sys::Finding finding(const char* what, const Result<void>& result, const char* impact) {
  return {what, result.has_value(), result ? "works" : result.error().message, impact};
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

Requirement describe_file_system(const sys::FileSystemSupport& found, std::string_view remedy) {
  const auto row = [&](Requirement::Outcome result, const std::string& cause, const char* impact) {
    return Requirement{"file system", result, found.describe(cause),
                       fmt::format("{}; {}", impact, remedy)};
  };
  if (found.unusable) return row(Requirement::fail, *found.unusable, "pods cannot run");
  if (found.incomplete) return row(Requirement::fail, *found.incomplete, "some images fail");
  if (found.no_overlay) {
    return row(Requirement::note, *found.no_overlay,
               "containers get a full copy of their image, which is slower and uses more disk");
  }
  return {"file system", Requirement::pass, found.describe("overlayfs mounts the images")};
}

// Where pods would be stored: for root without a selected cluster, in both places.
struct PodStorage {
  std::optional<std::string> data_dir;  // of a server or agent
  std::optional<localcluster::LocalCluster> cluster;
};

std::vector<Requirement> check_file_systems(const PodStorage& storage) {
  std::vector<Requirement> checks;
  if (const auto& path = storage.data_dir; path && agent::last_runtime_socket(*path).empty()) {
    for (const auto& found : sys::probe_file_systems(*path + "/containers", *path + "/images"))
      checks.push_back(describe_file_system(found, "use a --data-dir on another file system"));
  }
  if (storage.cluster) {
    for (const auto& found : localcluster::probe_file_systems(*storage.cluster))
      checks.push_back(describe_file_system(found, localcluster::kOtherFileSystemAdvice));
  }
  return checks;
}

// `rootless` is the scope that a rootless cluster would get, or null for a node that runs as root.
std::vector<Requirement> check_requirements(const std::string& data_dir, const PodStorage& storage,
                                            const localcluster::DelegatedScope* rootless) {
  std::vector<sys::Finding> findings = sys::check_host();
  findings.push_back(
      finding("pod network", network::check(), "only pods with hostNetwork will run"));
  const Result<void> rules = proxy::check();
  const std::string impact = rules ? "" : network::limits_without_service_rules();
  findings.push_back(finding("services", rules, impact.c_str()));
  std::vector<Requirement> checks;
  for (const sys::Finding& f : findings) {
    Requirement one = describe_finding(f);
    if (rootless && f.what == "cgroups") {
      const std::string limits = localcluster::unenforced_limits(*rootless);
      one = describe_finding(
          {f.what, true, limits.empty() ? "version 2, delegated by systemd" : limits, ""});
      if (!limits.empty()) one.result = Requirement::note;
    }
    if (rootless && f.what == "capabilities" && f.ok) {
      one.detail = "granted within the cluster's user namespace";
    }
    checks.push_back(std::move(one));
  }
  std::ranges::move(check_file_systems(storage), std::back_inserter(checks));
  const std::string cri_socket = rootless ? "" : agent::last_runtime_socket(data_dir);
  checks.push_back(cri_socket.empty() ? check_container() : check_cri_runtime(cri_socket));
  return checks;
}

Requirement check_subordinate_ids(const localcluster::IdMappings& mappings) {
  const bool ok = mappings.count > 0;
  return describe_finding(
      {"subordinate IDs", ok,
       ok ? fmt::format("{} user and group IDs", mappings.count)
          : localcluster::subordinate_ids_remedy(),
       "images that switch users, such as nginx and postgres, fail with \"Invalid argument\""});
}

// Runs the checks in namespaces like those of a local cluster's nodes.
int check_for_local_clusters(const std::string& data_dir, const PodStorage& storage,
                             const api::Value& document) {
  const localcluster::IdMappings id_mappings = localcluster::find_id_mappings();
  if (document.is_null()) {
    print_out("Requirements for {}local clusters (skiff up):\n",
              id_mappings.rootless ? "rootless " : "");
  }
  const localcluster::DelegatedScope scope =
      localcluster::find_delegated_scope();  // not possible inside the user namespace
  std::optional<Requirement> ids;            // nor is this
  if (id_mappings.rootless) ids = check_subordinate_ids(id_mappings);
  std::string reason = localcluster::userns_blocker();
  if (reason.empty()) {
    const auto code =
        localcluster::run_as_namespace_root(id_mappings, CLONE_NEWNS | CLONE_NEWNET, [&] {
          auto checks =
              check_requirements(data_dir, storage, id_mappings.rootless ? &scope : nullptr);
          if (ids) checks.push_back(*ids);
          return report_requirements(checks, document);
        });
    if (code) return *code;
    reason = code.error().message;
  }
  const sys::Finding blocked{"namespaces", false, reason, "local clusters cannot start"};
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
  if (security && target.managed) SKIFF_CHECK(target.managed->require_running());
  if (target.managed) SKIFF_CHECK(target.managed->become_owner());
  if (security) return check_security(target.data_dir, output.json());
  // Without root, pods can run only in a local cluster.
  const bool local = target.managed || (::geteuid() != 0 && selector.data_dir.empty());
  const bool may_be_running = !target.managed || target.managed->require_running();
  api::Value document = output.json() ? api::Value::object() : api::Value();
  if (output.json() && may_be_running) {
    if (const auto writes = fetch_write_summary(target.data_dir))
      document.set("writes", describe_writes(*writes));
  }
  PodStorage storage;
  if (!local) storage.data_dir = target.data_dir;
  if (target.managed) {
    storage.cluster =
        localcluster::LocalCluster::at(std::filesystem::path(target.data_dir).parent_path());
  } else if (selector.data_dir.empty()) {
    storage.cluster =
        localcluster::LocalCluster::at(localcluster::clusters_directory() + "/default");
  }
  const int code =
      local ? check_for_local_clusters(target.data_dir, storage, document)
            : report_requirements(check_requirements(target.data_dir, storage, nullptr), document);
  if (may_be_running && !output.json()) print_writes(target.data_dir);
  return code;
}

}  // namespace skiff::diagnostics
