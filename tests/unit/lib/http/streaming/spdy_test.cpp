#include <zlib.h>

#include "skiff/lib/http/channels.hpp"
#include "streaming/spdy_frames.hpp"
#include "unit/lib/http/fixture.hpp"

namespace spdy_test {

using namespace skiff;
using namespace skiff::http;
using namespace skiff::http::test;
using spdy::Decoder;
using spdy::Encoder;
using spdy::Frame;
using spdy::FrameType;

namespace {

Headers stream_headers(std::string type) {
  Headers headers;
  headers.add("streamType", std::move(type));
  headers.add("port", "80");
  return headers;
}

// Everything that `bytes` holds, shown `piece` bytes at a time.
std::string describe(std::string_view bytes, std::size_t piece) {
  Decoder decoder;
  std::string out;
  std::string input;
  for (std::size_t at = 0; at < bytes.size(); at += piece) {
    input += bytes.substr(at, piece);
    std::string_view rest = input;
    for (auto frame = decoder.next(rest); frame && *frame; frame = decoder.next(rest)) {
      const Frame& f = **frame;
      if (f.type == FrameType::data) {
        out += f.data;
        if (f.last) out += "|";
        continue;
      }
      out += "[" + std::to_string(static_cast<int>(f.type)) + " " + std::to_string(f.stream);
      for (const Headers::Field& h : f.headers) out += " " + h.name + "=" + h.value;
      out += "]";
    }
    input.erase(0, input.size() - rest.size());
  }
  return out;
}

}  // namespace

TEST_CASE("both sides of SPDY begin with the same dictionary") {
  const std::string& words = spdy::dictionary();
  CHECK(words.size() == 1423);
  // Its number in the headers of zlib streams.
  CHECK(::adler32(1, reinterpret_cast<const Bytef*>(words.data()),
                  static_cast<uInt>(words.size())) == 0xe3c6a7c2);
}

TEST_CASE("SPDY frames are parsed across arbitrary chunks") {
  Encoder encoder;
  std::string bytes = encoder.syn_stream(1, stream_headers("data"), false);
  bytes += encoder.syn_stream(3, stream_headers("error"), true);
  bytes += Encoder::data_head(1, 5, false) + "hello" + Encoder::data_head(1, 0, true);
  bytes += Encoder::ping(7) + Encoder::rst_stream(1, spdy::kCancel) + Encoder::go_away(3);
  const std::string wanted =
      "[1 1 streamtype=data port=80][1 3 streamtype=error port=80]hello|[6 7][3 1][7 3]";
  for (const std::size_t piece : {std::size_t{1}, std::size_t{2}, std::size_t{9}, bytes.size()}) {
    CHECK(describe(bytes, piece) == wanted);
  }
}

TEST_CASE("broken SPDY frames are refused") {
  const auto refused = [](std::string bytes) {
    Decoder decoder;
    std::string_view rest = bytes;
    return !decoder.next(rest);
  };
  CHECK(refused(std::string("\x80\x02\0\1\0\0\0\0", 8)));             // version 2
  CHECK(refused(std::string("\x80\x03\0\1\0\xff\xff\xff", 8)));       // too long
  CHECK(refused(std::string("\x80\x03\0\1\0\0\0\2xx", 10)));          // too short
  CHECK(refused(std::string("\x80\x03\0\2\0\0\0\6\0\0\0\1xx", 14)));  // not compressed
  CHECK(!refused(std::string("\x80\x03\0\4\0\0\0\0", 8)));            // settings are left out
}

TEST_CASE("a name counts once for each of its values") {
  const auto is_decoded = [](std::size_t name_bytes, std::size_t values) {
    Headers headers;
    headers.add(std::string(name_bytes, 'n'), std::string(values, '\0'));
    const std::string bytes = Encoder().syn_stream(1, headers, false);
    std::string_view rest = bytes;
    return Decoder().next(rest).has_value();
  };
  CHECK(is_decoded(10, Decoder::kMaxHeaders));
  CHECK(!is_decoded(10, Decoder::kMaxHeaders + 1));
  CHECK(!is_decoded(Decoder::kMaxHeaderBytes / 2, 3));
}

TEST_CASE("headers that decompress beyond the limit are rejected") {
  Headers headers;
  headers.add("a", std::string(200'000, 'a'));
  Encoder encoder;
  const std::string bytes = encoder.syn_stream(1, headers, false);
  CHECK(bytes.size() < Decoder::kMaxControl);
  Decoder decoder;
  std::string_view rest = bytes;
  CHECK(!decoder.next(rest));
}

namespace {

// Serves one SPDY connection and echoes each stream in upper case.
class UpperCaseHandler final : public Handler {
 public:
  explicit UpperCaseHandler(Env env) : env_(env) {}
  Task<void> handle(Request, Exchange& exchange) override {
    Headers headers;
    headers.add("Upgrade", "SPDY/3.1");
    auto bytes = co_await exchange.upgrade(std::move(headers));
    if (!bytes) co_return;
    const auto channels = spdy_channels(env_, *bytes);
    for (;;) {
      auto event = co_await channels->next();
      if (!event) co_return;
      if (event->type == Channels::Event::Type::opened) {
        opened += event->headers.get("streamtype");
      } else if (event->type == Channels::Event::Type::ended) {
        if (!co_await channels->finish(event->channel)) co_return;
      } else {
        std::string text = std::move(event->bytes);
        for (char& c : text) c = static_cast<char>(std::toupper(c));
        if (!co_await channels->write(event->channel, std::move(text))) co_return;
      }
    }
  }
  std::string opened;

 private:
  Env env_;
};

}  // namespace

TEST_CASE("SPDY streams are channels") {
  Loop loop;
  UpperCaseHandler handler(loop.env);
  TestServer server(loop.env, handler, plain_options());
  REQUIRE(server.listen().has_value());
  const auto talk = [](Loop* l, TestServer* s) -> Task<void> {
    Client client(l->env);
    ClientRequest request = get(url_of(*s, "/"));
    request.headers.add("Upgrade", "SPDY/3.1");
    auto response = co_await client.stream(std::move(request));
    REQUIRE(response.has_value());
    CHECK((*response)->status() == 101);
    CHECK((*response)->headers().get("Upgrade") == "SPDY/3.1");
    const auto bytes = (*response)->upgraded();
    response->reset();
    Encoder encoder;
    std::string requested = encoder.syn_stream(1, stream_headers("data"), false);
    requested += Encoder::ping(1) + Encoder::data_head(1, 5, true) + "hello";
    Buffers out;
    out.emplace_back(std::move(requested));
    const Result<void> written = co_await bytes->write(std::move(out));
    REQUIRE(written.has_value());
    std::string got;
    while (got.size() < 4 || !describe(got, got.size()).ends_with('|')) {
      auto part = co_await bytes->read();
      REQUIRE(part.has_value());
      REQUIRE(!part->empty());
      got += *part;
    }
    CHECK(describe(got, got.size()) == "[2 1][6 1]HELLO|");
    bytes->finish();
    const auto end = co_await bytes->read();
    REQUIRE(end.has_value());
    CHECK(end->empty());
    co_await s->stop();
  };
  loop.run(talk(&loop, &server));
  CHECK(handler.opened == "data");
}

}  // namespace spdy_test
