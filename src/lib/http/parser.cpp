#include "parser.hpp"

#include <boost/beast/http/basic_parser.hpp>
#include <boost/beast/http/error.hpp>
#include <boost/version.hpp>

#include "skiff/lib/base/text.hpp"

namespace skiff::http {
namespace {

namespace beast = boost::beast::http;
using boost::beast::string_view;
using ErrorCode = boost::beast::error_code;

std::string_view std_view(string_view text) noexcept { return {text.data(), text.size()}; }

// A refused message stops Beast with this code; the reason is in `rejection`.
ErrorCode stop() { return beast::make_error_code(beast::error::bad_value); }

// Bodies grow as they arrive: a length that is only announced must not cost memory.
constexpr std::size_t kReserve = 64 * 1024;
// Chunk headers, extensions and trailers that a body may carry beside itself.
constexpr std::size_t kFramingAllowance = 64 * 1024;
constexpr std::size_t kMaxChunkHeader = 16 * 1024;

// The shortest final chunk is "0" and two CRLFs. Beast's parser asserts if it is given a shorter
// prefix twice, so such input is held back.
constexpr std::size_t kMinChunkEnd = 5;

template <class Message>
bool too_short(const Message& m, std::string_view input) {
  return m.is_header_done() && !m.is_done() && m.chunked() && input.starts_with('0') &&
         input.size() < kMinChunkEnd;
}

Rejection rejection_of(const ErrorCode& ec) {
  if (ec == beast::error::header_limit) return {431, "the request header is too large"};
  if (ec == beast::error::body_limit) return {413, "Request entity too large: limit exceeded"};
  if (ec == beast::error::bad_content_length || ec == beast::error::multiple_content_length ||
      ec == beast::error::bad_transfer_encoding) {
    return {400, "the request's Content-Length and Transfer-Encoding are invalid or conflicting"};
  }
  if (ec == beast::error::bad_chunk || ec == beast::error::bad_chunk_extension) {
    return {400, "the chunked request body is malformed"};
  }
  return {400, "malformed HTTP request: " + ec.message()};
}

// Trailers are dropped. Before Boost 1.90, they arrive in on_field_impl().
template <bool IsRequest>
class BeastParser : public beast::basic_parser<IsRequest> {
  void on_request_impl(beast::verb, string_view, string_view, int, ErrorCode&) override {}
  void on_response_impl(int, string_view, int, ErrorCode&) override {}
  void on_chunk_header_impl(std::uint64_t, string_view, ErrorCode&) override {}
  void on_finish_impl(ErrorCode&) override {}
  std::size_t on_chunk_body_impl(std::uint64_t, string_view body, ErrorCode& ec) override {
    return this->on_body_impl(body, ec);
  }
#if BOOST_VERSION >= 109000
  void on_trailer_field_impl(beast::field /*field*/, string_view /*name*/, string_view /*value*/,
                             ErrorCode& /*ec*/) override {}
#endif
};

class RequestMessage final : public BeastParser<true> {
 public:
  RequestMessage(const Limits& limits, const RequestParser::ShouldStream& should_stream)
      : limits_(limits), should_stream_(should_stream) {
    eager(true);
    header_limit(static_cast<std::uint32_t>(limits.header_bytes));
    body_limit(boost::none);  // known after the header
  }

  Request request;
  Rejection rejection{0, ""};
  std::size_t header_bytes = 0;
  std::uint64_t body_bytes = 0;
  std::uint64_t body_section_bytes = 0;  // with framing
  bool expects_continue = false;
  bool streamed = false;

 private:
  void reject(int status, std::string message, ErrorCode& ec) {
    rejection = {status, std::move(message)};
    ec = stop();
  }

  void on_request_impl(beast::verb /*verb*/, string_view method, string_view target, int version,
                       ErrorCode& /*ec*/) override {
    request.method = http::parse_method(std_view(method));
    request.method_name = std_view(method);
    request.target = std_view(target);
    request.version = version == 10 ? Version::http1_0 : Version::http1_1;
    request.headers.reserve(8);
  }

  void on_field_impl(beast::field /*field*/, string_view name, string_view value,
                     ErrorCode& ec) override {
    // Trailers must not pass for header fields (RFC 9110 section 6.5.1): they are dropped.
    if (header_complete_) return;
    if (request.headers.size() >= limits_.header_fields) {
      return reject(431, "the request has too many header fields", ec);
    }
    request.headers.add(std::string(std_view(name)), std::string(std_view(value)));
  }

