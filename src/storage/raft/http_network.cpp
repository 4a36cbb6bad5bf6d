// The Raft transport over HTTPS.
#include "skiff/storage/raft/http_network.hpp"

#include <algorithm>
#include <deque>
#include <map>

#include "common/throttled_log.hpp"
#include "frames.hpp"
#include "posts.hpp"
#include "skiff/lib/base/memory_policy.hpp"

namespace skiff::raft {

// --- POST body encoding.

std::string encode_frames(const std::vector<std::string>& frames) {
  std::string out;
  std::size_t size = 1;
  for (const std::string& frame : frames) size += frame.size() + 4;
  out.reserve(size);
  out.push_back(kPostFrames);
  for (const std::string& frame : frames) {
    store::put_fixed32(out, static_cast<std::uint32_t>(frame.size()));
    out += frame;
  }
  return out;
}

std::string encode_fragment(const Fragment& fragment) {
  std::string out;
  out.reserve(fragment.bytes.size() + 17);
  out.push_back(kPostFragment);
  store::put_fixed64(out, fragment.id);
  store::put_fixed32(out, fragment.number);
  store::put_fixed32(out, fragment.count);
  out += fragment.bytes;
  return out;
}

Result<Post> decode_post(std::string_view body) {
  const Error bad{Code::bad_request, "the body contains no valid Raft frames"};
  Post out;
  if (body.empty()) return bad;
  store::WireReader in(body.substr(1));
  if (body.front() == kPostFragment) {
    Fragment fragment;
    fragment.id = in.fixed(8);
    fragment.number = static_cast<std::uint32_t>(in.fixed(4));
    fragment.count = static_cast<std::uint32_t>(in.fixed(4));
    fragment.bytes = in.rest();
    if (!in.ok() || fragment.count < 2 || fragment.number >= fragment.count ||
        fragment.bytes.empty()) {
      return bad;
    }
    out.fragment = fragment;
    return out;
  }
  if (body.front() != kPostFrames) return bad;
  std::string_view rest = body.substr(1);
  while (!rest.empty()) {
    if (rest.size() < 4) return bad;
    const std::uint64_t size = store::get_fixed(rest.data(), 4);
    rest.remove_prefix(4);
    if (size == 0 || size > rest.size()) return bad;
    out.frames.push_back(rest.substr(0, size));
    rest.remove_prefix(size);
  }
  if (out.frames.empty()) return bad;
  return out;
}

Result<std::optional<std::string>> Reassembler::add(const std::string& from,
                                                    const Fragment& fragment,
                                                    std::size_t max_bytes) {
  if (fragment.number == 0) {
    if (partial_.size() >= 16) partial_.clear();
    partial_[from] = Partial{fragment.id, 0, fragment.count, {}};
  }
  const auto it = partial_.find(from);
  if (it == partial_.end()) return std::optional<std::string>();
  Partial& partial = it->second;
  // A fragment was lost, so drop the frame.
  if (partial.id != fragment.id || partial.count != fragment.count ||
      partial.next != fragment.number) {
    partial_.erase(it);
    return std::optional<std::string>();
  }
  if (partial.bytes.size() + fragment.bytes.size() > max_bytes) {
    partial_.erase(it);
    return Error{Code::too_large, "a frame exceeds the size limit"};
  }
  partial.bytes += fragment.bytes;
  if (++partial.next < partial.count) return std::optional<std::string>();
  std::string whole = std::move(partial.bytes);
  partial_.erase(it);
  return std::optional<std::string>(std::move(whole));
}

// --- The network.

namespace {

constexpr Duration kRetryDelay = std::chrono::milliseconds(100);  // after a failure
constexpr std::size_t kLargeFrameBytes = 64U << 10U;

// Identifies the entries of an append, because a leader never overwrites its log. Other fields,
// such as the commit index, change between retransmissions.
struct AppendId {
  Term term;
  Index previous;
  std::size_t entries;
  bool operator==(const AppendId&) const = default;
};

std::optional<AppendId> append_id(std::string_view bytes) {
  const auto frame = parse_frame(bytes);
  if (!frame || frame->header.type != FrameType::core) return std::nullopt;
  const auto message = decode_core(frame->payload);
  if (!message || message->entries.empty()) return std::nullopt;
  return AppendId{message->fields.term, message->fields.index, message->entries.size()};
}

struct QueuedFrame {
  std::string bytes;
  std::optional<AppendId> append;  // only of large frames
};

http::ClientOptions client_options(const HttpNetworkOptions& options) {
  http::ClientOptions out;
  out.tls = options.tls;
  // A short connect timeout detects a recovered server quickly.
  out.connect_timeout = std::min<Duration>(options.timeout, std::chrono::seconds(1));
  out.user_agent = "skiff-raft";
  return out;
}

class Impl final : public HttpNetwork, public http::Handler {
 public:
  Impl(Env env, HttpNetworkOptions options)
      : env_(env),
        options_(std::move(options)),
        client_(env, client_options(options_)),
        throttled_log_(*env.clock),
        tasks_(env.executor) {}

