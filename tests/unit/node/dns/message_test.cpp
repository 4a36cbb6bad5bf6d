#include "message.hpp"

#include <catch2/catch_test_macros.hpp>

namespace message_test {

using namespace skiff;
using namespace skiff::dns;

namespace {

Name name(std::string_view text) { return name_from_text(text).value(); }

Message with_addresses(int count) {
  Message m;
  m.response = true;
  m.question = {name("many.example"), type::a};
  for (int i = 0; i < count; ++i) {
    m.answer.push_back({m.question.name, type::a, kClassIn, 5, std::string("\x0a\0\0\1", 4)});
  }
  return m;
}

}  // namespace

TEST_CASE("DNS name encoding") {
  CHECK(name("a.bc") == std::string("\1a\2bc\0", 6));
  CHECK(name("a.bc.") == name("a.bc"));
  CHECK(name("") == std::string(1, '\0'));
  CHECK(text_of(name("a.bc")) == "a.bc.");
  CHECK(text_of(name("")) == ".");
  CHECK(text_of(std::string("\3a.b\0", 5)) == "a\\046b.");
  CHECK_FALSE(name_from_text("a..b").has_value());
  CHECK_FALSE(name_from_text(".a").has_value());
  CHECK_FALSE(name_from_text(std::string(64, 'a')).has_value());
  CHECK_FALSE(name_from_text(std::string(250, 'a').replace(63, 1, ".")).has_value());
  CHECK(iequals(name("Web.Example"), name("wEB.eXAMPLE")));
  CHECK(is_subdomain(name("a.b.c"), name("b.c")));
  CHECK(is_subdomain(name("b.c"), name("b.c")));
  CHECK_FALSE(is_subdomain(name("xb.c"), name("b.c")));
  CHECK_FALSE(is_subdomain(name("c"), name("b.c")));
}

TEST_CASE("a message reads back as it was written") {
  Message m;
  m.id = 0x1234;
  m.response = m.recursion_desired = m.recursion_available = m.authoritative = true;
  m.rcode = Rcode::bad_version;
  m.question = {name("_http._tcp.web.example"), type::srv};
  std::string srv("\0\0\0\x64\0\x50", 6);
  m.answer.push_back({m.question.name, type::srv, kClassIn, 30, srv + name("web.example")});
  m.authority.push_back({name("example"), type::ns, kClassIn, 60, name("ns.example")});
  m.additional.push_back(
      {name("web.example"), type::a, kClassIn, 30, std::string("\x0a\0\0\1", 4)});
  m.edns = Edns{1400, 0, true};

  const std::string packet = encode(m);
  // RFC 2782: the target of an SRV record is not compressed; the owners' names are.
  CHECK(packet.size() < 140);
  const Message back = parse_message(packet).value();
  CHECK(back.id == m.id);
  CHECK(back.authoritative);
  CHECK(back.rcode == Rcode::bad_version);
  CHECK(back.question.name == m.question.name);
  REQUIRE(back.answer.size() == 1);
  CHECK(back.answer[0].data == m.answer[0].data);
  REQUIRE(back.authority.size() == 1);
  CHECK(back.authority[0].name == name("example"));
  CHECK(back.authority[0].data == name("ns.example"));
  REQUIRE(back.additional.size() == 1);
  REQUIRE(back.edns.has_value());
  CHECK(back.edns->payload == 1400);
  CHECK(back.edns->dnssec_ok);
}

TEST_CASE("oversized responses are truncated and flagged") {
  const Message m = with_addresses(100);
  const std::string small = encode(m, 512);
  CHECK(small.size() <= 512);
  const Message back = parse_message(small).value();
  CHECK(back.truncated);
  CHECK(back.answer.size() == 30);
  CHECK_FALSE(parse_message(encode(m)).value().truncated);

  Message extra = with_addresses(1);
  extra.additional = with_addresses(100).answer;
  const Message trimmed = parse_message(encode(extra, 512)).value();
  CHECK_FALSE(trimmed.truncated);  // additional records are optional
  CHECK(trimmed.answer.size() == 1);
}

TEST_CASE("hostile packets") {
  const std::string good = encode(with_addresses(1));
  for (std::size_t n = 0; n < good.size(); ++n) {
    INFO(n);
    CHECK_FALSE(parse_message(good.substr(0, n)).has_value());
  }
  const std::string header("\0\1\1\0\0\1\0\0\0\0\0\0", 12);
  const std::string tail("\0\1\0\1", 4);
  CHECK(parse_message(header + std::string("\1a\0", 3) + tail).has_value());
  // Compression pointers to themselves, forward, and into the header.
  CHECK_FALSE(parse_message(header + "\xc0\x0c" + tail).has_value());
  CHECK_FALSE(parse_message(header + "\xc0\x0e" + tail).has_value());
  CHECK_FALSE(parse_message(header + std::string("\xc0\0", 2) + tail).has_value());
  // Reserved label types.
  CHECK_FALSE(parse_message(header + "\x41" + "a" + std::string(1, '\0') + tail).has_value());
  // Two questions.
  std::string two = header + std::string("\1a\0", 3) + tail + std::string("\1a\0", 3) + tail;
  two[5] = 2;
  CHECK_FALSE(parse_message(two).has_value());
}

}  // namespace message_test
