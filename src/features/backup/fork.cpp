// `skiff fork`: runs a temporary control plane on a copy of a cluster's state.
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <map>

#include "commands.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/api/controller/controller.hpp"
#include "skiff/api/editors/apiregistration.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/program/server/server.hpp"
#include "snapshot.hpp"
#include "state_export.hpp"

namespace skiff::backup {
namespace {

namespace fs = std::filesystem;
using api::Value;
using api::corev1::Pod;

// Returns a merge patch with the status that a kubelet would report for `pod` once it is running.
api::Document<Pod> running_patch(Pod pod, const std::string& now) {
  api::Document<Pod> patch;
  const auto status = patch.edit().status().set_phase("Running").set_start_time(now);
  for (const char* type : {"PodScheduled", "Initialized", "ContainersReady", "Ready"}) {
    status.conditions().add().set_type(type).set_status("True").set_last_transition_time(now);
  }
  for (const auto c : pod.spec().containers()) {
    const auto container = status.container_statuses().add();
    container.set_name(c.name()).set_image(c.image()).set_image_id("");
    container.set_ready(true).set_started(true).set_restart_count(0);
    container.state().running().set_started_at(now);
  }
  for (const auto c : pod.spec().init_containers()) {
    const auto container = status.init_container_statuses().add();
    container.set_name(c.name()).set_image(c.image()).set_image_id("");
    container.set_ready(true).set_started(api::is_sidecar(c)).set_restart_count(0);
    if (api::is_sidecar(c)) {
      container.state().running().set_started_at(now);
    } else {
      container.state().terminated().set_exit_code(0).set_reason("Completed");
    }
  }
  return patch;
}

bool has_failed_to_start(api::corev1::ContainerStatus container) {
  return container.restart_count() > 0 || container.state().terminated().exit_code() != 0 ||
         !container.state().waiting().message().empty();
}

// Marks bound pods Running and Ready, and removes terminating pods immediately. No other node
// behavior is simulated.
class ForkKubelets final : public controllers::LoopController {
 public:
  explicit ForkKubelets(controllers::Context context) : LoopController(context, "fork-pods") {}

  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override {
    const api::Ptr<Pod> pod = pods_.get(key);
    if (pod->spec().node_name().empty()) co_return client::Outcome();
    const client::Ref ref = client::resources::kPods.at(key);
    const std::string phase = pod->status().phase();
    // What fails in the original keeps its status, like a pod that crashes after its start.
    const bool fails =
        std::ranges::any_of(pod->status().init_container_statuses(), has_failed_to_start) ||
        std::ranges::any_of(pod->status().container_statuses(), has_failed_to_start);
    if (pod->deleting()) {
      const auto removed =
          co_await context_.client->remove(ref, {.grace_period_seconds = 0, .uid = pod->uid()});
      SKIFF_CO_CHECK(ignore_error(Code::not_found, removed));
    } else if (!fails && (phase.empty() || phase == "Pending")) {
      api::Value patch = running_patch(*pod, format_time(now())).release();
      SKIFF_CO_CHECK(co_await context_.client->patch(ref.sub("status"), api::PatchType::merge,
                                                     std::move(patch)));
    }
    co_return client::Outcome();
  }