  void on_header_impl(ErrorCode& ec) override {
    header_complete_ = true;
    check_framing(ec);
    if (!ec) check_host(ec);
    if (ec) return;
    if (auto bad = split_target(request)) return reject(bad->status, std::move(bad->message), ec);
    if (request.version == Version::http1_1) {
      expects_continue = iequals(request.headers.get("Expect"), "100-continue");
    }
    const bool has_body = chunked() || content_length().value_or(0) > 0;
    streamed = has_body && should_stream_ && should_stream_(request);
    if (streamed) return;
    if (content_length().value_or(0) > limits_.body_bytes) ec = beast::error::body_limit;
    body_limit(limits_.body_bytes);
  }

  void check_framing(ErrorCode& ec) {
    const auto codings = request.headers.all("Transfer-Encoding");
    if (codings.empty()) return;
    if (codings.size() > 1 || request.version == Version::http1_0) {
      return reject(400, "the request has more than one Transfer-Encoding, or has it in HTTP/1.0",
                    ec);
    }
    if (!iequals(codings.front(), "chunked")) {
      return reject(501, "only the transfer encoding \"chunked\" is supported", ec);
    }
  }

  void check_host(ErrorCode& ec) {
    const auto hosts = std::ranges::count_if(
        request.headers, [](const Headers::Field& field) { return iequals(field.name, "Host"); });
    if (hosts > 1 || (hosts == 0 && request.version == Version::http1_1)) {
      reject(400, "the request must have one Host header", ec);
    }
  }

  void on_body_init_impl(const boost::optional<std::uint64_t>& length, ErrorCode& /*ec*/) override {
    request.body.reserve(std::min<std::size_t>(length.value_or(0), kReserve));
  }
  std::size_t on_body_impl(string_view body, ErrorCode& /*ec*/) override {
    request.body += std_view(body);
    body_bytes += body.size();
    return body.size();
  }

  const Limits& limits_;
  const RequestParser::ShouldStream& should_stream_;
  bool header_complete_ = false;
};

class ResponseMessage final : public BeastParser<false> {
 public:
  ResponseMessage(std::size_t max_header_bytes, bool no_body)
      : max_fields_(std::max(kMinFields, max_header_bytes / sizeof(Headers::Field))) {
    eager(true);
    skip(no_body);
    header_limit(static_cast<std::uint32_t>(max_header_bytes));
    body_limit(boost::none);
  }
  int code = 0;
  Headers headers;
  std::string body;

 private:
  // A short field takes many times more memory than its bytes.
  static constexpr std::size_t kMinFields = 256;
  std::size_t max_fields_, fields_ = 0;

  void on_response_impl(int status, string_view /*reason*/, int /*version*/,
                        ErrorCode& /*ec*/) override {
    code = status;
    headers.reserve(8);
  }
  void on_field_impl(beast::field /*field*/, string_view name, string_view value,
                     ErrorCode& ec) override {
    if (header_complete_) return;
    if (++fields_ > max_fields_) {
      ec = beast::make_error_code(beast::error::header_limit);
    } else {
      headers.add(std::string(std_view(name)), std::string(std_view(value)));
    }
  }
  void on_header_impl(ErrorCode& ec) override {
    header_complete_ = true;
    const auto codings = headers.all("Transfer-Encoding");
    if (!codings.empty() && (codings.size() > 1 || !iequals(codings.front(), "chunked"))) {
      ec = beast::make_error_code(beast::error::bad_transfer_encoding);
    }
  }
  void on_body_init_impl(const boost::optional<std::uint64_t>& length, ErrorCode& /*ec*/) override {
    body.reserve(std::min<std::size_t>(length.value_or(0), kReserve));
  }
  std::size_t on_body_impl(string_view bytes, ErrorCode& /*ec*/) override {
    body += std_view(bytes);
    return bytes.size();
  }

  bool header_complete_ = false;
};

// Go and nginx accept two deviations in a response header that Beast refuses, and that CGI scripts
// and minimal servers produce: a bare LF as the line ending (RFC 9112 section 2.2), and a status
// line that ends after the code. Requests and chunk framing get no such leniency.
class IrregularHeader {
 public:
  // Returns the length of the header at the start of `input`, or 0 if it is incomplete. Once
  // found() is true, each call must repeat the previous input.
  std::size_t scan(std::string_view input) {
    if (!found_) scanned_ = 0;
    for (std::size_t end = 0; (end = input.find('\n', scanned_)) != std::string_view::npos;) {
      const std::string_view line = input.substr(scanned_, end - scanned_);
      found_ = found_ || !line.ends_with('\r') || ends_after_code(without_cr(line));
      scanned_ = end + 1;
      if (without_cr(line).empty()) return scanned_;
    }
    return 0;
  }
  bool found() const noexcept { return found_; }
  // Beast would refuse this prefix before scan() sees the end of the line.
  static bool is_undecided(std::string_view input) {
    return input.ends_with('\r') && ends_after_code(without_cr(input));
  }

