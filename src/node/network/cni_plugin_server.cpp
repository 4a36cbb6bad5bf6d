// The node's side of the built-in network's CNI plugin.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/write.hpp>
#include <filesystem>

#include "addresses.hpp"
#include "cni_documents.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/node/network/cni_plugin.hpp"

namespace skiff::network {
namespace {

using LocalProtocol = asio::local::stream_protocol;

bool mounts_directory(api::corev1::Pod pod, const std::string& directory) {
  for (const auto volume : pod.spec().volumes()) {
    if (volume.has_host_path() && trim(volume.host_path().path(), "/") == trim(directory, "/"))
      return true;
  }
  return false;
}

// The ID becomes part of a link's alias.
bool is_container_id(const std::string& id) {
  const auto allowed = [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '_' || c == '.' || c == '-';
  };
  return !id.empty() && id.size() <= 128 && std::ranges::all_of(id, allowed);
}

api::Value result_of_add(const Network& builtin, const PodAddress& address,
                         const cni::PluginRequest& request) {
  const std::string mac = fmt::format("{:02x}", fmt::join(mac_of(address.address), ":"));
  cni::AddResult result;
  result.interfaces = {{.name = address.host_interface}, {"eth0", mac, request.netns}};
  for (const IpAddress& ip : address.all()) {
    const std::string gateway = builtin.gateway_of(ip).to_string();
    result.ips.push_back({ip.to_string() + (ip.v6 ? "/128" : "/32"), gateway, 1});
    if (request.cni_version < "1.0.0") result.ips.back().version = ip.v6 ? "6" : "4";
    result.routes.push_back({ip.v6 ? "::/0" : "0.0.0.0/0", gateway});
  }
  return api::encode_record(result);
}

std::string plugin_config_path(const std::string& directory) {
  return directory + "/10-skiff.conflist";
}

// A copy, because a link would not resolve in the pods that look for plugins.
Result<void> install_program(const std::string& directory) {
  namespace fs = std::filesystem;
  const fs::path self = "/proc/self/exe", path = fs::path(directory) / cni::kBuiltinType;
  std::error_code ec;
  const fs::file_time_type built = fs::last_write_time(self, ec);
  if (ec) return errno_error(ec.value(), "failed to read " + self.string());
  if (fs::last_write_time(path, ec) == built && fs::file_size(path, ec) == fs::file_size(self, ec))
    return {};
  SKIFF_CHECK(sys::create_host_directories(directory));
  const fs::path temporary = path.string() + ".new";
  for (const fs::path& file : {path, temporary})
    sys::record_host_change({sys::HostChange::Kind::file, file});
  fs::copy_file(self, temporary, fs::copy_options::overwrite_existing, ec);
  if (!ec) fs::last_write_time(temporary, built, ec);
  if (!ec) fs::rename(temporary, path, ec);
  if (ec) return errno_error(ec.value(), "failed to write " + path.string());
  return {};
}

// Whether the plugin's configuration exists and names this socket. Blocks.
bool has_plugin_config(const std::string& config_dir, const std::string& socket) {
  const auto text = files::read(plugin_config_path(config_dir));
  const Result<cni::Config> config = text ? cni::parse_config(*text) : text.error();
  return config && std::ranges::any_of(config->plugins, [&](const cni::Plugin& plugin) {
           const auto own = api::decode_record<cni::BuiltinConfig>(plugin.document);
           return plugin.type == cni::kBuiltinType && own && own->socket == socket;
         });
}

// Writes the program and the configuration where they are missing or outdated. Plugins that others
// have appended to the configuration stay. Blocks.
Result<void> install_plugin(const PluginOptions& options) {
  SKIFF_CHECK(install_program(options.cni.plugin_dirs.front()));
  if (has_plugin_config(options.cni.config_dir, options.socket)) return {};
  const cni::Plugin plugin{cni::kBuiltinType,
                           {{"bandwidth", true}},
                           api::encode_record(cni::BuiltinConfig{options.socket})};
  const cni::Config config{"1.0.0", "skiff", {plugin}};
  const std::string path = plugin_config_path(options.cni.config_dir);
  SKIFF_CHECK(sys::create_host_directories(options.cni.config_dir));
  sys::record_host_change({sys::HostChange::Kind::file, path});
  return files::write_public(path, api::record_json(config) + "\n");
}

}  // namespace

void remove_plugin_config(const std::string& config_dir, const std::string& socket) {
  if (has_plugin_config(config_dir, socket)) ::unlink(plugin_config_path(config_dir).c_str());
}

struct ExtensibleNetwork::State {
  State(Env e, Network& network, PluginOptions o)
      : env(e),
        builtin(network),
        options(std::move(o)),
        needed(options.install_at_start),
        needed_changed(e.executor),
        installing(e.executor),
        acceptor(e.executor) {
    options.cni.extends_builtin = true;
  }