 private:
  client::CachedResource<Pod> pods_ = reconciles<Pod>();
};

constexpr const char* kForkUsage =
    "usage: skiff fork      run a temporary copy of the cluster on another port\n\n"
    "Controllers and the scheduler run on the copy. No containers are started: scheduled pods are\n"
    "reported as running. The copy calls no webhooks, nodes or pods. Ctrl-C stops and discards "
    "it.\n"
    "For a copy of a local cluster with running pods, use skiff clone.\n";
// A line holds one object, and those are bounded.
constexpr std::size_t kMaxLineLength = 16U << 20U;

struct ForkArguments {
  cmdutil::ClusterSelector cluster;
  std::uint16_t https_port = 7443;
  std::int64_t revision = 0;
  std::string log_level = "warn";
};

// The response of /skiff/v1/state.
struct State : ClusterState {
  std::string service_cidr;
  bool complete = false;
};

bool is_volatile(std::string_view key) {
  return key.starts_with("/core/events/") || key.starts_with("/coordination.k8s.io/leases/");
}

Result<void> parse_state_line(const std::string& line, State* state) {
  SKIFF_TRY(const Value doc, api::parse_stored_json(line));
  if (state->revision == 0) {
    SKIFF_TRY(const StateHeader header, api::decode_record<StateHeader>(doc));
    state->revision = header.revision;
    state->service_cidr = header.service_cidr;
    return {};
  }
  const std::size_t at = line.find(StateKey::kValue);
  if (at == std::string::npos) {
    SKIFF_TRY(const StateTrailer counts, api::decode_record<StateTrailer>(doc));
    state->complete = counts.keys == state->records.size();
    if (counts.corrupt > 0) {
      print_err(
          "skiff fork: warning: corrupt records left out of the copy: {}; the server's log lists "
          "their keys\n",
          counts.corrupt);
    }
    return {};
  }
  SKIFF_TRY(const StateKey head, api::decode_record<StateKey>(doc));
  auto item = std::make_shared<store::Item>();
  item->key = head.key;
  item->created = head.created;
  item->modified = head.modified;
  for (std::size_t i = 0; i + 1 < head.attributes.size(); i += 2) {
    item->attributes.emplace_back(head.attributes[i], head.attributes[i + 1]);
  }
  item->value = line.substr(at + StateKey::kValue.size());
  item->value.pop_back();  // the line's closing brace
  store::Record record;
  record.is_volatile = is_volatile(item->key);
  record.item = std::move(item);
  state->records.push_back(std::move(record));
  return {};
}

Task<Result<void>> read_state(Env env, ForkArguments arguments, State* state) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, arguments.cluster));
  http::ClientRequest request{.url = "/skiff/v1/state"};
  if (arguments.revision > 0) request.url += fmt::format("?revision={}", arguments.revision);
  SKIFF_CO_TRY(const auto stream, co_await cmdutil::open_stream(client.get(), std::move(request)));
  std::string rest;
  for (;;) {
    SKIFF_CO_TRY(const std::string chunk, co_await stream->read());
    if (chunk.empty()) break;
    rest += chunk;
    std::size_t from = 0;
    for (std::size_t end = rest.find('\n'); end != std::string::npos; end = rest.find('\n', from)) {
      SKIFF_CO_CHECK(parse_state_line(rest.substr(from, end - from), state));
      from = end + 1;
    }
    rest.erase(0, from);
    if (rest.size() > kMaxLineLength) {
      co_return Error{Code::too_large,
                      "failed to download cluster state: invalid response from the server"};
    }
  }
  if (state->complete) co_return Result<void>();
  co_return unavailable("failed to download cluster state: incomplete response; try again");
}

// Warns about what the copy does not call, and marks aggregated
// APIServices unavailable.
void apply_isolation(ClusterState& state, WallTime now) {
  std::map<std::string, std::vector<std::string>> names;  // by consequence
  const auto add_webhooks = [&](const auto& configuration) {
    for (const auto webhook : configuration->webhooks()) {
      names["skips these admission webhooks"].push_back(webhook.name());
    }
  };
  edit_objects<api::admissionregistrationv1::MutatingWebhookConfiguration>(state, add_webhooks);
  edit_objects<api::admissionregistrationv1::ValidatingWebhookConfiguration>(state, add_webhooks);
  edit_objects<api::apiextensionsv1::CustomResourceDefinition>(state, [&](const auto& crd) {
    if (crd->spec().conversion().strategy() !=
        api::apiextensionsv1::ConversionStrategyType::kWebhook)
      return;
    names["cannot convert these custom resources between versions"].push_back(crd->name());
  });
  edit_objects<api::apiregistrationv1::APIService>(state, [&](auto& service) {
    if (!service->spec().has_service()) return;
    names["does not serve these aggregated APIs"].push_back(service->name());
    api::set_condition(service.edit().status(),
                       {"Available", "False", "Fork", "a fork does not call other servers"}, now);
  });
  for (const auto& [consequence, list] : names) {
    print_err("skiff fork: warning: the copy {}: {}\n", consequence, join(list, ", "));
  }
}

