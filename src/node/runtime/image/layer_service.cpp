// Each connection has one call, which a process of its own serves. After a first reply, the client
// of `unpack` sends the layer and gets a second, and that of `hold` keeps the connection open.
#include "image/layer_service.hpp"

#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

#include "image/digest.hpp"
#include "image/disk.hpp"
#include "image/host_protocol.hpp"
#include "skiff/node/runtime/image_host.hpp"

namespace skiff::runtime {
namespace {

enum class LayerOperation : std::uint8_t { hold, unpack, generate, check, from_engine };

struct LayerCall {
  LayerOperation operation = LayerOperation::hold;
  std::vector<std::string> ids = {};  // in hexadecimal
  std::string digest = {};
  LayerCheck check = LayerCheck::metadata;

  void json_fields(api::JsonFields& f) {
    f("operation", api::Numbered{operation, LayerOperation::from_engine});
    f("ids", ids);
    f("digest", digest);
    f("check", api::Numbered{check, LayerCheck::content});
  }
};

struct LayerReply {
  std::optional<SentError> failure = {};
  std::uint64_t size = 0;
  std::vector<std::string> ids = {};
  bool answer = false;

  void json_fields(api::JsonFields& f) {
    f("failure", failure);
    f("size", size);
    f("ids", ids);
    f("answer", answer);
  }
};

// Returns false if the peer has stopped reading.
bool send_to_peer(int socket, std::span<const char> bytes) {
  while (!bytes.empty()) {
    const ssize_t n = ::send(socket, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (n < 0 && errno != EINTR) return false;
    if (n > 0) bytes = bytes.subspan(static_cast<std::size_t>(n));
  }
  return true;
}

// The peer's next read reports a failure.
void send_line(int socket, const auto& message) {
  send_to_peer(socket, api::record_json(message) + "\n");
}

// Reads nothing beyond the line.
template <class Message>
Result<Message> receive_line(int socket) {
  constexpr std::size_t kMaxLineBytes = 1U << 20U;
  std::string line;
  while (!line.ends_with('\n') && line.size() < kMaxLineBytes) {
    std::array<char, 4096> buffer{};
    const ssize_t n = ::recv(socket, buffer.data(), buffer.size(), MSG_PEEK);
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return Error{Code::internal, "the process that stores layers has ended"};
    const std::string_view seen(buffer.data(), static_cast<std::size_t>(n));
    const std::string_view part = seen.substr(0, std::min(seen.find('\n'), seen.size() - 1) + 1);
    line += part;
    ::recv(socket, buffer.data(), part.size(), 0);
  }
  return api::parse_record<Message>(line);
}

Result<LayerReply> receive_reply(int socket) {
  SKIFF_TRY(LayerReply reply, receive_line<LayerReply>(socket));
  if (reply.failure) return reply.failure->error;
  return reply;
}

// Leaves the connection in `connection`, if that is not null.
Result<LayerReply> call_layer_service(const std::string& path, const LayerCall& call,
                                      UniqueFd* connection = nullptr) {
  SKIFF_TRY(UniqueFd socket, connect_to_service(path));
  send_line(socket.get(), call);
  Result<LayerReply> reply = receive_reply(socket.get());
  if (connection != nullptr) *connection = std::move(socket);
  return reply;
}

Result<void> check_layer_call(const LayerCall& call) {
  const auto is_id = [](const auto& id) { return !sha256_digest_hex("sha256:" + id).empty(); };
  const bool takes_list =
      call.operation == LayerOperation::hold || call.operation == LayerOperation::generate;
  if ((takes_list || call.ids.size() == 1) && std::ranges::all_of(call.ids, is_id) &&
      (call.digest.empty() || is_id(call.digest))) {
    return {};
  }
  return bad_request("a layer must be named by its SHA-256 digest");
}

Result<LayerReply> serve_layer_call(const ImageDisk& disk, int socket) {
  SKIFF_TRY(const LayerCall call, receive_line<LayerCall>(socket));
  SKIFF_CHECK(check_layer_call(call));
  SKIFF_TRY(const UniqueFd hold, disk.hold());
  LayerReply reply;
  switch (call.operation) {
    case LayerOperation::hold:
      send_line(socket, reply);
      (void)receive_line<LayerCall>(socket);  // until the client disconnects
      break;
    case LayerOperation::unpack: {
      send_line(socket, reply);
      SKIFF_TRY(const NewLayer layer,
                disk.unpack(read_from(socket), call.ids[0], call.digest, UnpackLimits()));
      reply.size = layer.size;
      break;
    }
    case LayerOperation::generate: {
      // Without one of the layers, the result would be wrong for the images that have them all.
      for (const std::string& id : call.ids) SKIFF_CHECK(disk.require_layer(id));
      SKIFF_TRY(reply.ids, disk.generate_layers(call.ids));
      break;
    }
    case LayerOperation::check:
      reply.answer = disk.is_intact(call.ids[0], call.check);
      break;
    case LayerOperation::from_engine:
      reply.answer = disk.came_from_engine(call.ids[0]);
      break;
  }
  return reply;
}

[[noreturn]] void accept_layer_calls(const ImageDisk& disk, int listener) {
  ::prctl(PR_SET_NAME, "skiff-layers");
  (void)std::signal(SIGCHLD, SIG_IGN);  // leaves no zombies
  for (;;) {
    constexpr useconds_t kRetryMicroseconds = 100'000;
    const UniqueFd socket(::accept4(listener, nullptr, nullptr, SOCK_CLOEXEC));
    if (!socket) ::usleep(kRetryMicroseconds);
    if (!socket || ::fork() != 0) continue;
    (void)std::signal(SIGCHLD, SIG_DFL);
    const Result<LayerReply> reply = serve_layer_call(disk, socket.get());
    send_line(socket.get(), reply ? *reply : LayerReply{SentError{reply.error()}});
    ::_exit(0);
  }
}

}  // namespace

Result<void> start_layer_service(UniqueFd listener, const std::string& store,
                                 const std::string& cache) {
  const pid_t pid = ::fork();
  if (pid < 0) return errno_error(errno, "failed to start the process that stores layers");
  if (pid > 0) return {};
  constexpr int kListener = STDERR_FILENO + 1;
  ::dup2(listener.get(), kListener);
  ::closefrom(kListener + 1);
  accept_layer_calls(ImageDisk(store, true, cache), kListener);
}

Result<UniqueFd> LayerService::hold() const {
  UniqueFd connection;
  SKIFF_CHECK(call_layer_service(socket_, {LayerOperation::hold}, &connection));
  return connection;
}

Result<std::uint64_t> LayerService::unpack(const ByteSource& source, const std::string& diff_id,
                                           const std::string& digest) const {
  UniqueFd connection;
  SKIFF_CHECK(
      call_layer_service(socket_, {LayerOperation::unpack, {diff_id}, digest}, &connection));
  // If the service stops reading, its reply says why.
  for (bool more = true; more;) {
    SKIFF_TRY(const auto bytes, source());
    more = !bytes.empty() && send_to_peer(connection.get(), bytes);
  }
  ::shutdown(connection.get(), SHUT_WR);
  SKIFF_TRY(const LayerReply reply, receive_reply(connection.get()));
  return reply.size;
}

Result<std::vector<std::string>> LayerService::generate_layers(
    const std::vector<std::string>& diff_ids) const {
  SKIFF_TRY(LayerReply reply, call_layer_service(socket_, {LayerOperation::generate, diff_ids}));
  return std::move(reply.ids);
}

bool LayerService::is_intact(const std::string& id, LayerCheck check) const {
  const auto reply = call_layer_service(socket_, {LayerOperation::check, {id}, "", check});
  return reply && reply->answer;
}

bool LayerService::came_from_engine(const std::string& hex) const {
  const auto reply = call_layer_service(socket_, {LayerOperation::from_engine, {hex}});
  return reply && reply->answer;
}

}  // namespace skiff::runtime
