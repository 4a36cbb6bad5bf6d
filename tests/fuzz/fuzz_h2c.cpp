// Fuzzes the frames that a backend sends to the ingress proxy's cleartext HTTP/2 client, and a pod
// to a gRPC probe. The server side is covered by fuzz_http2.
#include "fuzz.hpp"
#include "http2_frames.hpp"
#include "prober/actions.hpp"
#include "scripted_server.hpp"
#include "skiff/lib/http/h2c_client.hpp"

using namespace skiff;
using namespace skiff::http;

namespace {

Task<void> call(H2cClient* client, bool with_body) {
  ClientRequest request;
  request.method = with_body ? Method::post : Method::get;
  request.url = test::ScriptedServer::kUrl;
  std::optional<std::size_t> length;
  if (!with_body) length = 0;
  const auto stream = co_await client->begin(request, length);
  if (!stream) co_return;
  RequestStream& exchange = **stream;
  if (with_body) {
    const std::string body(100, 'x');
    (void)co_await exchange.write(body);  // the input may make it fail
    (void)co_await exchange.finish();     // the input may make it fail
  }
  const auto responded = co_await exchange.responded();
  if (!responded) co_return;
  SKIFF_ASSERT(exchange.status() >= 200 && exchange.status() <= 999, "a final status");
  (void)co_await exchange.read_all(1000);  // the input may make it fail
  for (const Headers& fields : {exchange.headers(), exchange.trailers()}) {
    for (const Headers::Field& field : fields) {
      SKIFF_ASSERT((field.name + field.value).find_first_of("\r\n") == std::string::npos,
                   "a field can be forwarded over HTTP/1.1");
    }
  }
}

// Streams 1 and 3 of one connection.
Task<void> two_calls(Env env) {
  TaskGroup connections(env.executor), calls(env.executor);
  ClientOptions options;
  options.max_header_bytes = 500;
  H2cClient client(env, connections, options);
  calls.spawn("get", call(&client, false));
  calls.spawn("post", call(&client, true));
  co_await calls.join();
  connections.cancel();
  co_await connections.join();
}

Task<void> probe(Env env) {
  (void)co_await with_timeout<void>(*env.clock, 1s, "the probe",
                                    kubelet::check_grpc_health("127.0.0.1", 5000, ""));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static test::ScriptedServer server;
  const auto respond = [&](std::string_view) {
    return frames_of({"\x04\0\0\0", 4}) + frames_of({reinterpret_cast<const char*>(data), size});
  };
  server.run(two_calls(server.loop.env), respond);
  server.run(probe(server.loop.env), respond);
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  using namespace std::string_view_literals;
  static constexpr std::string_view kSeeds[] = {
      "\x01\x05\x01\x01\x88\x01\x05\x03\x01\x8d"sv,                            // 200 and 404
      "\x01\x04\x03\x01\x88\x00\x00\x03\x02hi\x01\x05\x03\x05\0\x01t\x01v"sv,  // with trailers
      "\x01\x04\x01\x05\x08\x03"
      "103\x01\x04\x01\x05\x88\x0f\x0d\x01"
      "2\x00\x01\x01\x02hi"sv,                     // 103, then a body with its length
      "\x03\x00\x01\x04\0\0\0\x07"sv,              // RST_STREAM
      "\x07\x00\x00\x08\0\0\0\x01\0\0\0\0"sv,      // GOAWAY
      "\x04\x00\x00\x06\x00\x03\0\0\0\0"sv,        // SETTINGS: no streams
      "\x05\x04\x01\x07\0\0\0\x02\x82\x86\x84"sv,  // PUSH_PROMISE
      "\x08\x00\x03\x04\x7f\xff\xff\xff"sv,        // WINDOW_UPDATE
      // A gRPC message and its status.
      "\x01\x04\x01\x01\x88\x00\x00\x01\x07\0\0\0\0\x02\x08\x01\x01\x05\x01\x21\0\x0bgrpc-status"
      "\x01"
      "0\0\x0cgrpc-message\x03%41"sv,
  };
  return kSeeds;
}