Task<Result<void>> build_fork_database(Env env, membership::EncryptionOptions options,
                                       State* state) {
  remove_published_keys(*state);
  remove_tokens(*state);
  apply_isolation(*state, env.clock->wall());
  SKIFF_CO_TRY(const auto encryption, membership::Encryption::open(env, options));
  store::SqliteOptions sqlite;
  sqlite.path = options.data_dir + "/state.db";
  sqlite.durability = store::Durability::relaxed;
  sqlite.encryptor = encryption->encryptor();
  co_return co_await build_database(env, sqlite, std::move(state->records), state->revision);
}

// They are blocked from the creation of the directory until the server handles them.
void mask_stop_signals(int how) {
  sigset_t signals;
  ::sigemptyset(&signals);
  for (const int number : {SIGINT, SIGTERM}) ::sigaddset(&signals, number);
  ::pthread_sigmask(how, &signals, nullptr);
}

// Keeps the copy away from the original's machines, and reports pods in place of their kubelets.
class ForkFeature final : public Feature {
 public:
  explicit ForkFeature(std::int64_t revision) : revision_(revision) {}

  void narrow_scope(ServerScope& scope) const override {
    scope.node = false;
    scope.addons = false;  // the copy has neither the flags nor the files of the original
    scope.reaches_cluster = false;
  }

  Result<void> add_controllers(const daemon::NodeOptions&, Controllers& out) const override {
    out.push_back({.name = "fork-kubelets",
                   .account = "fork-kubelets",
                   .make = [](controllers::Context c) { return std::make_unique<ForkKubelets>(c); },
                   .privileged = true});
    return {};
  }

  void on_ready(const daemon::NodeOptions& options) const override {
    mask_stop_signals(SIG_UNBLOCK);
    print_out(
        "running a copy of revision {}; press Ctrl-C to stop\n"
        "  kubectl --kubeconfig {} get all -A\n",
        revision_, options.kubeconfig());
  }

 private:
  std::int64_t revision_;
};

Result<int> run_fork(const ForkArguments& arguments, State& state, const std::string& directory) {
  // A fork runs no node lifecycle controller, which would remove the taint from new nodes.
  const std::vector<std::string> flags{"--data-dir=" + directory,
                                       "--bind-address=127.0.0.1",
                                       fmt::format("--https-port={}", arguments.https_port),
                                       "--durability=relaxed",
                                       "--log-level=" + arguments.log_level,
                                       "--node-ip=127.0.0.1",
                                       "--disable=kubelet,network,proxy",
                                       "--disable-admission-plugins=TaintNodesByCondition"};
  SKIFF_TRY(auto options, server::parse_server_options(flags));
  options.node.features.push_back(std::make_shared<ForkFeature>(state.revision));
  SKIFF_TRY(options.node.cluster.service_cidr, netlink::Ranges::parse(state.service_cidr));
  SKIFF_CHECK(cmdutil::run_task(
      [&](Env env) { return build_fork_database(env, options.membership.encryption, &state); }));
  return server::run_server(std::move(options));
}

}  // namespace

Result<int> fork_main(cmdutil::CommandLine& line) {
  ForkArguments arguments;
  arguments.cluster.add_flags(line);
  line.add("https-port", &arguments.https_port, "PORT", "API server port of the copy (default {})",
           cmdutil::kPortNumber);
  line.add("revision", &arguments.revision, "N", "revision to copy (default: the latest)",
           cmdutil::AtLeast<std::int64_t>{0});
  line.add("log-level", &arguments.log_level, "LEVEL", "log level of the copy (default {})",
           cmdutil::checked_text(log::parse_level));
  SKIFF_CHECK(line.parse(kForkUsage));
  State state;
  SKIFF_CHECK(cmdutil::run_task([&](Env env) { return read_state(env, arguments, &state); }));
  mask_stop_signals(SIG_BLOCK);
  std::string directory = (fs::temp_directory_path() / "skiff-fork-XXXXXX").string();
  if (::mkdtemp(directory.data()) == nullptr) {
    return errno_error(errno, "failed to create a temporary directory");
  }
  Result<int> code = run_fork(arguments, state, directory);
  std::error_code ec;
  fs::remove_all(directory, ec);
  return code;
}

}  // namespace skiff::backup
