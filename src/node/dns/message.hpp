// Parses and encodes DNS messages (RFC 1035, RFC 6891).
//
// Names are stored in uncompressed wire format: length-prefixed labels and a terminating zero, 255
// bytes at most. They may contain any byte and preserve case. Lengths are below 'A', so lower() and
// iequals() apply to whole names.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::dns {

using Name = std::string;

// "web.default.svc" or "web.default.svc." to its wire form; invalid for labels that are empty or
// longer than 63 bytes.
Result<Name> name_from_text(std::string_view text);
// For logs and tests: "web.default.svc."; dots and unprintable bytes within a label as \DDD.
std::string text_of(std::string_view name);
// Whether `name` is `zone` or below it.
bool is_subdomain(std::string_view name, std::string_view zone) noexcept;
// Views into `name`, from the left.
std::vector<std::string_view> labels_of(std::string_view name);

// Types and classes are plain numbers, since most are only forwarded.
namespace type {
inline constexpr std::uint16_t a = 1, ns = 2, cname = 5, soa = 6, ptr = 12, mx = 15, txt = 16,
                               aaaa = 28, srv = 33, opt = 41, ixfr = 251, axfr = 252, any = 255;
}
inline constexpr std::uint16_t kClassIn = 1;

enum class Rcode : std::uint16_t {
  ok = 0,
  format_error = 1,
  server_failure = 2,
  no_such_name = 3,
  not_implemented = 4,
  refused = 5,
  bad_version = 16,  // of EDNS
};

struct Question {
  Name name;
  std::uint16_t type = 0;
  std::uint16_t klass = kClassIn;
};

struct Record {
  Name name;
  std::uint16_t type = 0;
  std::uint16_t klass = kClassIn;
  std::uint32_t ttl = 0;  // seconds
  std::string data;       // wire format, with names uncompressed
};

// The contents of the OPT record. Its options are ignored.
struct Edns {
  std::uint16_t payload = 1232;  // the largest datagram that the sender accepts
  std::uint8_t version = 0;
  bool dnssec_ok = false;
};

struct Message {
  std::uint16_t id = 0;
  std::uint8_t opcode = 0;
  bool response = false;
  bool authoritative = false;
  bool truncated = false;
  bool recursion_desired = false;
  bool recursion_available = false;
  bool authentic_data = false;     // AD
  bool checking_disabled = false;  // CD
  Rcode rcode = Rcode::ok;
  Question question;
  std::vector<Record> answer, authority, additional;
  std::optional<Edns> edns;
};

inline constexpr std::size_t kHeaderSize = 12;
inline constexpr std::size_t kMaxMessage = 65'535;
inline constexpr std::uint16_t kEdnsUdpSize = 1232;  // avoids fragmentation (RFC 9715)

// Fails with bad_request if the message is malformed or does not have exactly one question.
Result<Message> parse_message(std::string_view packet);

// Encodes at most `limit` bytes, and sets `truncated` if records had to be omitted.
std::string encode(const Message& message, std::size_t limit = kMaxMessage);

// Append in network byte order.
void append_u16(std::string& to, std::uint16_t v);
void append_u32(std::string& to, std::uint32_t v);

}  // namespace skiff::dns
