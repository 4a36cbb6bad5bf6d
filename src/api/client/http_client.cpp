// The API client over HTTPS.
#include "skiff/api/client/http_client.hpp"

#include <boost/asio/experimental/awaitable_operators.hpp>
#include <boost/asio/multiple_exceptions.hpp>
#include <unordered_map>

#include "skiff/api/client/reflector.hpp"
#include "skiff/api/client/request_encoding.hpp"
#include "skiff/api/client/watch_line.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/http/fixed_proxy.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::client {
namespace {

constexpr std::size_t kMaxEventBytes = 16U << 20U;
constexpr std::size_t kConcurrentWrites = 8;
// Servers send a bookmark about once a minute. TCP does not notice a proxy that has stopped
// forwarding.
constexpr Duration kMaxSilenceWithBookmarks = 5min;

std::string with_query(const Ref& ref, const http::Query& query) {
  std::string url = path_of(ref);
  if (!query.empty()) url += "?" + query.to_string();
  return url;
}

Result<ObjectPtr> parse_object(std::string body) {
  SKIFF_TRY(const Value checked, api::parse_stored_json(body));
  if (!checked.is_object()) return Error{Code::internal, "the server's response is not an object"};
  auto owner = std::make_shared<const std::string>(std::move(body));
  const std::string_view json = *owner;
  return api::Object::wrap(std::move(owner), json);
}

// Ends what is in progress on a server when the client switches to another one. The connections of
// a server that has failed might otherwise block for minutes, or deliver nothing without failing.
class ServerSession {
 public:
  explicit ServerSession(const Executor& executor) : ended_signal_(executor) {}

  void end() {
    ended_ = true;
    ended_signal_.notify_all();
  }
  // Cancelling `task` closes its connection.
  template <class T>
  static Task<Result<T>> run(std::shared_ptr<ServerSession> session, Task<Result<T>> task) {
    auto outcome = co_await race_for(std::move(task), session->wait());
    if (outcome) co_return std::move(*outcome);
    co_return Error{Code::unavailable, "the client switched to another server"};
  }

 private:
  Task<void> wait() {
    while (!ended_) co_await ended_signal_.wait();
  }

  bool ended_ = false;
  Signal ended_signal_;
};

// Parses a watch response, which has one JSON event per line.
class LineStream final : public WatchStream {
 public:
  LineStream(Clock& clock, std::unique_ptr<http::ResponseStream> stream,
             std::shared_ptr<ServerSession> session, std::optional<Duration> max_silence)
      : clock_(clock),
        stream_(std::move(stream)),
        session_(std::move(session)),
        max_silence_(max_silence) {}

  Task<Result<std::vector<WatchEvent>>> next() override {
    std::vector<WatchEvent> events;
    for (;;) {
      if (auto error = take_lines(events)) {
        if (events.empty()) co_return *error;
        failed_ = std::move(error);
        co_return events;
      }
      if (!events.empty()) co_return events;
      if (failed_) co_return *failed_;
      if (buffer_.size() > kMaxEventBytes) {
        co_return Error{Code::too_large, "a watch event is larger than 16 MiB"};
      }
      auto read =
          max_silence_ ? with_timeout(clock_, *max_silence_, "watch", read_more()) : read_more();
      SKIFF_CO_CHECK(co_await ServerSession::run(session_, std::move(read)));
    }
  }

 private:
  Task<Result<void>> read_more() {
    SKIFF_CO_TRY(const std::string more, co_await stream_->read());
    if (more.empty()) co_return Error{Code::unavailable, "the server ended the watch"};
    buffer_ += more;
    co_return Result<void>();
  }

  std::optional<Error> take_lines(std::vector<WatchEvent>& events) {
    std::size_t start = 0;
    std::optional<Error> error;
    for (auto end = buffer_.find('\n', scanned_); end != std::string::npos && !error;
         end = buffer_.find('\n', start)) {
      const std::string_view line = std::string_view(buffer_).substr(start, end - start);
      start = end + 1;
      if (line.empty()) continue;
      auto event = event_from_line(line);
      if (event) {
        events.push_back(std::move(*event));
      } else {
        error = event.error();
      }
    }
    buffer_.erase(0, start);
    scanned_ = buffer_.size();
    return error;
  }

