// Fuzzes the kubelet's exec, attach and port-forward sessions, over WebSocket and SPDY. A session
// must end after its client has disconnected, and close its file descriptors.
//
// The first line of an input is "TRANSPORT PROTOCOL TARGET". What follows are WebSocket frames for
// the transport "w", and the compact form of SPDY frames for "s", and for "t" (SPDY in WebSocket).
#include <fcntl.h>

#include "fuzz.hpp"
#include "lib/http/parser.hpp"
#include "lib/http/streaming/spdy_frames.hpp"
#include "server/streams.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"
#include "unit/node/kubelet/builders.hpp"
#include "unit/node/kubelet/fake_runtime.hpp"

using namespace skiff;
using namespace skiff::kubelet;
using namespace std::string_literals;
using http::spdy::Encoder;

namespace {

// Mutations of compressed headers are almost never valid, so each line is a frame: a letter for its
// type, in upper case to end the stream, a digit for the stream, and the data or "NAME=VALUE,...".
std::string spdy_frames(std::string_view text) {
  Encoder encoder;
  std::string out;
  for (std::string_view line : split_nonempty(text, "\n")) {
    if (line.size() < 2) continue;
    const int type = line[0] | 0x20;
    const bool last = type != line[0];
    const std::uint32_t stream = line[1] & 0xf;
    line.remove_prefix(2);
    http::Headers headers;
    for (std::string_view field : split_nonempty(line, ",")) {
      const std::string name(next_token(field, '='));
      headers.add(name, std::string(field));
    }
    out += type == 's'   ? encoder.syn_stream(stream, headers, last)
           : type == 'a' ? encoder.syn_reply(stream, headers)
           : type == 'd' ? Encoder::data_head(stream, line.size(), last).append(line)
           : type == 'r' ? Encoder::rst_stream(stream, http::spdy::kCancel)
           : type == 'p' ? Encoder::ping(stream)
                         : std::string(line);
  }
  return out;
}

// A client's frame, masked with zeros.
std::string websocket_frame(char first_byte, std::string_view payload) {
  std::string out{first_byte, static_cast<char>(0x80 | payload.size())};
  return out.append(4, '\0').append(payload);
}

// Sends `bytes` in pieces, a millisecond apart, and then disconnects.
class Client final : public http::Exchange, public http::ByteStream {
 public:
  Client(Clock& clock, std::string bytes)
      : clock_(clock), unsent_(std::move(bytes)), piece_(1 + unsent_.size() % 97) {}

  void respond(http::Response response) override { status = response.status; }
  Task<Result<void>> start(http::Response) override { std::abort(); }
  void abort() noexcept override {}
  bool responded() const noexcept override { return status != 0; }
  Task<Result<http::ByteStream*>> upgrade(http::Headers) override {
    status = 101;
    co_return static_cast<http::ByteStream*>(this);
  }

  Task<Result<std::string>> read() override {
    co_await clock_.sleep_for(1ms);
    std::string bytes = unsent_.substr(0, piece_);
    unsent_.erase(0, piece_);
    co_return bytes;
  }
  Task<Result<void>> write(http::Buffers data) override {
    received += http::join(data);
    co_return Result<void>();
  }
  void finish() noexcept override {}
  void close() noexcept override { unsent_.clear(); }

  int status = 0;
  std::string received;

 private:
  Clock& clock_;
  std::string unsent_;
  std::size_t piece_;
};

// Copies its input to its output, and exits while a longer input is still being sent.
class EchoProcess final : public runtime::Stream {
 public:
  explicit EchoProcess(Clock& clock) : clock_(clock) {
    SKIFF_ASSERT(::pipe2(ends_, O_NONBLOCK) == 0, "a file descriptor is free");
  }
  int take_stdin() override { return ends_[1]; }
  int take_stdout() override { return ends_[0]; }
  int take_stderr() override { return -1; }
  Result<void> resize(runtime::TerminalSize) override { return {}; }
  Task<Result<int>> wait() override {
    co_await clock_.sleep_for(200ms);
    co_return 1;
  }
  void kill() override {}

 private:
  Clock& clock_;
  int ends_[2];
};

// Port 80 echoes, and the others refuse connections.
struct EchoRuntime final : builders::FakeRuntime {
  explicit EchoRuntime(Env env) : FakeRuntime(env), clock(*env.clock) {}
  std::vector<runtime::SandboxStatus> list_sandboxes() const override {
    return {{.id = "s", .state = runtime::SandboxState::ready, .config = {.uid = "u1"}}};
  }
  Task<Result<std::unique_ptr<runtime::Stream>>> attach(std::string, bool) override {
    co_return std::unique_ptr<runtime::Stream>(new EchoProcess(clock));
  }
  Task<Result<std::unique_ptr<runtime::Stream>>> exec(std::string id,
                                                      runtime::ExecRequest) override {
    return attach(id, true);
  }
  Task<Result<int>> dial(std::string, std::uint16_t port) override {
    if (port != 80) co_return Error{Code::unavailable, "connection refused"};
    EchoProcess pipe(clock);
    const UniqueFd in(pipe.take_stdin()), out(pipe.take_stdout());
    co_return ::open(("/proc/self/fd/" + std::to_string(in.get())).c_str(), O_RDWR | O_NONBLOCK);
  }
  Clock& clock;
};

// A node with one pod. Its worker never runs, and only tells which containers exist.
struct Node {
  test::Loop loop;
  test::FakeClient api{loop.env};
  EchoRuntime runtime{loop.env};
  runtime::ImageStore images{loop.env, {}};
  Options options;
  ObjectCache objects{loop.env, api};
  VolumeManager volumes{loop.env, api, objects, options, runtime.state_account()};
  client::EventRecorder events{loop.env, api, "kubelet", "n1"};
  ImagePuller puller{loop.env, api, images, objects, events, options};
  StatusWriter statuses{loop.env, api};
  http::Client probes{loop.env};
  client::Informer service_informer{loop.env, api, client::resources::kServices};
  client::TypedInformer<api::corev1::Service> services{service_informer};
  std::map<std::string, std::string> allocatable;
  AllocationManager allocations{allocatable};
  PressureSet pressures;
  DeviceManager devices{loop.env, options};
  DraManager claims{loop.env, api, options};
  Context context{loop.env,    api,         runtime,   nullptr, options, objects,
                  volumes,     puller,      statuses,  events,  probes,  services,
                  allocatable, allocations, pressures, devices, claims};
  PodWorker worker{context, PodPtr(api::Object::make(builders::pod("{containers: [{name: c}]}")))};
  NodeStreams streams{loop.env, runtime, [this](const auto&, const auto&) {
                        return FoundPod{worker.pod(), &worker};
                      }};

