#include "server/http2_messages.hpp"

#include "parser.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::http {
namespace {

// Per-field overhead for SETTINGS_MAX_HEADER_LIST_SIZE (RFC 9113 section 6.5.2).
constexpr std::size_t kFieldCost = 32;

// Headers that handlers may not set: connection-specific ones (RFC 9113 section 8.2.2), and two
// that the server adds.
bool omitted(std::string_view name) noexcept {
  static constexpr std::string_view kNames[] = {
      "Connection",     "Keep-Alive", "Proxy-Connection", "Transfer-Encoding", "Upgrade",
      "Content-Length", "Date"};
  return std::any_of(std::begin(kNames), std::end(kNames),
                     [&](std::string_view n) { return iequals(n, name); });
}

}  // namespace

void IncomingRequest::reject(int status, std::string message) {
  if (!rejection_) rejection_ = {status, std::move(message)};
}

void IncomingRequest::add_field(std::string_view name, std::string_view value) {
  header_bytes_ += name.size() + value.size() + kFieldCost;
  if (rejection_) return;
  if (header_bytes_ > limits_.header_bytes) return reject(431, "the request header is too large");
  if (request_.headers.size() >= limits_.header_fields) {
    return reject(431, "the request has too many header fields");
  }
  if (name == ":method") {
    request_.method = parse_method(value);
    request_.method_name = value;
  } else if (name == ":path") {
    request_.target = value;
  } else if (name == ":authority") {
    request_.headers.add("Host", std::string(value));
  } else if (!name.starts_with(':')) {
    add_header(name, value);
  }
}

void IncomingRequest::add_header(std::string_view name, std::string_view value) {
  value = trim(value, " \t");  // as in HTTP/1.1
  // ":authority" takes precedence over Host.
  if (name == "host" && request_.headers.has("Host")) return;
  if (name != "cookie") return request_.headers.add(std::string(name), std::string(value));
  // Clients may cut cookies into pieces that compress better (RFC 9113 section 8.2.3).
  if (!cookies_.empty()) cookies_ += "; ";
  cookies_ += value;
}

void IncomingRequest::finish_header() {
  header_done_ = true;
  request_.version = Version::http2;
  if (!cookies_.empty()) request_.headers.add("cookie", std::exchange(cookies_, {}));
  if (rejection_) return;
  if (!request_.headers.has("Host")) return reject(400, "the request must have one Host header");
  if (request_.method == Method::connect) request_.target = request_.headers.get("Host");
  if (auto bad = split_target(request_)) reject(bad->status, std::move(bad->message));
}

void IncomingRequest::add_body(std::string_view bytes) {
  if (rejection_) return;
  if (request_.body.size() + bytes.size() > limits_.body_bytes) {
    return reject(413, "Request entity too large: limit exceeded");
  }
  request_.body += bytes;
}

bool IncomingRequest::expects_continue() const noexcept {
  return iequals(request_.headers.get("expect"), "100-continue");
}

void OutgoingFields::add(std::string_view name, std::string_view value) {
  text_ += lower(name);
  // A line break in a value would allow header injection behind an HTTP/1.1 proxy.
  for (const char c : value) text_ += c == '\r' || c == '\n' || c == '\0' ? ' ' : c;
  sizes_.push_back({name.size(), value.size()});
}

const std::vector<nghttp2_nv>& OutgoingFields::list() {
  list_.clear();
  auto* at = reinterpret_cast<std::uint8_t*>(text_.data());
  for (const Sizes& s : sizes_) {
    list_.push_back({at, at + s.name, s.name, s.value, NGHTTP2_NV_FLAG_NONE});
    at += s.name + s.value;
  }
  return list_;
}

OutgoingFields response_fields(int status, const Headers& headers,
                               std::optional<std::uint64_t> length, std::string_view date) {
  OutgoingFields fields;
  fields.add(":status", fmt::to_string(status));
  fields.add("date", date);
  for (const Headers::Field& f : headers) {
    if (!omitted(f.name)) fields.add(f.name, f.value);
  }
  if (length) fields.add("content-length", fmt::to_string(*length));
  return fields;
}

}  // namespace skiff::http