  bool send(const Server& to, std::string frame) override {
    if (stopped_ || frame.size() > options_.max_frame_bytes) return false;
    auto& peer = peers_[to.id];
    if (!peer || peer->address != to.address) {
      peer = std::make_shared<Peer>();
      peer->address = to.address;
    }
    // A leader repeats unacknowledged entries at every heartbeat. On a slow link, the copies would
    // fill the queue and delay everything after them.
    const bool large = frame.size() >= kLargeFrameBytes;
    const auto append = large ? append_id(frame) : std::nullopt;
    const auto is_duplicate = [&](const QueuedFrame& queued) {
      return append ? queued.append == append : queued.bytes == frame;
    };
    if (large && std::ranges::any_of(peer->queue, is_duplicate)) return true;
    if (peer->bytes + frame.size() > options_.max_queue_bytes) return false;
    if (append && peer->bytes > memory_share(Use::raft_queue)) return false;
    peer->bytes += frame.size();
    peer->queue.push_back({std::move(frame), append});
    if (!peer->sending) {
      peer->sending = true;
      tasks_.spawn("raft peer", send_all(peer));
    }
    return true;
  }
  void set_receiver(Receiver receiver) override { receiver_ = std::move(receiver); }
  void set_peers(const Servers& peers) override {
    std::erase_if(peers_, [&](const auto& entry) {
      return !entry.second->sending &&
             std::ranges::none_of(peers, [&](const Server& s) { return s.id == entry.first; });
    });
  }
  http::Handler& handler() override { return *this; }
  Result<void> set_tls(http::TlsClientOptions tls) override {
    return client_.set_tls(std::move(tls));
  }
  Task<void> stop() override {
    stopped_ = true;
    receiver_ = {};
    co_await tasks_.cancel_and_join();
  }

  Task<void> handle(http::Request request, http::Exchange& exchange) override {
    const Result<void> received = receive_post(request);
    if (received) {
      exchange.respond(http::Response{.status = 204});
      co_return;
    }
    const Error& error = received.error();
    const std::string peer =
        request.connection ? request.connection->peer_address : std::string("unknown");
    throttled_log_(peer, "rejected Raft request", error);
    const int status = error.code == Code::not_found            ? 404
                       : error.code == Code::forbidden          ? 403
                       : error.code == Code::method_not_allowed ? 405
                       : error.code == Code::too_large          ? 413
                                                                : 400;
    exchange.respond(http::Response::text(status, error.message + "\n"));
  }

 private:
  struct Peer {
    std::string address;
    std::deque<QueuedFrame> queue;
    std::size_t bytes = 0;
    bool sending = false;
  };

  // Each POST carries as many queued frames as fit. Oversized frames are fragmented.
  Task<void> send_all(std::shared_ptr<Peer> peer) {
    while (!peer->queue.empty()) {
      Result<void> outcome;
      if (peer->queue.front().bytes.size() > options_.max_post_bytes) {
        std::string frame = take_front(*peer);
        outcome = co_await send_fragments(peer, std::move(frame));
      } else {
        std::vector<std::string> frames;
        std::size_t bytes = 0;
        while (!peer->queue.empty() &&
               (frames.empty() ||
                bytes + peer->queue.front().bytes.size() <= options_.max_post_bytes)) {
          bytes += peer->queue.front().bytes.size();
          frames.push_back(take_front(*peer));
        }
        outcome = co_await post(peer, encode_frames(frames));
      }
      if (outcome) continue;
      throttled_log_(peer->address, "failed to reach Raft peer", outcome.error());
      // The queued frames will be stale by the time the peer is reachable.
      peer->queue.clear();
      peer->bytes = 0;
      co_await env_.clock->sleep_for(kRetryDelay);
    }
    peer->sending = false;
  }

