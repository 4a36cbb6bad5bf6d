// Fuzzes the responses of an image registry and its token service: HTTP framing, challenges,
// tokens, redirects and error documents. The responses repeat, so a client without limits would
// never stop. An HTTP probe, which follows redirects too, gets the same responses.
#include "fuzz.hpp"
#include "image/digest.hpp"
#include "image/registry.hpp"
#include "node/kubelet/prober/actions.hpp"
#include "scripted_server.hpp"
#include "skiff/lib/base/text.hpp"

using namespace skiff;
using namespace skiff::runtime;

namespace {

Task<void> pull(Env env, std::vector<RegistryAuth> auths) {
  http::Client client(env);
  RegistrySettings settings;
  settings.endpoint = test::ScriptedServer::kUrl;
  Repository repository(client, ImageReference::parse("example.com/a:1").value(), auths, settings,
                        1000);
  const auto manifest = co_await repository.manifest("1");
  if (!manifest) co_return;
  const std::string digest = "sha256:" + sha256_hex("{}");
  const auto document = co_await repository.document(digest);
  SKIFF_ASSERT(!document || *document == "{}", "a document matches its digest");
  const auto blob = co_await repository.blob(digest, 1);
  if (blob) (void)co_await (*blob)->read_all(1000);  // the input may make it fail
}

Task<void> probe(Env env) {
  http::Client client(env);
  http::ClientRequest request;
  request.url = std::string(test::ScriptedServer::kUrl) + "/a/b?c";
  const auto response = co_await kubelet::http_get(&client, request);
  if (response) (void)co_await kubelet::read_body_start(response->get());  // it may fail
}

void check_request(std::string_view request) {
  static const std::set<std::string_view> names = {
      "Host", "User-Agent", "Accept", "Range", "Authorization", "Content-Type", "Content-Length"};
  next_token(request, '\n');
  for (std::string_view line; !(line = trim(next_token(request, '\n'))).empty();) {
    SKIFF_ASSERT(names.contains(next_token(line, ':')), "a response cannot add a request header");
  }
}

}  // namespace

// Responses, separated by form feeds. A line feed in a header stands for CRLF.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static test::ScriptedServer server;
  if (size == 0) return 0;
  const auto responses = split({reinterpret_cast<const char*>(data), size}, '\f');
  std::vector<RegistryAuth> auths = {{"user", "password", ""}, {"", "", "refresh"}};
  auths.resize(size % 3);
  std::size_t requests = 0;
  const auto respond = [&](std::string_view request) {
    check_request(request);
    SKIFF_ASSERT(requests < 500, "the number of requests is bounded");
    std::string_view rest = responses[requests++ % responses.size()];
    std::string response;
    for (std::string_view line; !(line = next_token(rest, '\n')).empty();) {
      response += std::string(line) + "\r\n";
    }
    return response + "Connection: close\r\n\r\n" + std::string(rest);
  };
  server.run(pull(server.loop.env, auths), respond);
  requests = 0;
  server.run(probe(server.loop.env), respond);
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      "HTTP/1.1 200 OK\nContent-Length: 2\n\n{}",
      "HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n2\r\n{}\r\n0\r\n\r\n",
      "HTTP/1.1 401 No\nWWW-Authenticate: Basic realm=\"a\"\n\n\fHTTP/1.1 200 OK\n\n{}",
      "HTTP/1.1 401 No\nWWW-Authenticate: Bearer realm=\"http://127.0.0.2:5000/t\",service=s\n\n\f"
      "HTTP/1.1 200 OK\n\n{\"token\":\"t\",\"access_token\":\"u\"}\n\fHTTP/1.1 200 OK\n\n{}",
      "HTTP/1.1 307 Moved\nLocation: http://127.0.0.3:5000/b?c\n\n\f"
      "HTTP/1.1 401 No\nWWW-Authenticate: Bearer realm=\"http://127.0.0.2:5000/t\"\n\n\f"
      "HTTP/1.1 200 OK\n\n{\"token\":\"t\\r\\nInjected: 1\"}\n\fHTTP/1.1 206 Part\n\n}",
      "HTTP/1.1 302 Found\nLocation: ../a\n\n",
      "HTTP/1.1 429 Slow\n\n{\"errors\":[{\"code\":\"TOOMANYREQUESTS\",\"message\":\"m\"}]}",
  };
  return kSeeds;
}
