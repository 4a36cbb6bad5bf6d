// Pod networking through Container Network Interface (CNI) plugins.
#include "skiff/node/network/cni.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include "busy.hpp"
#include "cni_documents.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/directory_watcher.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::network {
namespace {

using api::Value;

constexpr std::size_t kMaxConcurrent = 4;  // concurrent plugin processes
constexpr Duration kConfigPollPeriod = 250ms, kCniRetryDelay = 5s;

Result<cni::Config> load_config(const CniOptions& options) {
  const std::string& directory = options.config_dir;
  Error unusable{Code::unavailable,
                 "no CNI configuration in " + directory + ": install a network plugin"};
  for (const std::string& name : files::list_or_empty(directory)) {
    if (!name.ends_with(".conflist") && !name.ends_with(".conf") && !name.ends_with(".json"))
      continue;
    const std::string path = directory + "/" + name;
    const auto text = files::read(path);
    Result<cni::Config> config = text ? cni::parse_config(*text) : text.error();
    if (config && options.extends_builtin && !cni::uses_builtin_plugin(*config)) {
      log::warn(
          "network",
          "ignoring the CNI configuration of another pod network; to use it, set --pod-network cni",
          {{"file", path}});
      continue;
    }
    if (config) return config;
    unusable.message =
        "the CNI configuration " + path + " cannot be used: " + config.error().message;
  }
  return unusable;
}

// What is needed to detach a sandbox.
struct AttachmentRecord {
  std::string netns, arguments;
  Value capabilities;
  cni::Config config;
  std::optional<Value> result;  // once all plugins have succeeded

  void json_fields(api::JsonFields& f) {
    f("netns", netns);
    f("arguments", arguments);
    f("capabilities", capabilities);
    f("config", config);
    f("result", result);
  }
};

// The plugin chain of one sandbox. Blocks.
class PluginChain {
 public:
  PluginChain(const CniOptions& options, std::string id)
      : options_(options), id_(std::move(id)), file_(options.state_dir + "/" + id_) {}

  Result<PodAddress> add(const AttachmentRecord& request_record) {
    SKIFF_CHECK(load());
    if (record_ && record_->result) return cni::address_of(*record_->result, options_.v6_first);
    SKIFF_CHECK(remove());  // after an interrupted attempt: ADD must not follow ADD
    SKIFF_TRY(const cni::Config config, load_config(options_));
    for (const cni::Plugin& plugin : config.plugins) SKIFF_CHECK(program_of(plugin));
    SKIFF_CHECK(loopback_up(request_record.netns));
    record_ = request_record;
    record_->config = config;
    SKIFF_CHECK(save());
    Value result;
    for (const cni::Plugin& plugin : config.plugins) {
      SKIFF_TRY(const std::string response, call("ADD", plugin, result));
      auto parsed = api::parse_json(response);
      if (!parsed) return annotate(parsed.error(), "invalid result from " + plugin.type);
      result = std::move(*parsed);
    }
    SKIFF_TRY(PodAddress address, cni::address_of(result, options_.v6_first));
    record_->result = std::move(result);
    SKIFF_CHECK(save());
    return address;
  }

  Result<void> remove() {
    SKIFF_CHECK(load());
    if (!record_) return {};
    if (!sys::is_namespace(record_->netns)) record_->netns.clear();
    const bool takes_prev_result = record_->config.cni_version >= "0.4.0";
    const Value previous = takes_prev_result ? record_->result.value_or(Value()) : Value();
    const auto& plugins = record_->config.plugins;
    // A failing plugin must not keep the remaining ones from releasing the address.
    Result<void> outcome;
    for (auto plugin = plugins.rbegin(); plugin != plugins.rend(); ++plugin) {
      const auto done = call("DEL", *plugin, previous);
      // Otherwise an uninstalled plugin would block pod termination forever.
      if (!done && done.error().code != Code::not_found) outcome = done.error();
    }
    if (outcome && ::unlink(file_.c_str()) != 0) return errno_error(errno, file_);
    return outcome;
  }

 private:
  static Result<void> loopback_up(const std::string& netns_path) {
    SKIFF_TRY(auto route, netlink::Route::open(netns_path));
    return route.change_link(1, {.up = true});
  }

  Result<void> load() {
    auto read = api::read_record<AttachmentRecord>(file_);
    if (!read) return read.error().code == Code::not_found ? Result<void>() : read.error();
    record_ = std::move(*read);
    return {};
  }

  Result<void> save() const {
    const std::string json = formats::kCheckpoint.with_version(api::record_json(record_));
    return files::write_private(file_, files::with_checksum(json));
  }

  Result<std::string> program_of(const cni::Plugin& plugin) const {
    const std::string& type = plugin.type;
    for (const std::string& directory : options_.plugin_dirs) {
      std::string path = directory + "/" + type;
      if (::access(path.c_str(), X_OK) == 0) return path;
    }
    return Error{Code::not_found,
                 fmt::format("no CNI plugin \"{}\" in {}; install it, or set --cni-bin-dir", type,
                             join(options_.plugin_dirs, ", "))};
  }

