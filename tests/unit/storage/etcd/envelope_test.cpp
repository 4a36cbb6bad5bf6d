#include "envelope.hpp"

#include <catch2/catch_test_macros.hpp>

#include "codec.hpp"

namespace envelope_test {

using namespace skiff;
using namespace skiff::etcd;

namespace {

Envelope sample() {
  Envelope e;
  e.is_volatile = true;
  e.write_id = 0x8877665544332211;
  e.time = -5;
  e.previous = 300;
  e.author = "alice";
  e.slot = 3;
  e.attributes = {{"spec.nodeName", "n1"}, {"", ""}};
  e.value = std::string("abc\0def", 7);
  return e;
}

// Reverses a value; only for keys under /secret.
class Reverser final : public store::Encryptor {
 public:
  bool covers(std::string_view key) const override { return key.starts_with("/secret"); }
  std::string encrypt(std::string_view, std::string_view value) const override {
    return {value.rbegin(), value.rend()};
  }
  Result<std::string> decrypt(std::string_view, std::string_view encrypted) const override {
    return std::string(encrypted.rbegin(), encrypted.rend());
  }
};

KeyValue pair(std::string key, std::string value, Revision modified) {
  KeyValue kv;
  kv.key = std::move(key);
  kv.value = std::move(value);
  kv.created = 2;
  kv.modified = modified;
  return kv;
}

WatchEvent event(KeyValue kv, bool erase = false) {
  WatchEvent out;
  out.kv = std::move(kv);
  out.erase = erase;
  return out;
}

}  // namespace

TEST_CASE("envelopes round-trip") {
  const auto back = decode(encode(sample()));
  REQUIRE(back.has_value());
  CHECK(back->value == sample().value);
  CHECK(back->attributes == sample().attributes);
  CHECK(back->write_id == sample().write_id);
  CHECK(back->time == -5);
  CHECK(back->previous == 300);
  CHECK(back->author == "alice");
  CHECK(back->slot == 3);
  CHECK(back->is_volatile);
  CHECK_FALSE(back->erase);
  CHECK(encode(*back) == encode(sample()));
}

TEST_CASE("envelope format 1 is stable") {
  Envelope e;
  e.erase = true;
  e.write_id = 1;
  e.time = 1;
  e.previous = 2;
  e.created = 1;
  e.key = "/a";
  e.value = "v";
  const std::string bytes("\xE7\x01\x01\x01\0\0\0\0\0\0\0\x02\x02\x01\x02/a\0\0v", 20);
  CHECK(encode(e) == bytes);
  CHECK(decode(bytes)->key == "/a");
}

TEST_CASE("damaged, newer and foreign envelopes are refused") {
  const std::string whole = encode(sample());
  for (std::size_t n = 0; n + 4 < whole.size(); ++n) {
    const auto cut = decode(whole.substr(0, n));
    if (n + sample().value.size() < whole.size() + 3) continue;
    CHECK(cut.has_error());
  }
  CHECK(decode("").has_error());
  CHECK(decode("{\"kind\":\"Pod\"}").error().message == "it was not written by skiff");
  CHECK(decode(whole.substr(0, 12)).error().message == "it is corrupt");
  std::string newer = whole;
  newer[1] = 9;
  CHECK(decode(newer).error().message.find("newer skiff (format 9") != std::string::npos);
}

TEST_CASE("records get their revision, and covered values are encrypted") {
  Codec codec("/skiff", std::make_shared<Reverser>());
  store::Op op;
  op.key = "/secret/a";
  op.value = "rv= end";
  op.revision_slot = 3;
  const Envelope e = codec.envelope(op);
  CHECK(e.encrypted);
  CHECK(e.value == "dne =vr");
  const auto record = codec.record(pair(codec.keys.object(op.key), encode(e), 41));
  REQUIRE(record.has_value());
  CHECK(record->item->value == "rv=41 end");
  CHECK(record->item->created == 2);
  Codec without_keys("/skiff", nullptr);
  const auto closed = without_keys.record(pair(codec.keys.object(op.key), encode(e), 41));
  CHECK(closed.error().message.find("encrypted") != std::string::npos);
  CHECK(codec.record(pair("/x", encode(e), 41)).has_error());
}

TEST_CASE("watch events become one record for each transaction") {
  Codec codec("/skiff", nullptr);
  store::Op op;
  op.key = "/a";
  op.value = "v";
  const std::string put = encode(codec.envelope(op));
  op.type = store::Op::Type::erase;
  const std::string tombstone = encode(codec.envelope(op));
  const std::string name = codec.keys.object("/a");

  RecordAssembler assembler(codec);
  WatchResponse response;
  response.events = {event(pair(codec.keys.newest, "", 5)), event(pair(name, put, 5)),
                     event(pair(codec.keys.newest, tombstone, 6))};
  response.fragment = true;
  auto assembled = assembler.feed(response);
  REQUIRE(assembled.has_value());
  REQUIRE(assembled->records.size() == 1);  // 6 may go on
  CHECK_FALSE(assembled->records[0].erase);
  response.events = {event(pair(name, "", 6), true)};
  response.fragment = false;
  assembled = assembler.feed(response);
  REQUIRE(assembled->records.size() == 1);
  CHECK(assembled->records[0].erase);
  CHECK(assembled->records[0].item->modified == 6);
  CHECK(assembler.feed(response).has_error());  // again

  response.events = {event(pair(name, "", 7), true)};  // etcdctl del
  CHECK(assembler.feed(response)->foreign_revision == 7);
  response.events = {event(pair(codec.keys.newest, "", 8)), event(pair(name, "junk", 8))};
  CHECK(assembler.feed(response).error().message.find("not written by skiff") != std::string::npos);
}

}  // namespace envelope_test
