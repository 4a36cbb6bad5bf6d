#include <openssl/ssl.h>

#include <boost/asio/ip/tcp.hpp>

#include "fixture.hpp"
#include "pem.hpp"
#include "tls_identity.hpp"

namespace tls_test {

using namespace skiff;
using namespace skiff::http;
using namespace skiff::http::test;

namespace {

struct Authorities {
  IssuedCertificate trusted = make_authority("trusted");
  IssuedCertificate stranger = make_authority("stranger");
};

TlsIdentity identity(const IssuedCertificate& issued) {
  return {issued.certificate_pem, issued.key_pem};
}

LeafSpec named(std::string common_name, std::string organization = "") {
  LeafSpec spec;
  spec.common_name = std::move(common_name);
  spec.organization = std::move(organization);
  return spec;
}

TlsServerOptions server_tls(const Authorities& ca, const LeafSpec& spec) {
  TlsServerOptions tls;
  tls.identity = identity(make_leaf(ca.trusted, spec));
  tls.client_ca_pem = ca.trusted.certificate_pem;
  return tls;
}

struct Handshake {
  bool resumed = false;
  int group = 0;
  std::string response;  // to /whoami
};

// Makes one request on a new connection, with the client's clock `ahead` of the real one.
Task<Handshake> request_over_tls(Env env, const TlsContext* context, std::uint16_t port,
                                 Duration ahead = 0s, const char* groups = nullptr) {
  Scratch scratch;
  Stream stream(env.executor, *start_connect(resolve("127.0.0.1", port)->front()), scratch);
  const WallTime now = env.clock->wall() + std::chrono::floor<std::chrono::seconds>(ahead);
  SslPtr session = *context->client_session(now, "127.0.0.1", port);
  SSL* const ssl = session.get();
  if (groups != nullptr) SSL_set1_groups_list(ssl, groups);
  stream.set_tls(std::move(session));
  co_await stream.writable();
  const Result<void> handshake = co_await stream.handshake();
  if (!handshake) co_return Handshake{.response = handshake.error().message};
  Outgoing out;
  out.head = "GET /whoami HTTP/1.1\r\nHost: h\r\n\r\n";
  stream.write_now(out);
  const IoResult read = co_await stream.read_some(scratch.input);
  co_return Handshake{SSL_session_reused(ssl) == 1, static_cast<int>(SSL_get_negotiated_group(ssl)),
                      std::string(scratch.input.data(), read.bytes)};
}

std::shared_ptr<const TlsContext> client_context(const Authorities& ca,
                                                 const IssuedCertificate& issuer) {
  TlsClientOptions tls;
  tls.ca_pem = ca.trusted.certificate_pem;
  tls.identity = identity(make_leaf(issuer, named("node")));
  return *TlsContext::for_client(tls);
}

// Answers one request on each connection, until cancelled.
Task<void> serve_with_openssl(asio::ip::tcp::acceptor* acceptor, SSL_CTX* context) {
  Scratch scratch;
  for (;;) {
    asio::ip::tcp::socket socket = co_await acceptor->async_accept(asio::use_awaitable);
    Stream stream(acceptor->get_executor(), socket.release(), scratch);
    SslPtr session(SSL_new(context));
    SSL_set_accept_state(session.get());
    stream.set_tls(std::move(session));
    const Result<void> handshake = co_await stream.handshake();
    if (!handshake) continue;
    co_await stream.read_some(scratch.input);
    Outgoing out;
    out.head = "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
    stream.write_now(out);
  }
}

int refuse_tickets(SSL* ssl, int* /*alert*/, void* /*arg*/) {
  const bool ticket = SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_psk, nullptr, nullptr) == 1;
  return ticket ? SSL_CLIENT_HELLO_ERROR : SSL_CLIENT_HELLO_SUCCESS;
}

}  // namespace