  static std::string repaired(std::string_view header) {
    std::string out;
    for (std::size_t end = 0; (end = header.find('\n')) != std::string_view::npos;) {
      const std::string_view line = without_cr(header.substr(0, end));
      out.append(line) += ends_after_code(line) ? " \r\n" : "\r\n";
      header.remove_prefix(end + 1);
    }
    return out;
  }

 private:
  static std::string_view without_cr(std::string_view line) {
    return line.ends_with('\r') ? line.substr(0, line.size() - 1) : line;
  }
  static bool ends_after_code(std::string_view line) {
    return line.starts_with("HTTP/") && line.size() == std::string_view("HTTP/1.1 200").size();
  }

  bool found_ = false;
  std::size_t scanned_ = 0;
};

// The host of an absolute URL replaces the Host header (RFC 9112 section 3.2.2).
std::optional<Rejection> to_origin_form(Request& request) {
  std::string_view rest = request.target;
  const std::string_view scheme = next_token(rest, ':');
  if ((!iequals(scheme, "http") && !iequals(scheme, "https")) || !rest.starts_with("//")) {
    return Rejection{400, "the request target is not a path"};
  }
  rest.remove_prefix(2);
  const std::string_view authority = rest.substr(0, rest.find_first_of("/?"));
  if (authority.empty() || authority.find_first_of("@#") != std::string_view::npos) {
    return Rejection{400, "the request target has an invalid host"};
  }
  rest.remove_prefix(authority.size());
  request.headers.set("Host", std::string(authority));
  request.target = (rest.starts_with('/') ? "" : "/") + std::string(rest);
  return std::nullopt;
}

// Go's server drops the other pairs. A proxy passes them on in the target, as in `?discount=5%`.
Query well_formed_pairs(std::string_view text) {
  if (auto all = Query::parse(text)) return std::move(*all);
  Query out;
  while (!text.empty()) {
    const auto pair = Query::parse(next_token(text, '&'));
    if (pair && !pair->empty()) out.add(pair->begin()->first, pair->begin()->second);
  }
  return out;
}

}  // namespace

std::optional<Rejection> split_target(Request& request) {
  std::string_view rest = request.target;
  if (!rest.starts_with('/')) {
    if (request.method == Method::connect || (rest == "*" && request.method == Method::options)) {
      request.path = rest;
      return std::nullopt;
    }
    if (auto bad = to_origin_form(request)) return bad;
    rest = request.target;
  }
  const std::size_t question = std::min(rest.find('?'), rest.size());
  auto path = percent_decode(rest.substr(0, question));
  if (!path) return Rejection{400, path.error().message};
  request.path = std::move(*path);
  if (question == rest.size()) return std::nullopt;
  request.query = well_formed_pairs(rest.substr(question + 1));
  return std::nullopt;
}

struct RequestParser::Impl {
  Impl(const Limits& l, ShouldStream s) : limits(l), should_stream(std::move(s)) {
    message.emplace(limits, should_stream);
  }
  Limits limits;
  ShouldStream should_stream;
  std::optional<RequestMessage> message;  // Beast's parsers serve one message each

  ParseStep fail(std::size_t consumed, Rejection rejection) {
    message->rejection = std::move(rejection);
    return {consumed, ParseStatus::failed};
  }
};

RequestParser::RequestParser(const Limits& limits, ShouldStream should_stream)
    : impl_(std::make_unique<Impl>(limits, std::move(should_stream))) {}
RequestParser::~RequestParser() = default;

ParseStep RequestParser::feed(std::string_view input) {
  RequestMessage& m = *impl_->message;
  if (too_short(m, input)) return {0, ParseStatus::need_more};
  const bool in_header = !m.is_header_done();
  const std::uint64_t body_before = m.body_bytes;
  ErrorCode ec;
  const std::size_t used = m.put(boost::asio::const_buffer(input.data(), input.size()), ec);
  const std::size_t left = input.size() - used;
  if (ec && ec != beast::error::need_more) {
    return impl_->fail(used, m.rejection.status != 0 ? m.rejection : rejection_of(ec));
  }
  const std::size_t body_grown = m.body_bytes - body_before;
  if (in_header) m.header_bytes += used - std::min(used, body_grown);
  if (!m.is_header_done()) {
    // Beast's own limit counts only the field it is reading.
    if (m.header_bytes + left > impl_->limits.header_bytes) {
      return impl_->fail(used, {431, "the request header is too large"});
    }
    return {used, ParseStatus::need_more};
  }
  if (!in_header) m.body_section_bytes += used;
  if (m.body_section_bytes > kFramingAllowance + 9 * m.body_bytes ||
      (ec && left > kMaxChunkHeader)) {
    return impl_->fail(used, {400, "the chunked request body has too much framing overhead"});
  }
  return {used, m.is_done() ? ParseStatus::complete : ParseStatus::need_more};
}

bool RequestParser::header_done() const noexcept { return impl_->message->is_header_done(); }
bool RequestParser::body_started() const noexcept { return impl_->message->body_bytes > 0; }
bool RequestParser::expects_continue() const noexcept { return impl_->message->expects_continue; }
bool RequestParser::keep_alive() const noexcept { return impl_->message->keep_alive(); }
bool RequestParser::complete() const noexcept { return impl_->message->is_done(); }
bool RequestParser::is_streamed() const noexcept { return impl_->message->streamed; }
const Request& RequestParser::request() const noexcept { return impl_->message->request; }
const Rejection& RequestParser::rejection() const noexcept { return impl_->message->rejection; }

Request RequestParser::take() {
  Request request = std::move(impl_->message->request);
  impl_->message.emplace(impl_->limits, impl_->should_stream);
  return request;
}

Request RequestParser::take_header() {
  std::string body = take_body();
  Request request = std::exchange(impl_->message->request, Request());
  impl_->message->request.body = std::move(body);
  return request;
}

std::string RequestParser::take_body() {
  return std::exchange(impl_->message->request.body, std::string());
}

struct ResponseParser::Impl {
  Impl(std::size_t max_header, bool no_body)
      : max_header_bytes(max_header), message(max_header, no_body) {}
  std::size_t max_header_bytes;
  std::size_t header_bytes = 0;
  std::string error_message;
  ResponseMessage message;
  IrregularHeader irregular;