  Task<Result<void>> install();
  Result<void> listen();
  Task<void> activate(std::set<std::string> live);
  Task<void> run(TaskGroup* group);
  Task<void> serve(LocalProtocol::socket socket);
  Task<api::Value> answer(cni::PluginRequest request);
  Task<Result<void>> run_plugins(Sandbox sandbox);

  Env env;
  Network& builtin;
  PluginOptions options;
  bool needed;
  Signal needed_changed;
  Mutex installing;
  LocalProtocol::acceptor acceptor;
  std::unique_ptr<CniNetwork> plugins;         // null until the plugin is needed
  std::map<std::string, Bandwidth> attaching;  // by sandbox; Multus may not pass it on
  std::string failure;
};

Task<Result<void>> ExtensibleNetwork::State::install() {
  const Mutex::Lock lock = co_await installing.lock();
  Result<void> done = co_await env.blocking->run([o = options] { return install_plugin(o); });
  if (done && !acceptor.is_open()) done = listen();
  if (!done && done.error().message != failure) {
    log::warn("network", "failed to install the CNI plugin", {{"error", done.error()}});
  }
  failure = done ? "" : done.error().message;
  co_return done;
}

// Nobody can connect before listen(), so the socket is never open to other users.
Result<void> ExtensibleNetwork::State::listen() {
  const std::string& path = options.socket;
  ::unlink(path.c_str());
  boost::system::error_code ec;
  LocalProtocol::acceptor created(env.executor);
  created.open(LocalProtocol(), ec);
  if (!ec) created.bind(LocalProtocol::endpoint(path), ec);
  if (!ec && ::chmod(path.c_str(), 0600) != 0) return errno_error(errno, path);
  if (!ec) created.listen(asio::socket_base::max_listen_connections, ec);
  if (ec) return errno_error(ec.value(), "failed to listen on " + path);
  acceptor = std::move(created);
  return {};
}

// If the installation fails, pods are still attached directly: the pod that asked for it may only
// be reading the directory.
Task<void> ExtensibleNetwork::State::activate(std::set<std::string> live) {
  (void)co_await install();  // logs its failure, and is retried
  auto created = std::make_unique<CniNetwork>(env, options.cni);
  co_await created->open(std::move(live));
  plugins = std::move(created);
}

Task<void> ExtensibleNetwork::State::run(TaskGroup* group) {
  constexpr Duration kInstallRetry = 5s, kAcceptRetry = 100ms;
  while (!needed) co_await needed_changed.wait();
  if (!plugins) {
    std::set<std::string> live;
    for (const Attachment& attachment : builtin.attachments()) live.insert(attachment.sandbox_id);
    co_await activate(std::move(live));
  }
  while (!acceptor.is_open()) {
    co_await env.clock->sleep_for(kInstallRetry);
    (void)co_await install();  // logs its failure, and is retried
  }
  plugins->start(*group);
  for (;;) {
    boost::system::error_code ec;
    LocalProtocol::socket socket(env.executor);
    co_await acceptor.async_accept(socket, error_into(ec));
    if (ec) {
      co_await env.clock->sleep_for(kAcceptRetry);
    } else {
      group->spawn("CNI request", serve(std::move(socket)));
    }
  }
}

Task<void> ExtensibleNetwork::State::serve(LocalProtocol::socket socket) {
  std::string text;
  boost::system::error_code ec;
  co_await asio::async_read(socket, asio::dynamic_buffer(text, cni::kMaxMessageBytes),
                            error_into(ec));
  auto request = api::parse_record<cni::PluginRequest>(text);
  if (ec != asio::error::eof || !request) co_return;
  const api::Value reply = co_await answer(std::move(*request));
  text = api::to_json(reply);
  co_await asio::async_write(socket, asio::buffer(text), error_into(ec));
}

Task<api::Value> ExtensibleNetwork::State::answer(cni::PluginRequest request) {
  using enum cni::ErrorCode;
  const std::string& command = request.command;
  const std::string& id = request.container_id;
  if (!is_container_id(id))
    co_return cni::error_reply(invalid_variables, "invalid CNI_CONTAINERID");
  const bool primary = request.ifname == "eth0";
  if (command == "DEL") {
    if (!primary) co_return api::Value();  // ADD has refused it
    const Result<void> detached = co_await builtin.detach(id);
    co_return detached ? api::Value() : cni::error_reply(try_again, detached.error().message);
  }
  if (!primary) co_return cni::error_reply(invalid_variables, "CNI_IFNAME must be eth0");
  if (command == "CHECK") {
    co_return builtin.is_attached(id)
        ? api::Value()
        : cni::error_reply(unknown_container, "the container is not attached");
  }
  if (command != "ADD") co_return cni::error_reply(invalid_variables, "unknown CNI_COMMAND");
  Sandbox sandbox{
      id, request.netns, {request.bandwidth.ingress_rate, request.bandwidth.egress_rate}, nullptr};
  if (const auto own = attaching.find(id); own != attaching.end()) sandbox.bandwidth = own->second;
  const Result<PodAddress> address = co_await builtin.attach(std::move(sandbox));
  if (!address) co_return cni::error_reply(try_again, address.error().message);
  co_return result_of_add(builtin, *address, request);
}

Task<Result<void>> ExtensibleNetwork::State::run_plugins(Sandbox sandbox) {
  const std::string id = sandbox.id;
  const bool has_record = co_await plugins->has_record(id);
  // It was attached before the plugin was installed.
  if (!has_record && builtin.is_attached(id)) co_return Result<void>();
  SKIFF_CO_CHECK(co_await install());
  attaching[id] = sandbox.bandwidth;
  const ScopeExit forget([this, id] { attaching.erase(id); });
  SKIFF_CO_CHECK(co_await plugins->attach(std::move(sandbox)));
  // After a restart, the built-in network restores an interface that was deleted meanwhile.
  if (has_record || builtin.is_attached(id)) co_return Result<void>();
  co_return unavailable(
      "the CNI configuration in " + options.cni.config_dir +
      " does not delegate to the network \"skiff\"; change it, or set --pod-network cni");
}

ExtensibleNetwork::ExtensibleNetwork(Env env, client::InformerFactory& informers, Network& builtin,
                                     PluginOptions options)
    : state_(std::make_unique<State>(env, builtin, std::move(options))) {
  using api::corev1::Pod;
  client::ListOptions on_this_node;
  on_this_node.field_selector = "spec.nodeName=" + state_->options.node_name;
  const client::TypedInformer<Pod> pods(informers, on_this_node);
  builtin.avoid_addresses_of(pods.untyped());
  pods.add_handler([state = state_.get()](const api::Ptr<Pod>& before, const api::Ptr<Pod>& now) {
    if (before || state->needed || !mounts_directory(*now, state->options.cni.config_dir)) return;
    state->needed = true;
    state->needed_changed.notify_all();
  });
}

ExtensibleNetwork::~ExtensibleNetwork() = default;

Task<void> ExtensibleNetwork::open(std::set<std::string> live) {
  const bool installed = co_await state_->env.blocking->run(
      [o = state_->options] { return has_plugin_config(o.cni.config_dir, o.socket); });
  state_->needed = state_->needed || installed;
  if (state_->needed) co_await state_->activate(std::move(live));
}

void ExtensibleNetwork::start(TaskGroup& group) { group.spawn("CNI plugin", state_->run(&group)); }

std::string ExtensibleNetwork::failure() const { return state_->failure; }

bool ExtensibleNetwork::ready() const noexcept { return state_->builtin.ready(); }

Task<Result<void>> ExtensibleNetwork::wait_ready() { return state_->builtin.wait_ready(); }

std::string ExtensibleNetwork::not_ready_reason() const {
  return state_->builtin.not_ready_reason();
}

Task<Result<PodAddress>> ExtensibleNetwork::attach(Sandbox sandbox) {
  if (state_->plugins && state_->acceptor.is_open()) {
    // Until the built-in network is ready, it does not know which sandboxes it has attached.
    constexpr Duration kReadyTimeout = 10s;
    SKIFF_CO_CHECK(
        co_await with_timeout(*state_->env.clock, kReadyTimeout, "pod network", wait_ready()));
    SKIFF_CO_CHECK(co_await state_->run_plugins(sandbox));
  }
  co_return co_await state_->builtin.attach(std::move(sandbox));
}

Task<Result<void>> ExtensibleNetwork::detach(std::string sandbox_id) {
  if (state_->plugins) SKIFF_CO_CHECK(co_await state_->plugins->detach(sandbox_id));
  co_return co_await state_->builtin.detach(std::move(sandbox_id));
}

}  // namespace skiff::network