  std::string take_front(Peer& peer) {
    std::string frame = std::move(peer.queue.front().bytes);
    peer.queue.pop_front();
    peer.bytes -= frame.size();
    return frame;
  }

  Task<Result<void>> send_fragments(std::shared_ptr<Peer> peer, std::string frame) {
    Fragment fragment;
    fragment.id = env_.random->next();
    const std::size_t limit = options_.max_post_bytes;
    fragment.count = static_cast<std::uint32_t>((frame.size() + limit - 1) / limit);
    for (; fragment.number < fragment.count; ++fragment.number) {
      fragment.bytes = std::string_view(frame).substr(fragment.number * limit, limit);
      SKIFF_CO_CHECK(co_await post(peer, encode_fragment(fragment)));
    }
    co_return Result<void>();
  }

  Task<Result<void>> post(std::shared_ptr<Peer> peer, std::string body) {
    http::ClientRequest request;
    request.method = http::Method::post;
    request.url = peer->address + std::string(kRaftPath);
    request.headers.add("Content-Type", "application/octet-stream");
    request.body = std::move(body);
    request.timeout = options_.timeout;
    request.max_body = 64U << 10U;
    SKIFF_CO_TRY(const auto response, co_await client_.request(std::move(request)));
    if (response.status == 204) co_return Result<void>();
    std::string response_text = response.body.substr(0, 200);
    while (!response_text.empty() && response_text.back() == '\n') response_text.pop_back();
    co_return unavailable(fmt::format("the peer returned {}: {}", response.status, response_text));
  }

  Result<void> receive_post(const http::Request& request) {
    if (request.path != kRaftPath) return Error{Code::not_found, "path not found"};
    SKIFF_CHECK(check_peer(request, options_.organization, env_.clock->wall()));
    if (request.method != http::Method::post)
      return Error{Code::method_not_allowed, "only POST is allowed"};
    SKIFF_TRY(const auto decoded, decode_post(request.body));
    for (const std::string_view frame : decoded.frames) {
      if (receiver_) receiver_(std::string(frame));
    }
    if (decoded.fragment) {
      SKIFF_TRY(auto whole, reassembler_.add(request.connection->client_certificate->common_name,
                                             *decoded.fragment, options_.max_frame_bytes));
      if (whole && receiver_) receiver_(std::move(*whole));
    }
    return {};
  }

  Env env_;
  HttpNetworkOptions options_;
  http::Client client_;
  Receiver receiver_;
  std::map<Id, std::shared_ptr<Peer>> peers_;
  Reassembler reassembler_;
  ThrottledLog throttled_log_;
  bool stopped_ = false;
  TaskGroup tasks_;
};

}  // namespace

std::unique_ptr<HttpNetwork> make_http_network(Env env, HttpNetworkOptions options) {
  return std::make_unique<Impl>(env, std::move(options));
}

Result<void> check_peer(const http::Request& request, std::string_view organization, WallTime now) {
  const auto& certificate = request.connection ? request.connection->client_certificate
                                               : std::optional<http::ClientCertificate>();
  if (!certificate) {
    const std::string reason =
        request.connection ? request.connection->client_certificate_error : std::string();
    return Error{Code::forbidden, "a server's client certificate is required" +
                                      (reason.empty() ? std::string() : ": " + reason)};
  }
  const auto& groups = certificate->organizations;
  if (std::ranges::find(groups, organization) == groups.end()) {
    return Error{Code::forbidden, "the certificate of " + certificate->common_name +
                                      " is not a server certificate of this cluster"};
  }
  if (certificate->not_after < now) {
    return Error{Code::forbidden,
                 "the certificate of " + certificate->common_name + " has expired"};
  }
  return {};
}

}  // namespace skiff::raft
