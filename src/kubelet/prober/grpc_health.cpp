#include "prober/grpc_health.hpp"

#include <array>
#include <cstdint>

namespace skiff::kubelet {
namespace {

enum FrameType : unsigned {
  kData = 0,
  kHeaders = 1,
  kReset = 3,
  kSettings = 4,
  kPing = 6,
  kGoAway = 7,
};
constexpr unsigned kEndStream = 1;  // of DATA and HEADERS
constexpr unsigned kAck = 1;        // of SETTINGS and PING
constexpr unsigned kEndHeaders = 4;
constexpr unsigned kPadded = 8;
constexpr std::size_t kHeader = 9;
constexpr std::size_t kMaxFrame = 16384;   // as long as we announce nothing else
constexpr std::size_t kMaxMessage = 1024;  // the answer has one small number
constexpr std::size_t kMaxInput = 256 << 10;

std::string make_frame(unsigned type, unsigned flags, std::uint32_t stream,
                       std::string_view payload) {
  std::string out;
  const auto size = payload.size();
  for (const int shift : {16, 8, 0}) out += static_cast<char>(size >> shift);
  out += static_cast<char>(type);
  out += static_cast<char>(flags);
  for (const int shift : {24, 16, 8, 0}) out += static_cast<char>(stream >> shift);
  out += payload;
  return out;
}

// RFC 7541, 5.1: `bits` of the first byte belong to the number.
void put_number(std::string& out, std::uint8_t first, int bits, std::size_t number) {
  const std::size_t most = (std::size_t{1} << bits) - 1;
  if (number < most) {
    out += static_cast<char>(first | number);
    return;
  }
  out += static_cast<char>(first | most);
  for (number -= most; number >= 128; number /= 128) {
    out += static_cast<char>(number % 128 + 128);
  }
  out += static_cast<char>(number);
}

// A literal that nobody adds to a table; `name` is an index into HPACK's static table.
void put_header(std::string& out, std::size_t name, std::string_view value) {
  put_number(out, 0, 4, name);
  put_number(out, 0, 7, value.size());
  out += value;
}

const char* status_name(std::uint64_t status) {
  constexpr std::array<const char*, 4> kNames = {"UNKNOWN", "SERVING", "NOT_SERVING",
                                                 "SERVICE_UNKNOWN"};
  return status < kNames.size() ? kNames[status] : "an unknown status";
}

}  // namespace

std::string health_request(std::string_view authority, std::string_view service) {
  std::string headers;
  headers += '\x83';  // :method POST
  headers += '\x86';  // :scheme http
  put_header(headers, 4, "/grpc.health.v1.Health/Check");
  put_header(headers, 1, authority);
  put_header(headers, 31, "application/grpc");
  put_header(headers, 58, "kube-probe/1.36");
  put_number(headers, 0, 4, 0);  // a name that is not in the table follows
  for (const std::string_view text : {"te", "trailers"}) {
    put_number(headers, 0, 7, text.size());
    headers += text;
  }
  std::string request;  // HealthCheckRequest{service}
  if (!service.empty()) {
    request += '\x0a';
    std::size_t size = service.size();
    for (; size >= 128; size /= 128) request += static_cast<char>(size % 128 + 128);
    request += static_cast<char>(size);
    request += service;
  }
  std::string message(1, '\0');  // not compressed
  for (const int shift : {24, 16, 8, 0}) message += static_cast<char>(request.size() >> shift);
  message += request;
  // No header table and no pushes.
  constexpr std::string_view kSettingsText("\0\x01\0\0\0\0\0\x02\0\0\0\0", 12);
  return "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + make_frame(kSettings, 0, 0, kSettingsText) +
         make_frame(kHeaders, kEndHeaders, 1, headers) + make_frame(kData, kEndStream, 1, message);
}

std::string HealthAnswer::take(std::string_view bytes) {
  std::string reply;
  if (verdict_) return reply;
  input_ += bytes;
  std::size_t at = 0;
  while (!verdict_ && input_.size() - at >= kHeader) {
    const auto byte = [&](std::size_t i) { return static_cast<unsigned char>(input_[at + i]); };
    const std::size_t size = (std::size_t{byte(0)} << 16) | (std::size_t{byte(1)} << 8) | byte(2);
    if (size > kMaxFrame) {
      verdict_ = unavailable("the answer is not gRPC");
      break;
    }
    if (input_.size() - at < kHeader + size) break;
    frame(byte(3), byte(4), std::string_view(input_).substr(at + kHeader, size), reply);
    at += kHeader + size;
  }
  input_.erase(0, at);
  if (!verdict_ && input_.size() > kMaxInput) verdict_ = unavailable("the answer is too long");
  return reply;
}

void HealthAnswer::frame(unsigned type, unsigned flags, std::string_view payload,
                         std::string& reply) {
  switch (type) {
    case kSettings:
      if ((flags & kAck) == 0) reply += make_frame(kSettings, kAck, 0, "");
      return;
    case kPing:
      if ((flags & kAck) == 0) reply += make_frame(kPing, kAck, 0, payload);
      return;
    case kData:
      return data(flags, payload);
    case kHeaders:
      // Trailers without a message before them: the call failed.
      if ((flags & kEndStream) != 0) {
        verdict_ = unavailable(
            "health rpc probe failed: the server has no grpc.health.v1.Health, or does not know "
            "this service");
      }
      return;
    case kReset:
    case kGoAway:
      verdict_ = unavailable("health rpc probe failed: the server ended the connection");
      return;
    default:
      return;
  }
}

void HealthAnswer::data(unsigned flags, std::string_view payload) {
  if ((flags & kPadded) != 0) {
    const std::size_t padding = payload.empty() ? 0 : static_cast<unsigned char>(payload[0]);
    if (payload.size() < padding + 1) {
      verdict_ = unavailable("the answer is not gRPC");
      return;
    }
    payload = payload.substr(1, payload.size() - 1 - padding);
  }
  message_ += payload;
  judge_message();
  if (!verdict_ && ((flags & kEndStream) != 0 || message_.size() > kMaxMessage)) {
    verdict_ = unavailable("the answer is not gRPC");
  }
}

// compressed:u8 length:u32 message, where the message is HealthCheckResponse{status}.
void HealthAnswer::judge_message() {
  if (message_.size() < 5) return;
  const auto byte = [this](std::size_t i) { return static_cast<unsigned char>(message_[i]); };
  std::size_t size = 0;
  for (std::size_t i = 1; i < 5; ++i) size = size << 8 | byte(i);
  if (message_.size() - 5 < size) return;
  std::uint64_t status = 0;  // a field that is left out is zero
  if (byte(0) != 0 || (size > 0 && (size < 2 || byte(5) != 0x08))) {
    verdict_ = unavailable("the answer is not a HealthCheckResponse");
    return;
  }
  if (size > 0) status = byte(6);
  if (status == 1) {
    verdict_ = Result<void>();
  } else {
    verdict_ = unavailable(std::string("service unhealthy (responded with \"") +
                           status_name(status) + "\")");
  }
}

}  // namespace skiff::kubelet
