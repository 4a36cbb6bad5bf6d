#include "server/streams.hpp"

#include <boost/asio/this_coro.hpp>
#include <csignal>

#include "server/port_forward.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/body_guard.hpp"

namespace skiff::kubelet {

using http::Channels;
using http::Subprotocol;

namespace {

constexpr Duration kStreamCreationTimeout = 30s;  // for the client to open its streams
constexpr std::string_view kSpdy = "SPDY/3.1";
constexpr std::string_view kVersionHeader = "X-Stream-Protocol-Version";

// The supported subprotocols and their message formats.
constexpr Subprotocol kCommandProtocols[] = {
    {"", false, false},
    {"channel.k8s.io", false, false},
    {"base64.channel.k8s.io", true, false},
    {"v4.channel.k8s.io", false, false},
    {"v4.base64.channel.k8s.io", true, false},
    {"v5.channel.k8s.io", false, true},
};
constexpr Subprotocol kForwardProtocols[] = {
    {"", false, false},
    {"v4.channel.k8s.io", false, false},
    {"v4.base64.channel.k8s.io", true, false},
    {"SPDY/3.1+portforward.k8s.io", false, false},
};
constexpr std::string_view kCommandVersions[] = {"v4.channel.k8s.io", "v3.channel.k8s.io",
                                                 "v2.channel.k8s.io", "channel.k8s.io"};
constexpr std::string_view kForwardVersions[] = {"portforward.k8s.io"};

// Accepts a SPDY upgrade. Returns the connection and sets `chosen` to the negotiated protocol.
Task<Result<http::ByteStream*>> accept_spdy(http::Request request, http::Exchange* exchange,
                                            std::span<const std::string_view> supported,
                                            std::string* chosen) {
  const auto offers = http::offers_of(request.headers, kVersionHeader);
  if (request.headers.get("Upgrade") != kSpdy) {
    co_return bad_request("Upgrade request required: WebSocket or SPDY/3.1");
  }
  if (offers.empty()) {
    co_return bad_request("unable to upgrade: header " + std::string(kVersionHeader) +
                          " does not exist in request");
  }
  const auto offer = std::ranges::find_first_of(offers, supported);
  if (offer == offers.end()) {
    co_return Error{Code::forbidden,
                    "unable to upgrade: unable to negotiate protocol: client supports [" +
                        join(offers, " ") + "]"};
  }
  *chosen = *offer;
  http::Headers headers;
  headers.add("Upgrade", std::string(kSpdy));
  headers.add(std::string(kVersionHeader), *chosen);
  co_return co_await exchange->upgrade(std::move(headers));
}

// The streams that the client requested.
struct StreamOptions {
  bool in = false;
  bool out = false;
  bool err = false;
  bool tty = false;

