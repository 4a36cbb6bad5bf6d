#include "wire.hpp"

#include <catch2/catch_test_macros.hpp>

#include "gateway.hpp"
#include "skiff/storage/etcd/etcd.hpp"

namespace wire_test {

using namespace skiff;
using namespace skiff::etcd;

TEST_CASE("etcd request encoding") {
  CHECK(to_body({"a", "b", 7, 10, true}) ==
        R"({"key":"YQ==","range_end":"Yg==","revision":"7","limit":"10","keys_only":true})");
  TxnRequest txn("a", 3);
  txn.put("a", "v").erase("b").else_range({"a"});
  CHECK(std::move(txn).body() ==
        R"({"compare":[{"key":"YQ==","target":"MOD","result":"EQUAL","mod_revision":"3"}],)"
        R"("success":[{"request_put":{"key":"YQ==","value":"dg=="}},)"
        R"({"request_delete_range":{"key":"Yg=="}}],)"
        R"("failure":[{"request_range":{"key":"YQ=="}}]})");
}

TEST_CASE("etcd response decoding") {
  auto value = parse_response_json(
      R"({"header":{"cluster_id":"9","revision":"12"},"kvs":[{"key":"YQ==","create_revision":"2",)"
      R"("mod_revision":"3","value":"dg=="}],"more":true})");
  const auto range = parse_range_response(*value);
  REQUIRE(range.has_value());
  CHECK(range->revision == 12);
  CHECK(range->cluster == "9");
  CHECK(range->more);
  CHECK(range->kvs[0].key == "a");
  CHECK(range->kvs[0].modified == 3);
  const auto lost = parse_watch_response(R"({"result":{"canceled":true,"compact_revision":"30"}})");
  CHECK(lost->canceled);
  CHECK(lost->compacted == 30);
  const auto failed = parse_watch_response(R"({"error":{"grpc_code":14,"message":"no leader"}})");
  CHECK(failed.error().code == Code::unavailable);
  for (const std::string_view bad :
       {"", "{", "[]", "{}", R"({"result":{"events":[{"kv":{"mod_revision":"x"}}]}})",
        R"({"result":{"events":[{"kv":{"key":"?","mod_revision":"1"}}]}})",
        R"({"result":{"events":[{"kv":7}]}})", R"({"result":{"events":[{"type":"X","kv":{}}]}})",
        R"({"result":{"header":{"revision":"-4"}}})",
        R"({"result":{"events":[{"kv":{"mod_revision":"99999999999999999999"}}]}})"}) {
    INFO(bad);
    CHECK(parse_watch_response(bad).has_error());
  }
}

TEST_CASE("etcd errors map to codes") {
  struct Row {
    int status;
    std::string_view body;
    Code code;
    bool transient;
  };
  const Row table[] = {
      {400, R"({"error":"etcdserver: request is too large","code":3})", Code::too_large, false},
      {429, R"x({"error":"grpc: received message larger than max (1 vs. 2)","code":8})x",
       Code::too_large, false},
      {400, R"({"error":"etcdserver: mvcc: required revision has been compacted","code":11})",
       Code::expired, false},
      {401, R"({"error":"etcdserver: invalid auth token","code":16})", Code::unauthorized, false},
      {400, R"({"error":"etcdserver: user name is empty","code":3})", Code::unauthorized, false},
      {403, R"({"error":"etcdserver: permission denied","code":7})", Code::forbidden, false},
      {503, R"({"error":"etcdserver: no leader","code":14})", Code::unavailable, true},
      {429, R"({"error":"etcdserver: mvcc: database space exceeded","code":8})", Code::unavailable,
       false},
      // etcd 3.6: errors of calls, and of streams.
      {400, R"({"code":11,"message":"etcdserver: mvcc: required revision has been compacted"})",
       Code::expired, false},
      {401, R"({"code":16,"message":"etcdserver: invalid auth token"})", Code::unauthorized, false},
      {400, R"({"code":3,"message":"etcdserver: revision of auth store is old"})",
       Code::unauthorized, false},
      {404, R"({"code":5,"message":"etcdserver: requested lease not found"})", Code::not_found,
       false},
      {503, R"({"error":{"code":14,"message":"etcdserver: no leader"}})", Code::unavailable, true},
      // Not etcd.
      {503, R"({"code":503,"message":"no backend"})", Code::unavailable, true},
      {404, "404 page not found", Code::unavailable, false},
      {503, "<html>", Code::unavailable, true},
      {500, R"({"error":[]})", Code::internal, false},
  };
  for (const Row& row : table) {
    INFO(row.body);
    const RpcError rejection = rpc_error_of(row.status, row.body);
    CHECK(rejection.error.code == row.code);
    CHECK(rejection.transient == row.transient);
    CHECK_FALSE(rejection.error.message.empty());
  }
}

TEST_CASE("invalid options are rejected") {
  EtcdOptions good;
  good.endpoints = {"http://127.0.0.1:2379", "https://[::1]:2379/"};
  CHECK(check_options(good).has_value());
  const auto bad = [&](auto change) {
    EtcdOptions options = good;
    change(options);
    CHECK(check_options(options).error().code == Code::bad_request);
  };
  bad([](EtcdOptions& o) { o.endpoints.clear(); });
  bad([](EtcdOptions& o) { o.endpoints = {"127.0.0.1:2379"}; });
  bad([](EtcdOptions& o) { o.endpoints = {"http://h:1/v3"}; });
  bad([](EtcdOptions& o) { o.prefix = "skiff"; });
  bad([](EtcdOptions& o) { o.prefix = "/skiff/"; });
  bad([](EtcdOptions& o) { o.user = "root"; });
  bad([](EtcdOptions& o) { o.tls.identity.certificate_pem = "x"; });
  bad([](EtcdOptions& o) { o.connections = 0; });
}

}  // namespace wire_test
