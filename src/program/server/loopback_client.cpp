#include "loopback_client.hpp"

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/stored_json.hpp"

namespace skiff::server {
namespace {

constexpr std::size_t kMaxResponse = 64 << 20;

// Buffers the response in memory.
class BufferedExchange : public http::Exchange {
 public:
  void respond(http::Response response) override {
    response_ = std::move(response);
    responded_ = true;
  }
  Task<Result<void>> start(http::Response response) override {
    respond(std::move(response));
    co_return Result<void>();
  }
  Task<Result<void>> write(http::Buffers part) override {
    if (http::total_size(response_.body) + http::total_size(part) > kMaxResponse) {
      aborted_ = true;
      co_return Error{Code::canceled, "the response is too long"};
    }
    for (http::Buffer& piece : part) response_.body.push_back(std::move(piece));
    co_return Result<void>();
  }
  void abort() noexcept override { aborted_ = true; }
  Task<Result<http::ByteStream*>> upgrade(http::Headers) override {
    co_return Error{Code::bad_request, "there is no connection to upgrade"};
  }
  bool responded() const noexcept override { return responded_; }

  Result<api::Value> document() const {
    const std::string body = http::join(response_.body);
    if (!responded_ || aborted_) return Error{Code::unavailable, "the response is incomplete"};
    if (response_.status / 100 != 2) return client::error_from_response(response_.status, body);
    return api::parse_stored_json(body);
  }

 protected:
  http::Response response_;
  bool responded_ = false;
  bool aborted_ = false;
};

// Ends the response once it contains a complete line.
class FirstLinesExchange final : public BufferedExchange {
 public:
  Task<Result<void>> start(http::Response response) override {
    respond(std::move(response));
    co_return stop_after_line();
  }
  Task<Result<void>> write(http::Buffers part) override {
    SKIFF_CO_CHECK(co_await BufferedExchange::write(std::move(part)));
    co_return stop_after_line();
  }
  Result<std::string> lines() const {
    if (!responded_) return Error{Code::unavailable, "no response received"};
    std::string body = http::join(response_.body);
    if (response_.status != 200) return client::error_from_response(response_.status, body);
    return body;
  }

 private:
  // Returning an error ends the response.
  Result<void> stop_after_line() const {
    const bool has_line = response_.status == 200 && http::join(response_.body).ends_with('\n');
    return has_line ? Result<void>(Error{Code::canceled, "canceled by the receiver"})
                    : Result<void>();
  }
};

}  // namespace

LoopbackClient::LoopbackClient(http::Handler& handler, std::string user,
                               std::vector<std::string> groups)
    : handler_(handler) {
  auto connection = std::make_shared<http::ConnectionInfo>();
  connection->peer_address = "127.0.0.1";
  http::ClientCertificate certificate;
  certificate.der = "of this process: " + user;  // only compared with others
  certificate.common_name = std::move(user);
  certificate.organizations = std::move(groups);
  certificate.not_after = WallTime::max();
  connection->client_certificate = std::move(certificate);
  connection_ = std::move(connection);
}

http::Request LoopbackClient::make_request(http::Method method, std::string path,
                                           Query query) const {
  http::Request request{method, std::string(http::name_of(method))};
  for (auto& [name, value] : query) request.query.add(std::move(name), std::move(value));
  request.target = http::percent_encode(path, "/");
  if (!request.query.empty()) request.target += "?" + request.query.to_string();
  request.path = std::move(path);
  request.headers.add("Accept", "application/json");
  request.headers.add("User-Agent", "skiff");
  request.connection = connection_;
  return request;
}

Task<Result<api::Value>> LoopbackClient::get(std::string path, Query query) const {
  BufferedExchange exchange;
  co_await handler_.handle(make_request(http::Method::get, path, query), exchange);
  co_return exchange.document();
}

Task<Result<api::Value>> LoopbackClient::send(http::Method method, std::string path, Query query,
                                              api::Value body, std::string content_type) const {
  http::Request request = make_request(method, std::move(path), std::move(query));
  request.headers.add("Content-Type", std::move(content_type));
  request.body = api::to_json(body);
  BufferedExchange exchange;
  co_await handler_.handle(std::move(request), exchange);
  co_return exchange.document();
}

Task<Result<std::string>> LoopbackClient::first_lines(std::string path, Query query) const {
  FirstLinesExchange exchange;
  co_await handler_.handle(make_request(http::Method::get, path, query), exchange);
  co_return exchange.lines();
}

}  // namespace skiff::server
