// Tests the wire formats of probes.
#include <catch2/catch_test_macros.hpp>

#include "prober/grpc_health.hpp"

using namespace skiff;
using namespace skiff::kubelet;
using namespace std::string_literals;

namespace {

std::string frame(char type, char flags, const std::string& payload, char stream = 1) {
  const std::string size = {'\0', static_cast<char>(payload.size() >> 8),
                            static_cast<char>(payload.size())};
  return size + type + flags + "\0\0\0"s + stream + payload;
}

const std::string kSettings = frame(4, 0, "", 0);
const std::string kHeaders = frame(1, 4, "\x88"s);
const std::string kServing = "\0\0\0\0\x02\x08\x01"s;

std::string verdict_of(const HealthAnswer& answer) {
  if (!answer.verdict()) return "none yet";
  return *answer.verdict() ? "up" : answer.verdict()->error().message;
}

}  // namespace

TEST_CASE("what a gRPC health check sends") {
  const std::string sent = health_request("10.42.0.5:9000", "db");
  CHECK(sent.starts_with("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
  CHECK(sent.find("/grpc.health.v1.Health/Check") != std::string::npos);
  CHECK(sent.find("10.42.0.5:9000") != std::string::npos);
  CHECK(sent.ends_with("\0\0\0\0\x04\x0a\x02"s + "db"));
  CHECK(health_request("a:1", "").ends_with("\0\0\0\0\0"s));
}

TEST_CASE("what the answers to a gRPC health check mean") {
  struct Row {
    const char* what;
    std::string bytes;
    const char* verdict;
  };
  const Row rows[] = {
      {"nothing but headers so far", kSettings + kHeaders, "none yet"},
      {"serving", kSettings + kHeaders + frame(0, 0, kServing), "up"},
      {"with padding", kHeaders + frame(0, 8, "\x02"s + kServing + "\0\0"s), "up"},
      {"not serving", kHeaders + frame(0, 0, "\0\0\0\0\x02\x08\x02"s),
       "service unhealthy (responded with \"NOT_SERVING\")"},
      {"a zero that is left out", kHeaders + frame(0, 0, "\0\0\0\0\0"s),
       "service unhealthy (responded with \"UNKNOWN\")"},
      {"an error instead of a message", kSettings + frame(1, 5, "\x88"s),
       "health rpc probe failed: the server has no grpc.health.v1.Health, or does not know this "
       "service"},
      {"the end", frame(7, 0, "\0\0\0\0\0\0\0\0"s, 0),
       "health rpc probe failed: the server ended the connection"},
      {"another protocol", "HTTP/1.1 400 Bad Request\r\n\r\n", "the answer is not gRPC"},
      {"an end without an answer", kHeaders + frame(0, 1, ""), "the answer is not gRPC"},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    HealthAnswer at_once;
    at_once.take(row.bytes);
    CHECK(verdict_of(at_once) == row.verdict);
    HealthAnswer in_pieces;
    for (const char c : row.bytes) in_pieces.take(std::string_view(&c, 1));
    CHECK(verdict_of(in_pieces) == row.verdict);
  }
}

TEST_CASE("settings and pings are acknowledged, acknowledgements are not") {
  HealthAnswer answer;
  CHECK(answer.take(kSettings) == frame(4, 1, "", 0));
  CHECK(answer.take(frame(4, 1, "", 0)).empty());
  CHECK(answer.take(frame(6, 0, "12345678", 0)) == frame(6, 1, "12345678", 0));
}
