#include "cache.hpp"

#include <catch2/catch_test_macros.hpp>

namespace cache_test {

using namespace skiff;
using namespace skiff::dns;

namespace {

QueryKey query_key(std::string_view text) { return {{name_from_text(text).value(), type::a}}; }

Message positive_response(const QueryKey& a, std::uint32_t ttl) {
  Message m;
  m.question = a.question;
  m.answer.push_back({a.question.name, type::a, kClassIn, ttl, std::string(4, '\1')});
  return m;
}

Message negative_response(const QueryKey& a, std::uint32_t ttl, std::uint32_t minimum) {
  Message m;
  m.question = a.question;
  m.rcode = Rcode::no_such_name;
  Record soa{a.question.name, type::soa, kClassIn, ttl, std::string(2, '\0')};
  for (const std::uint32_t v : {1U, 1U, 1U, 1U, minimum}) append_u32(soa.data, v);
  m.authority.push_back(soa);
  return m;
}

constexpr TimePoint at(int seconds) { return TimePoint{} + std::chrono::seconds(seconds); }

}  // namespace

TEST_CASE("DNS responses are cached for their TTL") {
  Cache cache(10);
  const QueryKey a = query_key("a.example");
  cache.put(a, positive_response(a, 60), at(0));
  CHECK(cache.find(query_key("A.Example"), at(10))->answer[0].ttl == 50);
  CHECK_FALSE(cache.find(a, at(60)).has_value());
  QueryKey other = a;
  other.dnssec_ok = true;
  CHECK_FALSE(cache.find(other, at(10)).has_value());

  cache.put(a, positive_response(a, 0), at(100));
  CHECK_FALSE(cache.find(a, at(100)).has_value());
  cache.put(a, positive_response(a, 1'000'000), at(200));
  CHECK_FALSE(cache.find(a, at(200 + 301)).has_value());
}

TEST_CASE("large DNS responses are not cached") {
  Cache cache(10);
  const QueryKey a = query_key("a.example");
  Message large = positive_response(a, 60);
  large.answer[0].data.resize(60'000);
  cache.put(a, large, at(0));
  CHECK(cache.size() == 0);
}

TEST_CASE("negative responses are cached as the SOA record specifies") {
  Cache cache(10);
  const QueryKey a = query_key("a.example");
  cache.put(a, negative_response(a, 600, 20), at(0));
  CHECK(cache.find(a, at(19))->rcode == Rcode::no_such_name);
  CHECK_FALSE(cache.find(a, at(20)).has_value());
  Message plain = negative_response(a, 600, 20);
  plain.authority.clear();
  cache.put(a, plain, at(30));
  CHECK_FALSE(cache.find(a, at(30)).has_value());
  Message failure = negative_response(a, 600, 20);
  failure.rcode = Rcode::server_failure;
  cache.put(a, failure, at(30));
  CHECK_FALSE(cache.find(a, at(30)).has_value());
}

TEST_CASE("the least recently used response is evicted") {
  Cache cache(2);
  const QueryKey a = query_key("a"), b = query_key("b"), c = query_key("c");
  cache.put(a, positive_response(a, 60), at(0));
  cache.put(b, positive_response(b, 60), at(0));
  CHECK(cache.find(a, at(1)).has_value());
  cache.put(c, positive_response(c, 60), at(1));
  cache.put(c, positive_response(c, 60), at(2));
  CHECK(cache.size() == 2);
  CHECK(cache.find(a, at(2)).has_value());
  CHECK_FALSE(cache.find(b, at(2)).has_value());
  CHECK(cache.find(c, at(2)).has_value());
}

}  // namespace cache_test
