// Fuzzes what a server sends through the agent tunnel: a line with the destination, and then bytes
// to relay. The server's side of the tunnel parses nothing but HTTP.
#include <boost/asio/ip/address_v4.hpp>

#include "fuzz.hpp"
#include "scripted_server.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/program/joining/tunnel_client.hpp"

using namespace skiff;

namespace {

// The scripted server also has the pods' addresses and the kubelet's.
const joining::TunnelOptions kOptions{test::ScriptedServer::kUrl, "127.0.0.1", 5000,
                                      netlink::Prefix::parse("127.42.0.0/16").value()};

Task<void> run_agent(Env env) {
  joining::TunnelClient client(env, kOptions, {.insecure_skip_verify = true});
  TaskGroup tasks(env.executor);
  client.start(tasks);
  co_await env.clock->sleep_for(20s);
  tasks.cancel();
  co_await tasks.join();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static test::ScriptedServer server;
  log::set_sink([](std::string_view) {});  // each refused destination is logged
  const std::string text(reinterpret_cast<const char*>(data), size);
  const std::string line = text.substr(0, text.find('\n'));
  if (const auto target = joining::TunnelTarget::parse(line, kOptions); target && !line.empty()) {
    boost::system::error_code error;
    const auto address = asio::ip::make_address_v4(target->host, error);
    SKIFF_ASSERT(!error && address.to_uint() >> 16U == 0x7f2a && target->port != 0,
                 "a server can reach only pods and the kubelet");
  }
  bool upgraded = false;
  server.run(run_agent(server.loop.env), [&](std::string_view request) -> std::string {
    if (!request.starts_with("GET /skiff/")) return "from the pod";
    if (std::exchange(upgraded, true)) return "HTTP/1.1 204 No Content\r\n\r\n";
    return "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n"
           "Upgrade: skiff-tunnel\r\n\r\n" +
           text;
  });
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      "\nto the kubelet", "127.42.0.7:5000\nto a pod", "127.42.0.7:81\n",
      "127.0.0.1:22\n",   "::ffff:127.42.0.7:80\n",    "[fd00::7]:80\n",
  };
  return kSeeds;
}