TEST_CASE("client certificates: known, unknown, expired, none") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, named("server"));
  TestServer server(loop.env, handler, options);
  auto body = [&]() -> Task<void> {
    LeafSpec expired = named("admin", "system:masters");
    expired.valid_from = -7200;
    expired.valid_for = 3600;
    struct Row {
      TlsIdentity identity;
      int status;
      std::string body;
    };
    const std::vector<Row> rows = {
        {identity(make_leaf(ca.trusted, named("admin", "system:masters"))), 200,
         "admin/system:masters TLSv1.3"},
        {identity(make_leaf(ca.stranger, named("admin", "system:masters"))), 401,
         "nobody certificate signed by unknown authority"},
        {identity(make_leaf(ca.trusted, expired)), 401, "nobody certificate has expired"},
        {{}, 401, "nobody "},
    };
    for (const Row& row : rows) {
      ClientOptions client_options;
      client_options.tls.ca_pem = ca.trusted.certificate_pem;
      client_options.tls.identity = row.identity;
      Client client(loop.env, client_options);
      auto response = co_await client.request(get(url_of(server, "/whoami", true)));
      REQUIRE(response.has_value());
      CHECK(response->status == row.status);
      CHECK(response->body.starts_with(row.body));
    }
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("a client verifies the server's identity") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  struct Row {
    std::string alternative_names;
    bool stranger;
    bool skip;
    std::string server_name;
    bool good;
  };
  const std::vector<Row> rows = {
      {"IP:127.0.0.1", false, false, "", true},
      {"DNS:localhost", false, false, "", false},
      {"IP:127.0.0.2", false, false, "", false},
      {"DNS:kubernetes", false, false, "kubernetes", true},
      {"DNS:kubernetes", false, false, "other", false},
      {"IP:127.0.0.1", true, false, "", false},
      {"DNS:other", true, true, "", true},
  };
  for (const Row& row : rows) {
    CAPTURE(row.alternative_names, row.stranger, row.server_name);
    LeafSpec spec = named("server");
    spec.alternative_names = row.alternative_names;
    ServerOptions options = plain_options();
    options.tls = server_tls(ca, spec);
    TestServer server(loop.env, handler, options);
    ClientOptions client_options;
    client_options.tls.ca_pem = (row.stranger ? ca.stranger : ca.trusted).certificate_pem;
    client_options.tls.server_name = row.server_name;
    client_options.tls.insecure_skip_verify = row.skip;
    Client client(loop.env, client_options);
    auto body = [&]() -> Task<void> {
      auto response = co_await client.request(get(url_of(server, "/hello", true)));
      CHECK(response.has_value() == row.good);
      if (!row.good) CHECK(response.error().code == Code::unauthorized);
      client.close_idle();
      co_await server.stop(0s);
    };
    REQUIRE(server.listen().has_value());
    loop.run(body());
  }
}