  Node() {
    const runtime::ContainerStatus container = builders::running("c");
    runtime.containers[container.id] = container;
    worker.adopt(runtime.list_sandboxes().front(), {container});
    for (const std::string_view seed : fuzz_seeds()) {
      const std::string received = serve(seed);
      SKIFF_ASSERT(received.find("~~~") != received.npos || received.find("fn5+") != received.npos,
                   "the data of each seed is echoed, in base64 where the protocol has that");
    }
  }

  // Returns what the client has received.
  std::string serve(std::string_view input) {
    std::string_view line = next_token(input, '\n');
    const std::string_view transport = next_token(line, ' ');
    const std::string protocol(next_token(line, ' '));
    http::Request request{.method_name = "GET", .target = std::string(line)};
    if (http::split_target(request) || !is_stream_path(request.path)) return "";
    request.headers.add("Host", "n1");
    request.headers.add("Connection", "Upgrade");
    request.headers.add("Upgrade", transport == "s" ? "SPDY/3.1" : "websocket");
    request.headers.add("X-Stream-Protocol-Version", protocol);
    request.headers.add("Sec-WebSocket-Protocol", protocol);
    request.headers.add("Sec-WebSocket-Version", "13");
    request.headers.add("Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==");
    std::string bytes =
        transport == "s" || transport == "t" ? spdy_frames(input) : std::string(input);
    if (transport == "t") {
      const std::string frames = std::exchange(bytes, "");
      for (std::size_t i = 0; i < frames.size(); i += 100) {
        bytes += websocket_frame('\x82', frames.substr(i, 100));
      }
    }
    Client client(loop.clock, std::move(bytes));
    TaskGroup session(loop.env.executor);
    session.spawn("session", streams.handle(std::move(request), &client));
    loop.run(1h);
    SKIFF_ASSERT(session.size() == 0 && client.responded(), "a session ends with its client");
    return client.received;
  }
};

// A leaked descriptor changes these.
std::pair<int, int> first_free_descriptors() {
  const UniqueFd first(::dup(STDERR_FILENO)), second(::dup(STDERR_FILENO));
  return {first.get(), second.get()};
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static Node node;
  const auto before = first_free_descriptors();
  node.serve({reinterpret_cast<const char*>(data), size});
  SKIFF_ASSERT(first_free_descriptors() == before, "a session closes its file descriptors");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::string exec = " /exec/n/p/c?input=1&output=1", size = R"({"Width":80})";
  static const std::string forward =
      " /portForward/n/p\ns1streamtype=error,port=80,requestid=0\n"
      "s3streamtype=data,port=80,requestid=0\ns5streamtype=error,port=81\n"
      "s7streamtype=data,port=81\nd3~~~\np1\nD7x\nr3\nS9port=0\n";
  static const std::string inputs[] = {
      "w v5.channel.k8s.io" + exec + "&tty=1\n" + websocket_frame('\x02', "\0"s) +
          websocket_frame('\x89', "ping") + websocket_frame('\x80', "~~~") +
          websocket_frame('\x82', "\x04" + size) + websocket_frame('\x82', "\xff\0"s) +
          websocket_frame('\x88', "\x03\xe8"),
      "w a,base64.channel.k8s.io /attach/n/p/c?input=1&output=1\n" +
          websocket_frame('\x81', "0fn5+"),
      "w v4.channel.k8s.io /portForward/n/p?port=80,81\n" + websocket_frame('\x82', "\0~~~"s),
      "s v4.channel.k8s.io" + exec + "&tty=1\ns1streamtype=error\ns3streamtype=stdin\n" +
          "s5streamtype=stdout\ns7streamtype=resize\nd7" + size + "\nD3~~~\na1\n",
      "s channel.k8s.io /attach/n/p/c?input=1&output=1\ns1streamtype=error\ns3streamtype=stdin\n"
      "s5streamtype=stdout\nd3~~~\nr3\n",
      "s portforward.k8s.io" + forward,
      "t SPDY/3.1+portforward.k8s.io" + forward,
  };
  static const std::vector<std::string_view> seeds(std::begin(inputs), std::end(inputs));
  return seeds;
}