  ParseStep put(std::string_view input);
  ParseStep fail_as_too_large() {
    error_message = "the response's header is too large";
    return {0, ParseStatus::failed};
  }
};

ResponseParser::ResponseParser(std::size_t max_header_bytes, bool no_body)
    : impl_(std::make_unique<Impl>(max_header_bytes, no_body)) {}
ResponseParser::~ResponseParser() = default;

ParseStep ResponseParser::Impl::put(std::string_view input) {
  ResponseMessage& m = message;
  if (too_short(m, input)) return {0, ParseStatus::need_more};
  ErrorCode ec;
  const std::size_t used = m.put(boost::asio::const_buffer(input.data(), input.size()), ec);
  if (ec == beast::error::header_limit) return fail_as_too_large();
  if (ec && ec != beast::error::need_more) {
    error_message = "the response is not HTTP: " + ec.message();
    return {used, ParseStatus::failed};
  }
  if (!m.is_header_done()) {
    header_bytes += used;
    if (header_bytes + (input.size() - used) > max_header_bytes) return fail_as_too_large();
  } else if (ec && input.size() - used > kMaxChunkHeader) {
    error_message = "the response's chunked body is malformed";
    return {used, ParseStatus::failed};
  }
  return {used, m.is_done() ? ParseStatus::complete : ParseStatus::need_more};
}

ParseStep ResponseParser::feed(std::string_view input) {
  if (header_done()) return impl_->put(input);
  if (IrregularHeader::is_undecided(input)) return {0, ParseStatus::need_more};
  const std::size_t length = impl_->irregular.scan(input);
  if (!impl_->irregular.found()) return impl_->put(input);
  if (impl_->header_bytes + (length > 0 ? length : input.size()) > impl_->max_header_bytes) {
    return impl_->fail_as_too_large();
  }
  if (length == 0) return {0, ParseStatus::need_more};
  ParseStep step = impl_->put(IrregularHeader::repaired(input.substr(0, length)));
  step.consumed = 0;
  if (step.status == ParseStatus::need_more && !header_done()) {
    impl_->error_message = "the response is not HTTP";
    step.status = ParseStatus::failed;
  }
  if (step.status == ParseStatus::need_more && length < input.size()) {
    step = impl_->put(input.substr(length));
  }
  return {length + step.consumed, step.status};
}

ParseStatus ResponseParser::finish() {
  ResponseMessage& m = impl_->message;
  ErrorCode ec;
  if (m.is_done()) return ParseStatus::complete;
  if (m.got_some()) m.put_eof(ec);
  if (!m.got_some() || ec) {
    impl_->error_message = m.got_some() || impl_->irregular.found()
                               ? "the server closed the connection in the middle of its response"
                               : "the server closed the connection without a response";
    return ParseStatus::failed;
  }
  return ParseStatus::complete;
}

bool ResponseParser::header_done() const noexcept { return impl_->message.is_header_done(); }
bool ResponseParser::keep_alive() const noexcept { return impl_->message.keep_alive(); }
int ResponseParser::status() const noexcept { return impl_->message.code; }
const Headers& ResponseParser::headers() const noexcept { return impl_->message.headers; }
std::string& ResponseParser::body() noexcept { return impl_->message.body; }
const std::string& ResponseParser::error_message() const noexcept { return impl_->error_message; }

}  // namespace skiff::http
