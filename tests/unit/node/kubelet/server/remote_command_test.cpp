#include "server/remote_command.hpp"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/io_context.hpp>
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "server/port_forward.hpp"
#include "skiff/api/codec.hpp"
#include "unit/node/kubelet/fake_runtime.hpp"

namespace remote_command_test {

using namespace skiff;
using namespace skiff::kubelet;

namespace {

using Event = http::Channels::Event;

// A client that sends `events` and records everything that it receives.
class Client final : public http::Channels {
 public:
  explicit Client(Executor executor) : events(std::move(executor), 100) {}
  Task<Result<Event>> next() override {
    auto event = co_await events.pop();
    if (!event) co_return Error{Code::canceled, "gone"};
    co_return std::move(*event);
  }
  Task<Result<void>> write(std::uint32_t channel, std::string bytes) override {
    if (channel == 3) bytes = (*api::parse_json(bytes))["status"].as_string();
    heard += std::to_string(channel) + ":" + bytes + " ";
    co_return Result<void>();
  }
  Task<Result<void>> finish(std::uint32_t channel) override {
    heard += std::to_string(channel) + ". ";
    co_return Result<void>();
  }
  Task<void> close() override {
    heard += "bye";
    events.close();
    co_return;
  }
  void write_channel(std::uint32_t channel, std::string bytes) {
    const auto type = bytes.empty() ? Event::Type::ended : Event::Type::data;
    events.try_push(Event{type, channel, std::move(bytes), {}});
  }

  Channel<Event> events;
  std::string heard;
};

// The test holds the other ends of its pipes.
class Process final : public runtime::Stream {
 public:
  explicit Process(Executor executor) : changed_(std::move(executor)) {
    for (auto* ends : {&in, &out, &err})
      REQUIRE(::pipe2(ends->data(), O_CLOEXEC | O_NONBLOCK) == 0);
  }
  int take_stdin() override { return in[1]; }
  int take_stdout() override { return out[0]; }
  int take_stderr() override { return err[0]; }
  Result<void> resize(runtime::TerminalSize size) override {
    width = size.width;
    return {};
  }
  Task<Result<int>> wait() override {
    while (!code_) co_await changed_.wait();
    co_return *code_;
  }
  void kill() override {}
  void end(int code) {
    code_ = code;
    changed_.notify_all();
  }
  static void write(int fd, std::string_view text) {
    REQUIRE(::write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size()));
  }

  std::array<int, 2> in{}, out{}, err{};
  int width = 0;

 private:
  std::optional<int> code_;
  Signal changed_;
};

struct Session {
  explicit Session(bool terminal = false) {
    auto client_owner = std::make_unique<Client>(env.executor);
    auto process_owner = std::make_unique<Process>(env.executor);
    client = client_owner.get();
    process = process_owner.get();
    RemoteChannels channels;
    channels.link = std::move(client_owner);
    channels.numbers = {0, 1, 2, 3, 4};
    channels.terminal = terminal;
    command = std::make_unique<RemoteCommand>(env, std::move(channels), RemoteCommand::Mode::exec);
    auto start = [](std::unique_ptr<Process> p) -> RemoteCommand::Start { co_return std::move(p); };
    tasks.spawn("command", command->run(start(std::move(process_owner)), stop.wait()));
  }
  ~Session() {
    for (const int fd : {process->in[0], process->out[1], process->err[1]}) ::close(fd);
  }
  void settle(Duration time = 20ms) { clock.run_for(io, time); }

  asio::io_context io{1};
  VirtualClock clock;
  Env env{io.get_executor(), &clock, nullptr, nullptr, nullptr};
  TaskGroup tasks{env.executor};
  Signal stop{env.executor};
  std::unique_ptr<RemoteCommand> command;
  Client* client = nullptr;
  Process* process = nullptr;
};

}  // namespace