  Clock& clock_;
  std::unique_ptr<http::ResponseStream> stream_;
  std::shared_ptr<ServerSession> session_;
  std::optional<Duration> max_silence_;
  std::string buffer_;
  std::size_t scanned_ = 0;  // no newline before this
  std::optional<Error> failed_;
};

}  // namespace

Result<WatchEvent> event_from_line(std::string_view line) {
  SKIFF_TRY(Value doc, api::parse_stored_json(line));
  const api::metav1::WatchEvent received(doc);
  const auto& type = received.type();
  if (type == "ERROR") return error_from_status(received.object());
  WatchEvent event;
  if (type == "ADDED") {
    event.type = WatchEvent::Type::added;
  } else if (type == "MODIFIED") {
    event.type = WatchEvent::Type::modified;
  } else if (type == "DELETED") {
    event.type = WatchEvent::Type::deleted;
  } else if (type == "BOOKMARK") {
    event.type = WatchEvent::Type::bookmark;
  } else {
    return Error{Code::internal, "a watch sent an event of unknown type \"" + type + "\""};
  }
  const Value* object = doc.find("object");
  if (object == nullptr || !object->is_object()) {
    return Error{Code::internal, "a watch sent an event without an object"};
  }
  event.revision = parse_revision(api::ObjectView(*object).resource_version());
  event.object = api::Object::make(*object);
  return event;
}

std::string path_of(const Ref& ref) {
  std::string path = ref.group.empty() ? "/api/" : "/apis/" + ref.group + "/";
  path += ref.version;
  if (!ref.ns.empty()) path += "/namespaces/" + http::percent_encode(ref.ns);
  path += "/" + ref.resource;
  if (!ref.name.empty()) path += "/" + http::percent_encode(ref.name);
  if (!ref.subresource.empty()) path += "/" + ref.subresource;
  return path;
}

struct HttpClient::State {
  State(Env e, ClusterAccess a, std::string agent)
      : env(e),
        access(std::move(a)),
        http(e, {.tls = access.tls, .user_agent = std::move(agent)}) {}

  Env env;
  ClusterAccess access;
  http::Client http;
  std::shared_ptr<ServerSession> session = std::make_shared<ServerSession>(env.executor);
  Result<void> connection;  // the last failure

  void record(const ResultBase& sent) {
    if (!sent && sent.error().code == Code::unavailable) connection = sent.error();
  }
  template <class T>
  Task<Result<T>> recorded(Task<Result<T>> sending) {
    Result<T> sent = co_await std::move(sending);
    record(sent);
    co_return sent;
  }

  http::ClientRequest complete(http::ClientRequest request) const {
    request.url = access.server + request.url;
    if (access.proxy_url.empty()) {
      http::allow_proxy(request);
    } else {
      http::require_proxy(request, access.proxy_url);
    }
    if (!access.token.empty()) request.headers.set("Authorization", "Bearer " + access.token);
    if (!request.headers.has("Accept")) request.headers.add("Accept", "application/json");
    if (log::enabled(log::Level::debug)) {
      log::debug("client", "request",
                 {{"method", http::name_of(request.method)}, {"url", request.url}});
    }
    return request;
  }

  // client-go's metrics. `status` is 0 if there was no response.
  void count(http::Method method, int status) const {
    if (env.metrics == nullptr) return;
    env.metrics
        ->counter(
            "rest_client_requests_total", "Number of requests to API servers.", {"code", "method"},
            {status == 0 ? "<error>" : fmt::to_string(status), std::string(http::name_of(method))})
        .add();
  }
  void observe(http::Method method, TimePoint began) const {
    if (env.metrics == nullptr) return;
    env.metrics
        ->histogram("rest_client_request_duration_seconds",
                    "Latency of requests to API servers in seconds, excluding watches.",
                    {0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60}, {"verb"},
                    {std::string(http::name_of(method))})
        .observe(std::chrono::duration<double>(env.clock->now() - began).count());
  }

