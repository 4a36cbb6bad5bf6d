// Reads PEM text (RFC 7468) by the rules of Go's encoding/pem. OpenSSL's reader accepts other
// labels and a byte order mark, refuses empty lines, and loses the block after a truncated one.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace skiff {

struct PemBlock {
  std::string label;         // such as "CERTIFICATE"
  bool has_headers = false;  // lines of the form "Name: value" precede the content
  std::string bytes;

  bool is_certificate() const { return label == "CERTIFICATE" && !has_headers; }
  bool is_private_key() const { return label == "PRIVATE KEY" || label.ends_with(" PRIVATE KEY"); }
};

// The well-formed blocks, in order. All other text is skipped. Takes linear time.
std::vector<PemBlock> decode_pem(std::string_view text);

}  // namespace skiff