  Result<std::string> call(const std::string& command, const cni::Plugin& plugin,
                           const Value& previous) const {
    sys::Program program;
    SKIFF_TRY(std::string path, program_of(plugin));
    program.argv = {std::move(path)};
    program.environment = {
        "CNI_COMMAND=" + command,         "CNI_CONTAINERID=" + id_,
        "CNI_NETNS=" + record_->netns,    "CNI_IFNAME=eth0",
        "CNI_ARGS=" + record_->arguments, "CNI_PATH=" + join(options_.plugin_dirs, ":")};
    program.input =
        api::to_json(cni::request(record_->config, plugin, record_->capabilities, previous));
    program.timeout = 2min;
    auto result = sys::run_program(program);
    if (result && result->status == 0) return std::move(result->output);
    return unavailable(fmt::format(
        "plugin type=\"{}\" failed ({}): {}", plugin.type, lower(command),
        result ? cni::error_message(result->output, result->errors) : result.error().message));
  }

  const CniOptions& options_;
  std::string id_;
  std::string file_;
  std::optional<AttachmentRecord> record_;
};

}  // namespace

struct CniNetwork::State {
  State(Env e, CniOptions o) : env(e), options(std::move(o)), stale_added(env.executor) {}

  Task<void> poll_config() {
    const Result<cni::Config> config =
        co_await threads.run([this] { return load_config(options); });
    failure = config ? "" : config.error().message;
  }

  Task<void> watch_config() {
    sys::DirectoryWatcher watcher(env);
    for (;;) {
      const bool watched = watcher.watch({options.config_dir});
      co_await poll_config();
      co_await watcher.changed(watched && failure.empty() ? std::nullopt
                                                          : std::optional(kCniRetryDelay));
      co_await env.clock->sleep_for(kConfigPollPeriod);  // a file may be half written
    }
  }

  Task<Result<void>> detach(std::string id) {
    const OperationGuard operation(busy, id);
    if (!operation.acquired()) co_return busy_error(id);
    const Result<void> done =
        co_await threads.run([this, id] { return PluginChain(options, id).remove(); });
    if (done) {
      stale.erase(id);
    } else if (stale.insert(id).second) {
      log::warn("network", "failed to detach sandbox from the network; retrying",
                {{"sandbox", id}, {"error", done.error()}});
      stale_added.notify_all();
    }
    co_return done;
  }

  Task<void> sweep() {
    for (;;) {
      while (stale.empty()) co_await stale_added.wait();
      const std::set<std::string> ids = stale;
      for (const std::string& id : ids) (void)co_await detach(id);  // stays stale on failure
      co_await env.clock->sleep_for(kCniRetryDelay);
    }
  }

  Env env;
  const CniOptions options;
  std::string failure;  // why there is no usable configuration
  std::set<std::string> busy;
  std::set<std::string> stale;  // attached, but no longer needed
  Signal stale_added;
  BlockingPool threads{kMaxConcurrent};
};

CniNetwork::CniNetwork(Env env, CniOptions options)
    : state_(std::make_unique<State>(env, std::move(options))) {}
CniNetwork::~CniNetwork() = default;

Task<void> CniNetwork::open(std::set<std::string> live) {
  const std::vector<std::string> ids = co_await state_->threads.run(
      [this] { return files::list_or_empty(state_->options.state_dir); });
  for (const std::string& id : ids) {
    const bool is_temporary = id.find('.') != std::string::npos;
    if (!is_temporary && !live.contains(id)) state_->stale.insert(id);
  }
  co_await state_->poll_config();
}

void CniNetwork::start(TaskGroup& group) {
  group.spawn("abandoned sandboxes", state_->sweep());
  if (!state_->options.extends_builtin) group.spawn("CNI configuration", state_->watch_config());
}

Task<bool> CniNetwork::has_record(std::string sandbox_id) {
  co_return co_await state_->env.blocking->run(
      [path = state_->options.state_dir + "/" + sandbox_id] {
        return ::access(path.c_str(), F_OK) == 0;
      });
}

bool CniNetwork::ready() const noexcept { return state_->failure.empty(); }

std::string CniNetwork::not_ready_reason() const { return state_->failure; }

// Polls, because the directory may not exist until a plugin is installed.
Task<Result<void>> CniNetwork::wait_ready() {
  while (!ready()) {
    co_await state_->env.clock->sleep_for(kConfigPollPeriod);
    co_await state_->poll_config();
  }
  co_return Result<void>();
}

Task<Result<PodAddress>> CniNetwork::attach(Sandbox sandbox) {
  const OperationGuard operation(state_->busy, sandbox.id);
  if (!operation.acquired()) co_return busy_error(sandbox.id);
  const AttachmentRecord request_record{sandbox.netns_path, cni::arguments(sandbox),
                                        cni::capabilities(sandbox, state_->options.host_ports)};
  co_return co_await state_->threads.run([this, &sandbox, &request_record] {
    return PluginChain(state_->options, sandbox.id).add(request_record);
  });
}

Task<Result<void>> CniNetwork::detach(std::string sandbox_id) {
  return state_->detach(std::move(sandbox_id));
}

}  // namespace skiff::network