  Task<Result<std::string>> call(http::Method method, std::string url, std::string body,
                                 std::string content_type) {
    http::ClientRequest request;
    request.method = method;
    request.url = std::move(url);
    request.max_body = api::kMaxListBytes;
    if (!body.empty()) {
      request.headers.add("Content-Type", std::move(content_type));
      request.body = std::move(body);
    }
    const TimePoint began = env.clock->now();
    Result<http::ClientResponse> sent =
        co_await ServerSession::run(session, http.request(complete(std::move(request))));
    count(method, sent ? sent->status : 0);
    observe(method, began);
    record(sent);
    SKIFF_CO_TRY(http::ClientResponse response, std::move(sent));
    if (response.status < 200 || response.status > 299) {
      co_return error_from_response(response.status, response.body);
    }
    co_return std::move(response.body);
  }

  Task<Result<ObjectPtr>> call_for_object(http::Method method, std::string url, std::string body,
                                          std::string content_type) {
    SKIFF_CO_TRY(std::string response,
                 co_await call(method, std::move(url), std::move(body), std::move(content_type)));
    co_return parse_object(std::move(response));
  }
};

HttpClient::HttpClient(Env env, ClusterAccess access, std::string user_agent)
    : state_(std::make_unique<State>(env, std::move(access), std::move(user_agent))) {}
HttpClient::~HttpClient() = default;

Result<void> HttpClient::check_connection() const {
  return annotate(state_->connection, "lost the connection to the server");
}

const ClusterAccess& HttpClient::access() const noexcept { return state_->access; }

Result<void> HttpClient::set_access(ClusterAccess access) {
  SKIFF_CHECK(state_->http.set_tls(access.tls));
  if (access.server != state_->access.server) {
    std::exchange(state_->session, std::make_shared<ServerSession>(state_->env.executor))->end();
  }
  state_->access = std::move(access);
  return {};
}

Task<Result<ObjectPtr>> HttpClient::get(Ref ref) {
  return state_->call_for_object(http::Method::get, path_of(ref), "", "");
}

Task<Result<List>> HttpClient::list(Ref ref, ListOptions options) {
  SKIFF_CO_TRY(
      const std::string body,
      co_await state_->call(http::Method::get, with_query(ref, query_of(options)), "", ""));
  SKIFF_CO_TRY(Value doc, api::parse_stored_json(body));
  co_return list_from_document(std::move(doc));
}

Task<Result<std::unique_ptr<WatchStream>>> HttpClient::watch(Ref ref, ListOptions options) {
  http::Query query = query_of(options);
  query.add("watch", "true");
  if (options.bookmarks) query.add("allowWatchBookmarks", "true");
  http::ClientRequest request;
  request.url = with_query(ref, query);
  const std::shared_ptr<ServerSession> session = state_->session;
  auto opened = co_await ServerSession::run(
      session, state_->http.stream(state_->complete(std::move(request))));
  state_->count(http::Method::get, opened ? (*opened)->status() : 0);
  SKIFF_CO_TRY(auto stream, std::move(opened));
  if (stream->status() != 200) {
    const int status = stream->status();
    SKIFF_CO_TRY(const std::string body, co_await stream->read_all(1U << 20U));
    co_return error_from_response(status, body);
  }
  const auto max_silence =
      options.bookmarks ? std::optional(kMaxSilenceWithBookmarks) : std::nullopt;
  co_return std::unique_ptr<WatchStream>(
      std::make_unique<LineStream>(*state_->env.clock, std::move(stream), session, max_silence));
}

Task<Result<ObjectPtr>> HttpClient::create(Ref ref, Value object, WriteOptions options) {
  // A subresource (binding, eviction) is posted below its object, an object to its collection.
  if (ref.subresource.empty()) ref.name.clear();
  return state_->call_for_object(http::Method::post, with_query(ref, query_of(options)),
                                 api::to_json(object), "application/json");
}

Task<Result<ObjectPtr>> HttpClient::update(Ref ref, Value object, WriteOptions options) {
  return state_->call_for_object(http::Method::put, with_query(ref.of(object), query_of(options)),
                                 api::to_json(object), "application/json");
}

Task<Result<ObjectPtr>> HttpClient::patch(Ref ref, api::PatchType type, Value patch,
                                          WriteOptions options) {
  return state_->call_for_object(http::Method::patch, with_query(ref, query_of(options)),
                                 api::to_json(patch), std::string(media_type(type)));
}