  explicit StreamOptions(const http::Query& q)
      : in(q.get("input") == "1"),
        out(q.get("output") == "1"),
        err(q.get("error") == "1" && q.get("tty") != "1"),  // a terminal has no stderr
        tty(q.get("tty") == "1") {}
};

Task<Result<RemoteChannels>> accept_websocket_channels(Env env, http::Request request,
                                                       http::Exchange* exchange,
                                                       StreamOptions options) {
  SKIFF_CO_TRY(const Subprotocol subprotocol, http::choose_subprotocol(request, kCommandProtocols));
  SKIFF_CO_TRY(auto socket, co_await http::WebSocket::accept(env, std::move(request), exchange,
                                                             std::string(subprotocol.protocol)));
  RemoteChannels channels;
  channels.link = http::message_channels(env, std::move(socket), subprotocol);
  channels.json_status = subprotocol.protocol.starts_with('v');
  const bool enabled[kRoles] = {options.in, options.out, options.err, true, true};
  for (std::uint32_t i = 0; i < kRoles; ++i) {
    if (enabled[i]) channels.numbers[i] = i;
  }
  // Clients treat the first message on any channel as the sign that the stream is established.
  const Role first = options.out ? Role::out : options.err ? Role::err : Role::status;
  SKIFF_CO_CHECK(co_await channels.link->write(*channels.of(first), std::string()));
  co_return channels;
}

// Waits for the streams that the client is to open.
Task<Result<void>> await_streams(RemoteChannels* channels, std::size_t count) {
  constexpr std::string_view kTypes[kRoles] = {"stdin", "stdout", "stderr", "error", "resize"};
  while (count > 0) {
    SKIFF_CO_TRY(const auto event, co_await channels->link->next());
    const auto type = std::ranges::find(kTypes, event.headers.get("streamType"));
    if (event.type != Channels::Event::Type::opened || type == std::end(kTypes)) {
      co_return bad_request("the client sent data before opening its streams");
    }
    auto& number = channels->numbers[static_cast<std::size_t>(type - std::begin(kTypes))];
    if (!number) --count;
    number = event.channel;
  }
  co_return Result<void>{};
}

Task<Result<RemoteChannels>> accept_spdy_channels(Env env, http::Request request,
                                                  http::Exchange* exchange, StreamOptions options) {
  std::string version;
  auto bytes = co_await accept_spdy(std::move(request), exchange, kCommandVersions, &version);
  if (!bytes) co_return bytes.error();
  RemoteChannels channels;
  channels.link = http::spdy_channels(env, *bytes);
  channels.json_status = version.starts_with("v4");
  const bool resizes = options.tty && (version.starts_with("v4") || version.starts_with("v3"));
  const int count = 1 + int{options.in} + int{options.out} + int{options.err} + int{resizes};
  SKIFF_CO_CHECK(co_await with_timeout(*env.clock, kStreamCreationTimeout, "the client's streams",
                                       await_streams(&channels, static_cast<std::size_t>(count))));
  co_return channels;
}

http::Response stream_error_response(const Error& reason) {
  const int status = reason.code == Code::bad_request         ? 400
                     : reason.code == Code::forbidden         ? 403
                     : reason.code == Code::not_found         ? 404
                     : reason.code == Code::too_many_requests ? 429
                                                              : 500;
  return http::Response::text(status, reason.message);
}

}  // namespace

bool is_stream_path(std::string_view path) {
  return path.starts_with("/exec/") || path.starts_with("/attach/") ||
         path.starts_with("/portForward/");
}

NodeStreams::NodeStreams(Env env, runtime::Runtime& runtime, FindPod find)
    : env_(env), runtime_(runtime), find_(std::move(find)) {
  // A write to a process that has exited must fail with EPIPE instead of killing this process.
  std::signal(SIGPIPE, SIG_IGN);
}

Task<void> NodeStreams::handle(http::Request request, http::Exchange* exchange) {
  const std::vector<std::string> path = split_nonempty<std::string>(request.path, "/");
  const bool forwards = path.front() == "portForward";
  if (path.size() != (forwards ? 3 : 4)) {
    co_return exchange->respond(http::Response::text(404, "404 page not found\n"));
  }
  std::optional<Result<void>> done = Error{Code::not_found, "pod does not exist"};
  StreamQuota quota(env_.executor, memory_, path[1]);
  if (FoundPod found = find_(path[1], path[2]); found.pod) {
    const std::string uid = found.pod->uid();
    found.pod = {};  // the quota does not count it
    if (forwards) {
      done = co_await race_for(forward(std::move(request), exchange, &quota, uid),
                               quota.revoke_when_cancelled());
    } else if (auto container = found.worker ? found.worker->instance(path[3]) : std::nullopt) {
      // The quota does not count a container's configuration, so a stream must not keep a copy.
      const std::string id = std::exchange(container, std::nullopt)->id;
      done = co_await race_for(
          command(std::move(request), exchange, &quota, id, path.front() == "exec"),
          quota.revoke_when_cancelled());
    } else {
      done = Error{Code::internal, "container not found (\"" + path[3] + "\")"};
    }
  }
  warn_if_short(quota, path[1], path[2]);
  if (done && !*done && !exchange->responded()) {
    exchange->respond(stream_error_response(done->error()));
  }
}

Task<void> NodeStreams::send_log(api::NamespacedName pod, std::string id, std::string path,
                                 LogOptions options, http::Exchange* exchange) {
  StreamQuota quota(env_.executor, memory_, pod.ns);
  if (const Result<Shares::Lease> memory = quota.reserve(kSessionBytes); !memory) {
    exchange->respond(stream_error_response(memory.error()));
  } else {
    const std::optional<Result<void>> done = co_await race_for(
        stream_log(std::move(id), std::move(path), options, exchange), quota.revoked());
    if (done && !*done) {
      log::warn("kubelet", "failed to read container log",
                {{"pod", pod.name}, {"error", done->error()}});
    }
    if (!done || !*done) exchange->abort();
  }
  warn_if_short(quota, pod.ns, pod.name);
}

Task<Result<void>> NodeStreams::stream_log(std::string id, std::string path, LogOptions options,
                                           http::Exchange* exchange) {
  http::Response head = http::Response::make(200, "text/plain", {});
  head.no_write_timeout = true;
  if (!co_await exchange->start(std::move(head))) co_return Result<void>();
  const http::AbortIfCanceled guard(*exchange);
  auto running = [runtime = &runtime_, id] {
    const auto current = runtime->container_status(id);
    return current && current->state != runtime::ContainerState::exited;
  };
  auto write = [exchange](std::string text) -> Task<bool> {
    const Result<void> sent = co_await exchange->write({std::move(text)});
    co_return sent.has_value();
  };
  co_return co_await read_log(env_, std::move(path), options, std::move(running), write);
}

void NodeStreams::warn_if_short(const StreamQuota& quota, const std::string& ns,
                                const std::string& pod) {
  if (PodWorker* worker = quota.ran_short() ? find_(ns, pod).worker : nullptr) {
    worker->warn("TooManyStreams",
                 "A log, exec, attach or port-forward stream was refused or ended: the node is "
                 "short of memory for them, and this namespace is among those with the most.");
  }
}

Task<Result<void>> NodeStreams::command(http::Request request, http::Exchange* exchange,
                                        StreamQuota* quota, std::string id, bool exec) {
  runtime::ExecRequest exec_request;
  for (const std::string_view part : request.query.all("command"))
    exec_request.command.emplace_back(part);
  const StreamOptions options(request.query);
  exec_request.tty = options.tty;
  exec_request.stdin_open = options.in;
  if (!options.in && !options.out && !options.err) {
    co_return bad_request("you must specify at least 1 of stdin, stdout, stderr");
  }
  bool stdin_once = false;
  if (const auto status = runtime_.container_status(id);
      status && status->state == runtime::ContainerState::running) {
    stdin_once = status->config.stdin_once;
  } else {
    co_return Error{Code::internal, "the container is not running"};
  }
  SKIFF_CO_TRY(const Shares::Lease memory, quota->reserve(kSessionBytes));
  // Disable cancellation, because the streams' tasks must be joined. A server that stops ends the
  // session through its quota.
  co_await ignore_cancellation();
  const bool websocket = http::is_websocket_request(request);
  auto accepting = websocket
                       ? accept_websocket_channels(env_, std::move(request), exchange, options)
                       : accept_spdy_channels(env_, std::move(request), exchange, options);
  auto accepted = co_await race_for(std::move(accepting), quota->revoked());
  if (!accepted) co_return Error{Code::too_many_requests, "this node has too many streams"};
  SKIFF_CO_TRY(RemoteChannels channels, std::move(*accepted));
  using Mode = RemoteCommand::Mode;
  channels.terminal = options.tty;
  const bool once = options.in && !options.tty && stdin_once;
  const Mode attach = once ? Mode::attach_once : Mode::attach;
  RemoteCommand session(env_, std::move(channels), exec ? Mode::exec : attach);
  auto start = exec ? runtime_.exec(id, std::move(exec_request)) : runtime_.attach(id, options.in);
  co_await session.run(std::move(start), quota->revoked());
  co_return Result<void>{};
}

Task<Result<void>> NodeStreams::forward(http::Request request, http::Exchange* exchange,
                                        StreamQuota* quota, std::string uid) {
  std::string sandbox;
  for (const runtime::SandboxStatus& s : runtime_.list_sandboxes()) {
    if (s.config.uid == uid && s.state == runtime::SandboxState::ready) sandbox = s.id;
  }
  if (sandbox.empty()) co_return Error{Code::internal, "the pod is not running"};
  SKIFF_CO_TRY(std::vector<std::uint16_t> ports, parse_ports(request.query));
  SKIFF_CO_TRY(const Shares::Lease memory, quota->reserve(kSessionBytes + kLargeReadBytes));
  co_await ignore_cancellation();
  std::unique_ptr<http::ByteStream> tunnel;  // SPDY within WebSocket, as kubectl uses
  std::unique_ptr<Channels> link;
  if (http::is_websocket_request(request)) {
    SKIFF_CO_TRY(const Subprotocol subprotocol,
                 http::choose_subprotocol(request, kForwardProtocols));
    const bool tunnelled = subprotocol.protocol.starts_with(kSpdy);
    if (!tunnelled && ports.empty()) {
      co_return bad_request("query parameter \"port\" is required");
    }
    SKIFF_CO_TRY(auto socket, co_await http::WebSocket::accept(env_, std::move(request), exchange,
                                                               std::string(subprotocol.protocol)));
    if (tunnelled) {
      ports.clear();
      tunnel = http::bytes_of(std::move(socket));
      link = http::spdy_channels(env_, tunnel.get());
    } else {
      link = http::message_channels(env_, std::move(socket), subprotocol);
    }
  } else {
    std::string version;
    SKIFF_CO_TRY(auto* bytes,
                 co_await accept_spdy(std::move(request), exchange, kForwardVersions, &version));
    ports.clear();
    link = http::spdy_channels(env_, bytes);
  }
  PortForward session(env_, runtime_, *quota, sandbox, std::move(link));
  co_await session.run(std::move(ports));
  co_return Result<void>{};
}

}  // namespace skiff::kubelet