TEST_CASE("command output precedes the exit status") {
  const bool terminal = GENERATE(false, true);
  Session s(terminal);
  s.settle();
  Process::write(s.process->out[1], "out");
  s.settle();
  Process::write(s.process->err[1], "err");
  Process::write(s.process->out[1], "last");
  s.process->end(3);
  s.settle(1s);
  if (!terminal) {  // a background process still has the pipes
    Process::write(s.process->out[1], "late");
    for (auto* ends : {&s.process->out, &s.process->err}) ::close(std::exchange((*ends)[1], -1));
    s.settle(1s);
    CHECK(s.client->heard.ends_with("1:late 3:Failure 1. 2. 3. bye"));
  }
  CHECK(s.tasks.size() == 0);
  CHECK(s.client->heard.starts_with("1:out "));
  CHECK(s.client->heard.find("1:last ") < s.client->heard.find("3:Failure "));
  CHECK(s.client->heard.find("2:err ") < s.client->heard.find("3:Failure "));
  CHECK(s.client->heard.ends_with("3:Failure 1. 2. 3. bye"));
}

TEST_CASE("stdin and its end reach the command") {
  Session s;
  s.client->write_channel(0, "hello");
  s.client->write_channel(4, R"({"Width":132,"Height":43})");
  s.client->write_channel(0, "");
  s.settle();
  char text[10];
  CHECK(::read(s.process->in[0], text, sizeof text) == 5);
  CHECK(::read(s.process->in[0], text, sizeof text) == 0);
  CHECK(s.process->width == 132);
  s.client->events.close();
  s.settle();
  CHECK(s.tasks.size() == 0);  // the command still runs, its client has gone
}

TEST_CASE("terminal resize messages are parsed across chunks") {
  TerminalSizeReader reader;
  CHECK(!reader.feed(R"({"width":80,)"));
  auto size = reader.feed("\"Height\":24}\n");
  REQUIRE(size.has_value());
  CHECK((size->width == 80 && size->height == 24));
  size = reader.feed(R"({"Width":1,"Height":2}{"Width":100000,"Height":-3})");
  REQUIRE(size.has_value());
  CHECK((size->width == 65535 && size->height == 0));
  CHECK(!reader.feed("}}}nonsense}"));
  CHECK(!reader.feed(std::string(5000, '{')));
  CHECK(reader.feed(R"({"Width":7,"Height":8})").has_value());
}

TEST_CASE("a command's exit is reported as a Status") {
  CHECK(api::to_json(exit_status(0).json()) == R"({"metadata":{},"status":"Success"})");
  const api::Value failed = exit_status(3).release();
  CHECK(failed["reason"].as_string() == "NonZeroExitCode");
  CHECK(failed["details"]["causes"].items().front()["reason"].as_string() == "ExitCode");
  CHECK(failed["details"]["causes"].items().front()["message"].as_string() == "3");
  CHECK(failure_status("why")->message() == "Internal error occurred: why");
}

TEST_CASE("port-forward sends a late response after the client's EOF, but not an endless one") {
  struct Pod : builders::FakeRuntime {
    using FakeRuntime::FakeRuntime;
    Task<Result<int>> dial(std::string, std::uint16_t) override { co_return ends[0]; }
    std::array<int, 2> ends{};
  };
  asio::io_context io{1};
  VirtualClock clock;
  const Env env{io.get_executor(), &clock, nullptr, nullptr, nullptr};
  Pod pod(env);
  REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pod.ends.data()) == 0);
  Shares memory(1 << 30, Shares::WhenLargest::refuse);
  StreamQuota quota(env.executor, memory, "default");
  auto link = std::make_unique<Client>(env.executor);
  Client& client = *link;
  PortForward forward(env, pod, quota, "sandbox", std::move(link));
  TaskGroup tasks(env.executor);
  tasks.spawn("forward", forward.run({80}));
  client.write_channel(0, "");
  clock.run_for(io, 5s);
  for (int i = 0; i < 32; ++i) {
    CHECK(tasks.size() == 1);
    Process::write(pod.ends[1], std::string(32 << 10, 'x'));
    clock.run_for(io, 1s);
  }
  CHECK(client.heard.ends_with("x 0. 1. bye"));
  ::close(pod.ends[1]);
  clock.run_for(io, 1s);
}

TEST_CASE("ports to forward are a list, a repeated parameter, or both") {
  const auto ports = [](std::string_view query) { return parse_ports(*http::Query::parse(query)); };
  CHECK(*ports("port=80,443&port=8080") == std::vector<std::uint16_t>{80, 443, 8080});
  CHECK(ports("")->empty());
  for (const char* bad : {"port=0", "port=65536", "port=http", "port=80,,81", "port=-1"}) {
    CHECK(!ports(bad));
  }
}

}  // namespace remote_command_test