Task<Result<ObjectPtr>> HttpClient::remove(Ref ref, DeleteOptions options) {
  // Without a name, the path is that of the whole collection.
  if (ref.name.empty()) co_return bad_request("resource name may not be empty");
  co_return co_await state_->call_for_object(
      http::Method::delete_, path_of(ref), api::to_json(delete_body(options)), "application/json");
}

namespace {

// State shared by the workers of one batch.
struct Batch {
  std::vector<Write> writes;
  std::vector<Result<ObjectPtr>> results;
  std::vector<std::vector<std::size_t>> objects;  // the writes of each object, in their order
  std::size_t next = 0;                           // index into `objects`
};

std::vector<std::vector<std::size_t>> by_object(const std::vector<Write>& writes) {
  std::vector<std::vector<std::size_t>> out;
  std::unordered_map<std::string, std::size_t> known;
  for (std::size_t i = 0; i < writes.size(); ++i) {
    const Ref ref = writes[i].ref.of(writes[i].object).sub("");
    const auto [at, added] = known.try_emplace(path_of(ref), out.size());
    // A generated name cannot refer to the same object as another write.
    if (added || ref.name.empty()) {
      out.push_back({i});
    } else {
      out[at->second].push_back(i);
    }
  }
  return out;
}

Task<Result<ObjectPtr>> write_one(HttpClient* client, Write write) {
  switch (write.type) {
    case Write::Type::create:
      return client->create(std::move(write.ref), std::move(write.object));
    case Write::Type::update:
      return client->update(std::move(write.ref), std::move(write.object));
    case Write::Type::patch:
      return client->patch(std::move(write.ref), write.patch_type, std::move(write.object));
    case Write::Type::remove:
      break;
  }
  return client->remove(std::move(write.ref), std::move(write.delete_options));
}

Task<void> write_worker(HttpClient* client, Batch* batch) {
  while (batch->next < batch->objects.size()) {
    const std::vector<std::size_t> members = std::move(batch->objects[batch->next++]);
    for (const std::size_t i : members) {
      batch->results[i] = co_await write_one(client, std::move(batch->writes[i]));
    }
  }
}

// Avoids TaskGroup, because joining one would disable cancellation for the caller.
Task<void> write_concurrently(HttpClient* client, Batch* batch, std::size_t workers) {
  using namespace asio::experimental::awaitable_operators;  // NOLINT
  Task<void> one = write_worker(client, batch);
  if (workers <= 1) co_return co_await std::move(one);
  Task<void> others = write_concurrently(client, batch, workers - 1);
  std::exception_ptr error;
  try {
    co_await (std::move(one) && std::move(others));
  } catch (const asio::multiple_exceptions& several) {
    error = several.first_exception();
  }
  if (error) std::rethrow_exception(error);
}

}  // namespace

Task<std::vector<Result<ObjectPtr>>> HttpClient::batch(std::vector<Write> writes) {
  Batch batch;
  const Error canceled{Code::canceled, "the batch was canceled"};
  batch.results.assign(writes.size(), canceled);
  batch.objects = by_object(writes);
  batch.writes = std::move(writes);
  const std::size_t workers = std::min(kConcurrentWrites, batch.objects.size());
  if (workers > 0) co_await write_concurrently(this, &batch, workers);
  co_return std::move(batch.results);
}

Task<Result<http::ClientResponse>> HttpClient::request(http::ClientRequest request) {
  return state_->recorded(state_->http.request(state_->complete(std::move(request))));
}

Task<Result<std::unique_ptr<http::ResponseStream>>> HttpClient::stream(
    http::ClientRequest request) {
  return state_->recorded(state_->http.stream(state_->complete(std::move(request))));
}

Value delete_body(const DeleteOptions& options) {
  Value doc;
  const auto body = api::edit<api::metav1::DeleteOptions>(doc);
  body.set_api_version("v1").set_kind("DeleteOptions");
  body.set_grace_period_seconds(options.grace_period_seconds);
  if (!options.propagation_policy.empty()) {
    body.set_propagation_policy(
        api::metav1::DeletionPropagation::Constant{options.propagation_policy});
  }
  if (!options.uid.empty()) body.preconditions().set_uid(options.uid);
  if (!options.resource_version.empty()) {
    body.preconditions().set_resource_version(options.resource_version);
  }
  if (options.dry_run) body.dry_run().add("All");
  return doc;
}

}  // namespace skiff::client