TEST_CASE("the server certificate is selected by SNI") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  const auto issue = [&](std::string name) {
    LeafSpec spec = named("shop");
    spec.alternative_names = "DNS:" + std::move(name);
    return identity(make_leaf(ca.trusted, spec));
  };
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, named("server"));
  options.tls->identity = issue("anybody.example");
  for (const char* name : {"shop.example", "*.apps.example"}) {
    options.tls->by_name[name] = std::make_shared<const TlsIdentity>(issue(name));
  }
  // It is parsed only on demand, and fails only its own handshakes.
  options.tls->by_name["bad.apps.example"] = std::make_shared<const TlsIdentity>("bad", "bad");
  TestServer server(loop.env, handler, options);
  auto body = [&]() -> Task<void> {
    const std::map<std::string, bool> rows = {
        {"shop.example", true},      {"SHOP.example", true},      {"a.apps.example", true},
        {"a.b.apps.example", false}, {"apps.example", false},     {"other.example", false},
        {"anybody.example", true},   {"bad.apps.example", false},
    };
    for (const auto& [name, good] : rows) {
      CAPTURE(name);
      ClientOptions client_options;
      client_options.tls.ca_pem = ca.trusted.certificate_pem;
      client_options.tls.server_name = name;
      Client client(loop.env, client_options);
      auto response = co_await client.request(get(url_of(server, "/hello", true)));
      CHECK(response.has_value() == good);
    }
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("parsed identities are shared, and only unused ones are dropped") {
  const TlsIdentity pem = identity(make_authority("ca"));
  const auto cached = [&](int number) {
    const std::string comment = std::to_string(number) + std::string(1U << 20U, ' ') + "\n";
    return ParsedIdentity::cached({comment + pem.certificate_pem, pem.key_pem}).value();
  };
  const auto in_use = cached(0);
  const std::weak_ptr<const ParsedIdentity> unused = cached(1);
  CHECK(!unused.expired());
  for (int i = 2; i < 20; ++i) cached(i);
  CHECK(unused.expired());
  CHECK(cached(0) == in_use);
  const std::string other_key = make_authority("other").key_pem;
  CHECK(ParsedIdentity::cached(pem).has_value());
  CHECK(ParsedIdentity::cached({pem.certificate_pem, other_key}).has_error());
}

TEST_CASE("a connection whose handshake outlasts the client's certificate is not used again") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, named("server"));
  Server server(loop.env, handler, options);  // on this thread, so that a request has few steps
  const auto as = [&](const char* name) {
    TlsClientOptions tls;
    tls.ca_pem = ca.trusted.certificate_pem;
    tls.identity = identity(make_leaf(ca.trusted, named(name)));
    return tls;
  };
  const TlsClientOptions former = as("former"), renewed = as("renewed");
  Client client(loop.env);
  bool has_answer = false;
  const auto ask = [&]() -> Task<void> {
    CHECK((co_await client.request(get(url_of(server, "/whoami", true)))).has_value());
    has_answer = true;
  };
  auto body = [&]() -> Task<void> {
    // Renews the certificate at each step of a request in turn.
    for (int steps = 0, last = 200; steps <= last; ++steps) {
      REQUIRE(client.set_tls(former).has_value());
      has_answer = false;
      TaskGroup request(loop.env.executor);
      request.spawn("request", ask());
      for (int i = 0; i < steps; ++i) co_await yield();
      if (has_answer) last = steps;
      REQUIRE(client.set_tls(renewed).has_value());
      co_await request.join();
      const auto next = co_await client.request(get(url_of(server, "/whoami", true)));
      REQUIRE(next.has_value());
      CHECK(next->body.starts_with("renewed"));
    }
    client.close_idle();
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("the certificate is replaced while the server runs") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, named("first"));
  TestServer server(loop.env, handler, options);
  ClientOptions client_options;
  client_options.tls.ca_pem = ca.trusted.certificate_pem;
  Client client(loop.env, client_options);
  auto body = [&]() -> Task<void> {
    auto watch = co_await client.stream(get(url_of(server, "/watch", true)));
    REQUIRE(watch.has_value());
    TlsServerOptions fresh;
    fresh.identity = identity(make_leaf(ca.stranger, named("second")));
    REQUIRE(server.set_tls(fresh).has_value());
    auto refused = co_await client.request(get(url_of(server, "/hello", true)));
    CHECK(refused.error().code == Code::unauthorized);
    TlsClientOptions both;
    both.ca_pem = ca.trusted.certificate_pem + ca.stranger.certificate_pem;
    REQUIRE(client.set_tls(both).has_value());
    auto response = co_await client.request(get(url_of(server, "/hello", true)));
    CHECK(response.has_value());
    CHECK(handler.watches == 1);  // open connections are unaffected

    TlsServerOptions broken = fresh;
    broken.identity.key_pem = make_leaf(ca.stranger, named("third")).key_pem;
    CHECK(server.set_tls(broken).has_error());
    broken.identity.certificate_pem = "no certificate";
    CHECK(server.set_tls(broken).has_error());
    response = co_await client.request(get(url_of(server, "/hello", true)));
    CHECK(response.has_value());
    watch->reset();
    client.close_idle();
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("plain-text and slow handshakes are rejected on a TLS port") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, named("server"));
  options.limits.handshake = 200ms;
  TestServer server(loop.env, handler, options);
  auto body = [&]() -> Task<void> {
    RawClient plain(loop.env, server.port());
    co_await plain.send("GET /hello HTTP/1.1\r\nHost: h\r\n\r\n");
    const std::string response = co_await plain.read_all();
    CHECK(response.starts_with("HTTP/1.0 400 Bad Request\r\n"));
    CHECK(response.ends_with("Client sent an HTTP request to an HTTPS server.\n"));
    SeededRandom random(7);
    for (int i = 0; i < 50; ++i) {
      std::string noise(1 + random.below(400), '\0');
      for (char& c : noise) c = static_cast<char>(random.next());
      if (i % 2 == 0) noise.replace(0, std::min<std::size_t>(noise.size(), 3), "\x16\x03\x01");
      RawClient client(loop.env, server.port());
      co_await client.send(noise);
      co_await client.read_all();
      CHECK(client.ended());
    }
    RawClient silent(loop.env, server.port());
    co_await silent.read_all();
    CHECK(silent.ended());
    CHECK(co_await eventually(loop.clock, [&] { return server.connections() == 0; }));
    CHECK(handler.handled == 0);
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("a TLS client reports a server that does not use TLS") {
  Loop loop;
  TestHandler handler(loop.env);
  TestServer server(loop.env, handler, plain_options());
  ClientOptions options;
  options.tls.insecure_skip_verify = true;
  Client client(loop.env, options);
  auto body = [&]() -> Task<void> {
    auto response = co_await client.request(get(url_of(server, "/hello", true)));
    REQUIRE(response.has_error());
    CHECK(response.error().message.find("does not use TLS") != std::string::npos);
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("TLS works with a clock at the epoch") {
  // Both machines boot in 1970; their certificates are from now.
  struct EpochClock final : Clock {
    RealClock real;
    TimePoint now() const noexcept override { return real.now(); }
    WallTime wall() const noexcept override { return WallTime{}; }
    Task<void> sleep_until(TimePoint when) override { return real.sleep_until(when); }
  };
  Loop loop;
  EpochClock epoch;
  loop.env.clock = &epoch;
  TestHandler handler(loop.env);
  const Authorities ca;
  // Each side verifies as of the start of its own certificate, so both must start together.
  const LeafSpec server_spec = named("server");
  LeafSpec client_spec = named("node", "system:nodes");
  client_spec.issued_at = server_spec.issued_at;
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, server_spec);
  TestServer server(loop.env, handler, options);
  ClientOptions client_options;
  client_options.tls.ca_pem = ca.trusted.certificate_pem;
  client_options.tls.identity = identity(make_leaf(ca.trusted, client_spec));
  Client client(loop.env, client_options);
  auto body = [&]() -> Task<void> {
    auto response = co_await client.request(get(url_of(server, "/whoami", true)));
    REQUIRE(response.has_value());
    CHECK(response->status == 200);
    client.close_idle();
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("sessions are resumed only while their verification still holds") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, named("server"));
  TestServer server(loop.env, handler, options);
  const auto known = client_context(ca, ca.trusted), unknown = client_context(ca, ca.stranger);
  auto body = [&]() -> Task<void> {
    for (int i = 0; i < 4; ++i) {
      const Handshake good = co_await request_over_tls(loop.env, known.get(), server.port());
      CHECK(good.resumed == (i > 0));
      CHECK(good.response.ends_with("node TLSv1.3"));
      const Handshake bad = co_await request_over_tls(loop.env, unknown.get(), server.port());
      CHECK(!bad.resumed);
      CHECK(bad.response.starts_with("HTTP/1.1 401"));
    }
    Handshake later = co_await request_over_tls(loop.env, known.get(), server.port(), 61min);
    CHECK(!later.resumed);

    // The server's certificate expires after 23 hours.
    later = co_await request_over_tls(loop.env, known.get(), server.port(), 22h + 50min);
    CHECK(later.response.ends_with("node TLSv1.3"));
    later = co_await request_over_tls(loop.env, known.get(), server.port(), 23h + 10min);
    CHECK(later.response.ends_with("certificate has expired"));

    // A ticket does not outlast the server's trust in the client's CA.
    co_await request_over_tls(loop.env, known.get(), server.port());
    options.tls->client_ca_pem = ca.stranger.certificate_pem;
    CHECK(server.set_tls(*options.tls).has_value());
    later = co_await request_over_tls(loop.env, known.get(), server.port());
    CHECK(later.response.starts_with("HTTP/1.1 401"));
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("a client reaches servers that fail the handshake when given their own ticket") {
  Loop loop;
  const IssuedCertificate leaf = make_leaf(make_authority("ca"), named("server"));
  const std::unique_ptr<SSL_CTX, OpensslFree<SSL_CTX_free>> context(
      SSL_CTX_new(TLS_server_method()));
  SSL_CTX_use_certificate(context.get(), read_certificates(leaf.certificate_pem)->front().get());
  SSL_CTX_use_PrivateKey(context.get(), read_private_key(leaf.key_pem)->get());
  SECTION("TLS 1.2 with client certificates and without a session ID context") {
    SSL_CTX_set_max_proto_version(context.get(), TLS1_2_VERSION);
    SSL_CTX_set_verify(context.get(), SSL_VERIFY_PEER, nullptr);
  }
  SECTION("TLS 1.3") { SSL_CTX_set_client_hello_cb(context.get(), refuse_tickets, nullptr); }
  asio::ip::tcp::acceptor acceptor(loop.io, {asio::ip::address_v4::loopback(), 0});
  ClientOptions options;
  options.tls.insecure_skip_verify = true;
  Client client(loop.env, options);
  auto requests = [&]() -> Task<void> {
    for (int i = 0; i < 4; ++i) {
      const Result<ClientResponse> response =
          co_await client.request(get(url_of(acceptor.local_endpoint(), "/", true)));
      CHECK((response ? "" : response.error().message) == "");
    }
  };
  loop.run(race(serve_with_openssl(&acceptor, context.get()), requests()));
}

TEST_CASE("the pieces of a message are sent in full TLS records") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, named("server"));
  TestServer server(loop.env, handler, options);
  const auto context = client_context(ca, ca.trusted);
  int records = 0;
  const auto count = [](int sent, int, int type, const void*, std::size_t, SSL*, void* counter) {
    if (sent == 1 && type == SSL3_RT_HEADER) ++*static_cast<int*>(counter);
  };
  auto body = [&]() -> Task<void> {
    Scratch scratch;
    const auto address = resolve("127.0.0.1", server.port())->front();
    Stream stream(loop.env.executor, *start_connect(address), scratch);
    auto session = context->client_session(loop.env.clock->wall(), "127.0.0.1", server.port());
    SSL_set_msg_callback(session->get(), count);
    SSL_set_msg_callback_arg(session->get(), &records);
    stream.set_tls(std::move(*session));
    co_await stream.writable();
    const Result<void> handshake = co_await stream.handshake();
    CHECK(handshake.has_value());
    records = 0;
    Outgoing out;
    for (int i = 0; i < 10; ++i) out.body.emplace_back(std::string(6000, 'x'));
    stream.write_now(out);
    CHECK(records == 4);  // of at most 16 KiB
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("the server uses P-384 only if the client does not support X25519") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, named("server"));
  TestServer server(loop.env, handler, options);
  auto body = [&]() -> Task<void> {
    using Row = std::pair<const char*, int>;
    const std::array rows{Row{"P-384:X25519", NID_X25519}, Row{"P-384", NID_secp384r1},
                          Row{"P-256:X25519", NID_X9_62_prime256v1}};
    for (const Row& row : rows) {
      const auto context = client_context(ca, ca.trusted);
      const Handshake h =
          co_await request_over_tls(loop.env, context.get(), server.port(), 0s, row.first);
      CHECK(h.group == row.second);
    }
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("the end of a request is sent although the socket's buffer was full") {
  Loop loop;
  TestHandler handler(loop.env);
  const Authorities ca;
  ServerOptions options = plain_options();
  options.tls = server_tls(ca, named("server"));
  Server server(loop.env, handler, options);
  ClientOptions client_options;
  client_options.tls.ca_pem = ca.trusted.certificate_pem;
  Client client(loop.env, client_options);
  auto body = [&]() -> Task<void> {
    for (std::size_t size = 1; size < 400'000; size += 60'000) {
      ClientRequest request = get(url_of(server, "/read?most=1000000", true));
      request.method = Method::post;
      request.body = std::string(size, 'e');
      request.timeout = 10s;
      auto response = co_await client.request(request);
      CHECK((response ? response->body : response.error().message) == std::to_string(size));
      if (!response) break;
      const int bytes = 4096;  // for every socket, because the client's is not exposed
      for (int fd = 3; fd < 256; ++fd)
        ::setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes);
    }
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

}  // namespace tls_test
