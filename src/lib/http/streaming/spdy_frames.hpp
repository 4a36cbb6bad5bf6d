// SPDY/3.1 frames (draft-mbelshe-httpbis-spdy-00, sections 2.2 and 2.6) from and to bytes. No I/O.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "skiff/lib/http/message.hpp"

struct z_stream_s;

namespace skiff::http::spdy {

enum class FrameType : std::uint16_t {
  data = 0,  // internal value: SPDY data frames have no type
  syn_stream = 1,
  syn_reply = 2,
  rst_stream = 3,
  settings = 4,
  ping = 6,
  go_away = 7,
  headers = 8,
  window_update = 9,
};

// An RST_STREAM status code.
constexpr std::uint32_t kCancel = 5;

struct Frame {
  FrameType type = FrameType::data;
  std::uint32_t stream = 0;  // for ping, its ID; for go_away, the last accepted stream
  bool last = false;         // the FIN flag
  std::uint32_t status = 0;  // of rst_stream and go_away
  Headers headers;           // of syn_stream, syn_reply and headers
  std::string_view data;     // of a data frame: the part received so far
};

// Decompresses the header blocks of one connection.
class Inflater {
 public:
  Inflater();
  Inflater(const Inflater&) = delete;
  Inflater& operator=(const Inflater&) = delete;
  ~Inflater();
  // Code::bad_request when it is broken or longer than `limit`.
  Result<std::string> inflate(std::string_view block, std::size_t limit);

 private:
  std::unique_ptr<z_stream_s> stream_;
};

class Decoder {
 public:
  // Consumes a frame, or the available part of a data frame, from `input`. Returns nullopt if more
  // input is needed. Skips unknown frames. Errors are fatal, because all headers share one
  // compression stream.
  Result<std::optional<Frame>> next(std::string_view& input);

  // Control frames are buffered whole, up to this size.
  static constexpr std::size_t kMaxControl = 64 * 1024;
  // The decoded headers of a frame. A name counts once for each of its values.
  static constexpr std::size_t kMaxHeaders = 100, kMaxHeaderBytes = 8 * 1024;

 private:
  Result<std::optional<Frame>> control(std::uint16_t type, std::uint8_t flags,
                                       std::string_view body);
  std::optional<Frame> data(std::string_view& input);
  Result<Headers> headers(std::string_view block);

  Inflater inflater_;
  std::uint32_t data_left_ = 0;  // of the data frame under way
  std::uint32_t data_stream_ = 0;
  bool in_data_ = false;
  bool data_last_ = false;
};

class Encoder {
 public:
  Encoder();
  Encoder(const Encoder&) = delete;
  Encoder& operator=(const Encoder&) = delete;
  ~Encoder();

  // Frames must be sent in the order in which they were made.
  std::string syn_stream(std::uint32_t stream, const Headers& headers, bool last);
  std::string syn_reply(std::uint32_t stream, const Headers& headers);

  // The eight bytes before a data frame's `size` (less than 16 MiB) bytes.
  static std::string data_head(std::uint32_t stream, std::size_t size, bool last);
  static std::string rst_stream(std::uint32_t stream, std::uint32_t status);
  static std::string ping(std::uint32_t number);
  static std::string go_away(std::uint32_t last_stream);

 private:
  std::string compress(const Headers& headers);
  std::unique_ptr<z_stream_s> stream_;
};

// The initial header compression dictionary.
const std::string& dictionary();

}  // namespace skiff::http::spdy
